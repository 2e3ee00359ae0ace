# The text of an error leaves all files of qlog with its message, within qlog.reclaim_timeout, on a primary and on its standby.
# The servers are idle meanwhile, so no later work overwrites anything.

use strict;
use warnings;

use File::Find ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

srand($ENV{QLOG_SEED} // 1);

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ 'autovacuum = off', 'fsync = off', map { "qlog.$_" } qw(reclaim_naptime=100ms retention_naptime=100ms compression_level=0) ]);
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
my @servers = ($node, $standby);

# The words of the errors in the files below a directory. A standby's stash is a copy of the WAL, and keeps payloads too.
sub words_on_disk
{
	my ($server, $below) = @_;
	my (@paths, %words);

	File::Find::find({ wanted => sub { push @paths, $_ if -f && !m{/replication/stash} }, no_chdir => 1 }, $server->qlog_dir . ($below // ''));
	foreach my $path (@paths)
	{
		my $bytes = eval { slurp_file($path) } // return words_on_disk(@_);

		# The history keeps the earlier errors of an unfinished job.
		$words{$_} = 1 foreach grep { $_ ne 'replaced' || $path !~ m{/past/texts} } $bytes =~ /<([a-z-]+)\@example\.org>/g;
	}
	return join ' ', sort keys %words;
}

sub await_words
{
	my ($name, @words) = @_;
	my $expected = join ' ', sort @words;

	foreach my $server (@servers)
	{
		my $came = eval { $server->wait_until(sub { words_on_disk($server) eq $expected }) };

		is($came ? $expected : words_on_disk($server), $expected, $server->name . ": $name");
	}
	return;
}

sub set_timeout
{
	my ($value) = @_;

	$_->append_conf('postgresql.conf', "qlog.reclaim_timeout = '$value'") foreach @servers;
	$_->reload foreach @servers;
	$_->poll_sql('show qlog.reclaim_timeout', $value) foreach @servers;
	return;
}

sub error_of
{
	my ($word) = @_;

	return "'450 <$word\@example.org>: " . 'full ' x rand(100) . "'";
}

# Lets a message fail in a queue that has the name of the word in its error.
sub fail_in
{
	my ($queue, $retry_after) = @_;

	$node->sql("select queue_push('$queue', '1', 'leaver')");
	$node->sql("select queue_nack(lease_id, retry_after => '" . ($retry_after // '1 day') . "', reason => " . error_of($queue) . ") from queue_pop('$queue')");
	return;
}

sub snapshot_all
{
	$node->wait_for_catchup($standby);
	$_->sql('select count(*) from qlog_messages; select qlog_checkpoint(true)') foreach @servers;
	return;
}

# This queue has the oldest log, so an entry that also writes to another log lies here, beside a message that stays.
$node->sql(q{select queue_create('oldest'); select queue_create('exhausted', '{"retry_limit": 0}');
	select queue_create('discarded', '{"dead_letters": false}')});

my @kept = qw(kept kept-letter second);
my @nacked = qw(acked deleted dropped purged replaced sought);
fail_in($_) foreach qw(kept deleted dropped exhausted purged sought);
fail_in($_, '0') foreach qw(acked replaced);
foreach my $queue (qw(rejected discarded kept-letter))
{
	$node->sql("select queue_push('$queue', '1')");
	$node->sql("begin; select queue_reject(lease_id, reason => " . error_of($queue) . ") from queue_pop('$queue'); select queue_push('oldest', '1'); commit");
}
snapshot_all();
is(words_on_disk($_, '/store'), join(' ', sort 'kept', @nacked), $_->name . ': the checkpoint has the reasons of nacks') foreach @servers;
is(words_on_disk($_, '/snapshots'), join(' ', sort 'kept', @nacked), $_->name . ': and so has its snapshot') foreach @servers;

$node->sql($_) foreach q{select queue_ack(lease_id) from queue_pop('acked')},
  q{delete from qlog_messages where queue in ('deleted', 'exhausted')},
  q{select queue_drop('dropped')},
  q{select queue_purge('purged')},
  q{select queue_purge_dead('rejected')},
  q{select queue_nack(lease_id, retry_after => '1 day', reason => } . error_of('second') . q{) from queue_pop('replaced')},
  q{select queue_seek('sought', '', 'leaver', to_end => true)};
snapshot_all();
like(words_on_disk($node), qr/acked.*deleted.*sought/, 'by default the errors wait, as payloads do');

# A session that has read a sleeping partition has the store open.
$node->sql(q{select queue_push('sleepy', '1', 'p')});
$node->sleep_mode('always');
$node->poll_sql("select objects > 0 from qlog_checkpoint(), qlog_stat_memory where kind = 'sleeping_partition'");
my $idle = QlogWire->to($node);
my $stores_open = sub { scalar grep { (readlink($_) // '') =~ m{/data\.mdb} } glob '/proc/' . $idle->pid . '/fd/*' };
$idle->value(q{select count(queue_push('sleepy', '2', 'p'))});
cmp_ok($stores_open->(), '>', 0, 'an idle session has the store open');

set_timeout('2s');
await_words('only the errors of the remaining messages stay', @kept);
$node->wait_until(sub { $stores_open->() == 0 }, 'the idle session to close the old store');
is($idle->value(q{select count(*) from qlog_messages where queue = 'sleepy'}), 2, 'the session lets go of the old file, and reads the new one');

# A start does not know whether the store has had a reason.
set_timeout('1d');
fail_in('before-crash');
snapshot_all();
$node->sql(q{select queue_purge('before-crash')});
snapshot_all();
$node->kill9_everything;
$idle->abandon;
$node->start;
$standby->restart;
like(words_on_disk($node), qr/before-crash/, 'an error waits across a crash');

# The second crash comes while the new file is being put in place.
my $mark = -s $node->logfile;
$node->sql(q{alter system set qlog.debug_stop = 'divert-between-renames'});
set_timeout('0');
$node->wait_until(sub { $node->log_contains('stopped at "divert-between-renames"', $mark) }, 'the renewal of the store');
$node->sql('alter system reset qlog.debug_stop');
$node->kill9_everything;
$node->start;
await_words('and leaves after it', @kept);

# Retention reaches a purged partition without logging anything, and only after the purge's checkpoint is over.
sub set_retention_naptime { return $node->sql("alter system set qlog.retention_naptime = '$_[0]'; select pg_reload_conf()") }

set_retention_naptime('1d');
fail_in('unlogged');
$node->sql(q{select qlog_checkpoint(); select queue_purge('unlogged')});
$node->wait_until(sub { words_on_disk($node, '/qlog') !~ /unlogged/ }, 'the logs to lose the error');
$node->poll_sql(q{select state = 'idle' from qlog_stat_workers where role = 'checkpointer'});
set_retention_naptime('100ms');
await_words('an error leaves an idle server, although no entry follows the purge', @kept);

foreach my $server (@servers)
{
	is( $server->sql(q{select string_agg(substring(last_error from '<(.*)@'), ' ' order by queue collate "C") from qlog_messages}),
		"@kept", $server->name . ': the remaining messages show their errors');
	is($server->sql(q{select count(*) from qlog_stat_workers where last_error <> ''}), 0, $server->name . ': no worker has failed');
}

my $passes = $node->sql(q{select passes from qlog_stat_workers where role = 'reclaim'});
my $renewed_at = (stat $node->qlog_dir . '/store')[9];
$node->poll_sql("select passes > $passes + 30 from qlog_stat_workers where role = 'reclaim'");
is((stat $node->qlog_dir . '/store')[9], $renewed_at, 'a store without deleted reasons is not copied again');

$_->stop foreach reverse @servers;
done_testing();
