# The files of the history: stops, a crash, a standby, damage, failing writes, the erasure of texts, and the limits of size and age.

use strict;
use warnings;

use File::Path qw(remove_tree);
use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
my $dir = $node->qlog_dir . '/past';

sub files { my ($series) = @_; my @files = sort glob "$dir/$series.*"; return @files }
sub filed { return $node->poll_sql('select buffered_bytes = 0 from qlog_stat_traces') }
sub causes { my ($on) = @_; return $on->sql(q{select string_agg(distinct cause, ', ') from queue_history_gaps('q')}) }
sub advance { my ($time) = @_; return $node->advance_clock($time)->run_duty('sweeper') }

sub story
{
	my ($id, $on) = @_;

	return ($on // $node)->sql("select string_agg(concat_ws(' ', outcome, detail, case when erased then '(erased)' end), ', ') from queue_history('q', '$id')");
}

sub is_warned
{
	my ($query) = @_;

	return ($node->psql('postgres', "select count(*) from $query"))[2] =~ /WARNING:  the history of this period may be incomplete/ ? 1 : 0;
}

# Returns the bytes that a session reads for a query, once it has loaded its caches.
sub bytes_read
{
	my ($query) = @_;
	my $counter = q{select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')};
	my (undef, $before, undef, $after) = split /\n/, $node->sql("select count(*) from $query; $counter; " x 2);

	return $after - $before;
}

# Pushes a job that fails with this error, and then gets this answer. Returns its id.
sub job
{
	my ($error, $answer) = @_;
	my $id = $node->sql("select queue_push('q', '1')");

	$node->sql("select queue_nack(lease_id, reason => '$error') from queue_pop('q'); select queue_$answer(lease_id) from queue_pop('q')");
	return $id;
}

$node->retry_at_once('q');
my $finished = job('of a finished job', 'ack');
$node->restart;
is(story($finished), 'failed of a finished job, acked', 'a stop files the newest rows');
is(causes($node), '', 'and leaves no gap');

$node->sql('create database other');
is($node->safe_psql('other', 'create extension qlog; select count(*) from queue_history()'), 0, 'another database sees nothing');

$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
my $dead = job('of a dead job', 'reject');
ok($standby->poll_sql(q{select count(*) = 4 and count(detail) = 2 from queue_history('q')}), 'a standby has the rows of the backup, and those since');

$node->kill9_everything;
$node->start;
is(story($dead), 'failed of a dead job, dead', 'filed rows survive a crash');
is(causes($node), 'crash', 'which leaves a gap');
ok(is_warned("queue_history('q', '$dead')"), 'a search for an older job warns');
my $later = job('later', 'ack');
ok(!is_warned("queue_history('q', '$later')"), 'but not one for a newer job');
is($node->sql(q{select sum(acked), sum(failed), sum(dead), bool_and(complete) from queue_history_totals('q')}), '2|3|1|f', 'the totals say so too');

filed();
advance('25 h');
is(story($finished), 'failed (erased), acked', 'a day later, the text of a finished job has gone');
is(story($dead), 'failed of a dead job, dead', 'and that of a dead job is carried on');
is(scalar(grep { slurp_file($_) =~ /of a finished job/ } files('*')), 0, 'no file has the first');
ok($standby->poll_sql(q{select string_agg(detail, ', ') from queue_history('q')}, 'of a dead job'), 'the standby follows');
$node->sql("select queue_purge_dead('q'); alter system set qlog.reclaim_timeout = 0; select pg_reload_conf()");
$node->poll_sql('show qlog.reclaim_timeout', '0');
advance('1 min');
is(scalar(files('texts')), 0, 'the recipe for erasing leaves no text');
$standby->stop;

QlogNode::patch((files('rows'))[0], 20, 'damage');
is(story($finished) . '/' . story($later), '/failed (erased), acked', 'damage hides only its own block');
is(causes($node), 'crash, purge, unreadable', 'and is a gap');
is($node->sql("select count(*) from queue_history_gaps('q', message_id => '$finished') where cause = 'unreadable'"), 1, 'also for the job that it hides');

chmod 0500, $dir;
chmod 0400, files('*');
advance('2 days');
my $unrecorded = job('lost', 'ack');
$node->poll_sql("select last_error ~ 'could not store the history' from qlog_stat_workers where role = 'sweeper'");
filed();
is($node->sql("select t.dropped, depth from qlog_stat_traces t, qlog_stat_queues"), '2|0', 'a failed write costs the rows, not the job');
is($node->sql(q{select detail from qlog_health where finding = 'traces_dropped'}), 'The history and the traces lack 2 events.', 'that is a finding');
ok(is_warned("queue_history('q', '$unrecorded')"), 'and a search warns');
chmod 0700, $dir;
chmod 0600, files('*');
advance('1 min');
is($node->sql("select last_error from qlog_stat_workers where role = 'sweeper'"), '', 'the sweeper recovers');

$node->sql(q{alter system set qlog.history_max_size = '1MB'; select pg_reload_conf()});
$node->sql(q{select queue_create('busy')});
$node->sql(q{select count(*) from queue_push_batch('busy', array_fill('1'::text, array[10000])); select count(*) from queue_pop('busy', 10000, auto_ack => true)})
  foreach 1 .. 12;
advance('1 min');
my $bytes = sum0 map { -s } files('*');
ok($bytes > 700_000 && $bytes <= 1024 * 1024, "the files use qlog.history_max_size and no more: $bytes bytes");
is($node->sql(q{select sum(acked), bool_and(complete) from queue_history_totals('busy')}), '120000|t', 'the totals outlive the rows');
ok(is_warned("queue_history('busy')") && !is_warned("queue_history('busy', outcomes => '{failed}')"), 'only a search for successes warns');
is(story($later), 'failed (erased), acked', 'a quiet queue keeps its rows');

$node->sql(q{select queue_push('busy', '1', 'sought', dedup_id => 'sought'); select queue_pop('busy', auto_ack => true)});
$node->sql(q{select count(*) from queue_push_batch('busy', array_fill('1'::text, array[10000])); select count(*) from queue_pop('busy', 10000, auto_ack => true)});
filed();
advance('1 min');
my $sought = $node->sql(q{select message_id from queue_history('busy', dedup_id => 'sought')});
cmp_ok(bytes_read("queue_history_gaps('busy')"), '>', 500_000, 'a search for gaps reads all files');
cmp_ok(bytes_read("queue_history_gaps('busy', $_)"), '<', 250_000, "but not with $_" =~ s/ =>.*//r) foreach "message_id => '$sought'", map { "$_ => 'sought'" } qw(dedup_id partition);

$node->sql(q{select queue_push('busy', '1'); select queue_nack(lease_id, reason => repeat('bob@example.com ', 60)) from queue_pop('busy')});
filed();
is(scalar(grep { index(slurp_file($_), 'bob@example.com ' x 60) >= 0 } files('texts')), 1, 'a search of the files finds a text that could be compressed');

$node->sql(q{create extension pgmq; select pgmq.create('m'); select pgmq.send('m', '1') from generate_series(1, 3)});
$node->sql(q{select pgmq.read('m', 60, 2); select pgmq.set_vt('m', 3, 120); select pgmq.delete('m', 1); select pgmq.delete('m', 3); select pgmq.purge_queue('m')});
is($node->sql(q{select string_agg(outcome, ', ') from queue_history('m')}), 'acked, deleted, deleted', 'in pgmq, only the delete of a message that was read is an ack');

$node->sql('create database restored');
my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';
$node->safe_psql('other', q{select queue_push('dumped', '1'); select queue_nack(lease_id) from queue_pop('dumped')});
system_or_bail('pg_dump', '-f', $dump, $node->connstr('other'));
system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-o', '/dev/null', '-f', $dump, $node->connstr('restored'));
is($node->safe_psql('restored', q{select string_agg(cause, ', ') from queue_history_gaps('dumped') where cause <> 'aged out'}), 'not recorded', 'a restored queue lacks its past, and says so');

advance('15 days');
is(scalar(files('*')), 0, 'qlog.history_retention ends the rest');

$node->stop;
append_to_file("$dir/INVENTORY", 'damage');
$node->start;
like(story(job('after', 'ack')) . '/' . causes($node), qr{^failed after, acked/.*unreadable$}, 'a damaged inventory does not stop a start');

$node->stop;
$node->append_conf('postgresql.conf', 'qlog.allow_gap = on');
$node->start;
is($node->sql('select count(*) from queue_history()'), 2, 'qlog.allow_gap leaves the rows alone while no queue is lost');
job('of a lost queue', 'ack');
filed();
$node->sql('select pg_switch_wal()');
$node->kill9_everything;
remove_tree($node->qlog_dir);
$node->start;
$node->psql('postgres', 'select qlog_finish_move()');
is($node->sql('select count(*) from queue_history()'), 0, 'after the loss of the directory, new queues do not get the rows of the old ones');

$node->sql(q{select queue_push('late', '1', ttl => '30 min')});
my $lease = $node->sql(q{select lease_id from queue_pop('late', lease => '1 h')});
my $late = q{select string_agg(outcome, ', ') from queue_history('late', partition => '')};
advance('31 min');
is($node->sql($late), '', 'a running job has not expired');
$node->sql("select queue_nack($lease)");
is($node->sql($late), 'failed, expired', 'an expiry that no pop has reached follows the failure that outlasted it');

# Two jobs expire in two groups. The group "early" fails both in time, and "slow" fails the first one too late.
$node->sql(q{select queue_create('tried', '{"retry_delay": "1 h"}'), queue_subscribe('tried', 'early'), queue_subscribe('tried', 'slow')});
my @tried = split /\n/, $node->sql(q{select queue_push('tried', '1', ttl => '30 min') from generate_series(1, 2)});
my @ends = split /\n/, $node->sql(q{select expires_at from qlog_messages where queue = 'tried' and consumer_group = 'early' order by position});
$node->sql(q{select queue_nack(min(lease_id)) from queue_pop('tried', 2, consumer_group => 'early')});
$lease = $node->sql(q{select min(lease_id) from queue_pop('tried', 2, consumer_group => 'slow', lease => '1 h')});
$node->sql("select queue_nack($lease, '{$tried[1]}')");
advance('31 min');
$node->sql("select queue_nack($lease); select queue_trace('tried', '$tried[0]', 'afterwards')");
my $failed_at = $node->sql("select ended_at from queue_history('tried', '$tried[0]', outcomes => '{failed}') where consumer_group = 'slow'");

# Returns the times of their expiries in both groups, as a search with these further arguments finds them.
sub expiries
{
	my ($arguments) = @_;

	return $node->sql("select string_agg(ended_at::text, ', ' order by consumer_group, message_id <> '$tried[0]')
		from queue_history('tried', partition => '', $arguments) where outcome = 'expired' and consumer_group in ('early', 'slow')");
}

my $expiries = "$ends[0], $ends[1], $failed_at, $ends[1]";
is(expiries('outcomes => null'), $expiries, 'a job expires at the end of its time to live, or of the attempt that outlasted it');
advance('1 min');
filed();
is(expiries("outcomes => '{expired}'"), $expiries, 'a later search finds the same times, also without the failures');
is(expiries("until => '$failed_at'"), "$ends[0], $ends[1], $ends[1]", 'the end of the period does not move an expiry');
is(expiries("since => '$failed_at'"), $failed_at, 'nor does its beginning');

# These deliveries outlast the time to live, but cost no attempt. The last job is the second of a batch with one key.
$node->sql(q{select queue_create('free'), queue_push('free', '0', 'p')});
my @free = map { $node->sql("select queue_push('free', '1', '$_', ttl => '30 min')") } qw(a b p);
my %leases = map { $_ => $node->sql("select min(lease_id) from queue_pop('free', 2, partition => '$_', lease => '1 h')") } qw(a b p);
advance('31 min');
$node->sql("select queue_release($leases{a}, delay => '1 h'); select queue_fail($leases{b}, sqlstate => '40001')");
advance('31 min');
$node->poll_sql("select count(*) from queue_history('free', '$free[2]', outcomes => '{lease expired}')", 1);
is_deeply([ map { $node->sql("select string_agg(outcome, ', '), count(distinct ended_at) from queue_history('free', '$_')") } @free ],
	[ map { "$_, expired|1" } 'postponed', 'conflict', 'lease expired' ], 'an expiry also follows a delivery that cost no attempt');

$node->sql(q{select queue_create('many'); select count(*) from queue_push_batch('many', array_fill('1'::text, '{50001}'), ttl => '1 min')});
advance('2 min');
is($node->sql(q{select count(distinct message_id), count(*) from queue_history('many', partition => '', batch => 60000) where outcome = 'expired'}),
	'50001|50001', 'more expiries than a search holds at once come once each');

$node->sql(q{alter system set qlog.history_max_size = 0; select pg_reload_conf()});
advance('1 min');
job('not wanted', 'ack');
filed();
is($node->sql('select dropped, bytes from qlog_stat_traces'), '0|0', 'a history that may take no space has not lost its rows');

$node->stop;
done_testing();
