# Dedup ids over crashes and restarts, and under concurrency. 240_dedup_on_disk.pl has more than the memory holds.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# With less memory the ids go to the dedup files, and a start no longer reads those beside the log.
QlogNode::default_memory();
my $node = QlogNode->started('main', conf => [ "qlog.segment_size = '1MB'", 'wal_level = replica', 'max_wal_senders = 2', 'qlog.default_replication = none' ]);
$node->sql("select queue_create('q'); create table t (i int)");

sub push_id
{
	my ($id, $more) = @_;
	return $node->sql("select queue_push('q', '1', dedup_id => '$id')" . ($more // ''));
}

# Over a crash: queue-only, with a table, in a batch, consumed meanwhile, in closed files and in the active one.
my %first = map { $_ => push_id($_) } qw(alone eaten);
$first{joint} = $node->sql("begin; insert into t values (1); select queue_push('q', '2', dedup_id => 'joint'); commit");
$node->sql("select count(*) from queue_pop('q', 2, auto_ack => true)");
$node->sql("select count(*) from queue_push_batch('q', (select array_agg(to_json(md5(i::text) || md5('a' || i) || md5('b' || i) || md5('c' || i) || md5('d' || i) || md5('e' || i) || md5('f' || i) || md5('g' || i) || md5('h' || i))::text) from generate_series(1, 9000) i), dedup_ids => (select array_agg('batch' || i) from generate_series(1, 9000) i))");
my $late = $node->sql("select queue_push('q', '3', 'p', 'late')");
$node->sql("begin; select queue_push('q', '4', dedup_id => 'undone'); rollback");
cmp_ok($node->sql("select count(*) from qlog_files where file like (select directory || '/%' from qlog_queues where queue = 'q') and state = 'closed'"), '>=', 1, 'a closed file');

foreach my $how ('kill', 'restart')
{
	if ($how eq 'kill')
	{
		$node->kill9_everything;
		$node->start;
	}
	else
	{
		$node->restart;
	}
	is(push_id($_), $first{$_}, "$how: $_ is known") foreach sort keys %first;
	is($node->sql("select queue_push('q', '5', 'p', 'late')"), $late, "$how: in the active file and another partition");
	is($node->sql("select count(distinct id) || ' ' || count(*) from queue_push_batch('q', array['1', '2'], dedup_ids => array['batch1', 'batch9000']) id where id in (select message_id from queue_peek('q', batch => 20000))"),
		'2 2', "$how: first and last of a batch");
}

# Closed files have their ids beside them (.qhsh): made after the roll, used by the start, made again when they are missing or wrong.
sub hashes
{
	return map { $node->qlog_dir . '/' . s/qlog$/qhsh/r } split /\n/,
	  $node->sql("select file from qlog_files where file like (select directory || '/%' from qlog_queues where queue = 'q') and state = 'closed' order by file");
}
$node->wait_until(sub { my @hashes = hashes(); @hashes >= 1 && !grep { !-e } @hashes }, 'dedup ids of closed files');
my @hashes = hashes();
my %right = map { $_ => slurp_file($_) } @hashes;
cmp_ok((sort { $b <=> $a } map { length } values %right)[0], '>=', 48 + 32 + 64 * 64, 'many ids');
my %breaks = (
	missing => sub { unlink $_[0] or die $! },
	cut => sub { truncate $_[0], (-s $_[0]) - 32 or die $! },
	wrong => sub { open(my $fh, '+<', $_[0]) or die $!; seek $fh, -5, 2; print $fh '!'; close $fh });
foreach my $how (sort keys %breaks)
{
	$node->stop;
	$breaks{$how}->($_) foreach @hashes;
	$node->start;
	is(push_id($_), $first{$_}, "$how: $_ is known") foreach sort keys %first;
	is($node->sql("select count(distinct id) || ' ' || count(*) from queue_push_batch('q', array['1', '2'], dedup_ids => array['batch1', 'batch9000']) id where id in (select message_id from queue_peek('q', batch => 20000))"),
		'2 2', "$how: first and last of a batch");
	$node->wait_until(sub { !grep { !-e || slurp_file($_) ne $right{$_} } @hashes }, "$how: the dedup ids to be made again");
}
my $undone = push_id('undone');
like($undone, qr/^[0-9a-f-]{36}$/, 'what was rolled back is not known');
is(push_id('undone'), $undone, 'and is, once it has been pushed');

# A twin that is committing is waited for: it may come to nothing yet. Here it waits for a standby that is not there.
my ($out, $err) = ('', '');
$node->sql("select queue_create('beside')");
$node->sql("alter system set synchronous_standby_names = 'nobody'");
$node->sql('select pg_reload_conf()');
$node->poll_sql('show synchronous_standby_names', 'nobody');
$node->sql('checkpoint');    # the checkpointer publishes the setting
my $twin = IPC::Run::start(
	[ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', "begin; insert into t values (2); select queue_push('q', '6', dedup_id => 'twin'); commit" ],
	'<', \undef, '>', \$out, '2>', \$err);
$node->poll_wait_event('SyncRep');

# Pushes the same id from a session of its own, behind an id that is free, and returns when that session sleeps.
sub push_twin
{
	my ($payload, $err) = @_;
	my $handle = IPC::Run::start(
		[ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c',
			"select queue_push('beside', '0', dedup_id => 'own'), queue_push('q', '$payload', dedup_id => 'twin')" ],
		'<', \undef, '>', \my $out, '2>', $err);
	$node->poll_sql(
		"select count(*) = 1 from pg_stat_activity where query like '%''$payload''%twin%' and wait_event_type = 'Extension'");
	return $handle;
}

my ($err1, $err2) = ('', '');
my $cancelled = push_twin(7, \$err1);
$node->poll_sql("select pg_cancel_backend(pid) from pg_stat_activity where query like '%''7''%twin%' and wait_event_type = 'Extension'");
eval { $cancelled->finish };
like($err1, qr/canceling statement due to user request/, 'a push of the same id waits, and can be cancelled');
my $second = push_twin(8, \$err2);
my $other = push_id('other');
like($other, qr/^[0-9a-f-]{36}$/, 'others are not held up');
$node->sql("alter system reset synchronous_standby_names");
$node->sql('select pg_reload_conf()');
$twin->finish;
$second->finish;
is($err . $err2, '', 'both have committed');
is($node->sql("select count(*) || ' ' || min(payload::text) from queue_peek('q', batch => 20000) where dedup_id = 'twin'"),
	'1 6', 'one message');

# Many sessions, few ids: each id once, with its first message.
my @clients = map {
	my $c = $_;
	my $sql = join '', map { "select queue_push('q', '\"c\"', 'race', 'race$_');" } 1 .. 200;
	IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-f', '-' ], '<', \$sql, '>', \my $o, '2>', \my $e)
} 1 .. 6;
$_->finish foreach @clients;
is($node->sql("select count(*) || ' ' || count(distinct dedup_id) from queue_peek('q', 'race', batch => 20000)"), '200 200',
	'six sessions push the same two hundred ids');

$node->stop;

my $small = QlogNode->started('small', conf => ["qlog.dedup_memory = '64kB'"]);

# A longer window does not bring back what had left the shorter one.
$small->sql(q{select queue_create('longer', '{"dedup_window": "10 ms"}')});
$small->poll_sql("select pg_sleep(0.1) is not null and (select count(*) from queue_push_batch('longer', (select array_agg(i::text) from generate_series(1, 700) i), dedup_ids => (select array_agg('$_.' || i) from generate_series(1, 700) i))) = 700")
  foreach 1 .. 3;
$small->sql("select pg_sleep(0.1), queue_purge('longer')");
$small->sql("begin; select queue_set('longer', 'dedup_window', '1 h'); select queue_set('longer', 'dedup_window', '2 h'); commit");
is($small->sql("select options from qlog_queues where queue = 'longer'"), '{"retry_limit": 12, "dedup_window": "7200 s"}', 'nothing else is shown');
my $new = $small->sql("select queue_push('longer', '1', dedup_id => 'new')");
foreach my $how ('before', 'after')
{
	is($small->sql("select queue_push('longer', '1', dedup_id => 'new')"), $new, "$how a crash: a new one is known");
	is($small->sql("begin; select count(*) from (select queue_push('longer', '1', dedup_id => '3.' || i) id from generate_series(1, 700) i) x where id in (select message_id from queue_peek('longer', batch => 10000)); rollback"),
		0, "$how a crash: what had left the window is not");
	$small->kill9_everything if $how eq 'before';
	$small->start if $how eq 'before';
}

# Nor within the transaction that lengthens it, whose own ids get the new window.
$small->sql(qq{select queue_create('$_', '{"dedup_window": "10 ms"}')}) foreach 'own', 'meanwhile';
$small->sql("select queue_push('own', '1', dedup_id => 'x'); select queue_purge('own'), pg_sleep(0.02)");
$small->sql("begin; select queue_set('own', 'dedup_window', '1 h'); select queue_push('own', '2', dedup_id => 'x'); select pg_sleep(0.02); commit");
$small->sql("select queue_push('own', '3', dedup_id => 'x')");
is($small->sql("select string_agg(payload::text, ',') from queue_peek('own')"), '2', 'a push beside the longer window is stored, once');

# Nor what left it between the call and the COMMIT.
my $lengthens = $small->background_psql('postgres');
$lengthens->query_safe("begin; select queue_set('meanwhile', 'dedup_window', '1 h')");
$small->sql("select queue_push('meanwhile', '1', dedup_id => 'x'); select from queue_pop('meanwhile', auto_ack => true), pg_sleep(0.02)");
$lengthens->query_safe('commit');
$lengthens->quit;
$small->sql("select queue_push('meanwhile', '$_', dedup_id => 'x')") foreach 2, 3;
is($small->sql("select string_agg(payload::text, ',') from queue_peek('meanwhile') where payload::text <> '1'"), '2', 'the old window holds until the COMMIT');

# Neither had the finished messages that were pushed while the window was off.
$small->sql(q{select queue_create('off', '{"dedup_window": "0"}')});
$small->sql("select queue_push('off', '1', dedup_id => 'a') from generate_series(1, 3)");
$small->sql("select queue_purge('off'); select queue_reset('off', 'dedup_window')");
$small->kill9_everything;
$small->start;
$small->sql("select queue_push('off', '1', dedup_id => 'a')");
is($small->sql("select count(*) || ' ' || count(distinct dedup_id) from queue_peek('off')"), '1 1', 'a new message');

# The copies that a redrive makes change no answer after a start, in their own queue or in another.
$small->sql(q{select queue_create('again'); select count(queue_push('again', '1', dedup_id => i::text)) from generate_series(1, 700) i});
$small->sql("select queue_reject(min(lease_id)) from queue_pop('again', 700); select queue_redrive('again', batch => 700, to_queue => '$_')")
  foreach 'again', 'off';
$small->kill9_everything;
$small->start;
is($small->sql("select from queue_push('again', '1', dedup_id => '7'); select ready from qlog_stat_queues where queue in ('again', 'off') order by queue"),
	"0\n701", 'after two redrives and a crash the ids are known');
$small->stop;
done_testing();
