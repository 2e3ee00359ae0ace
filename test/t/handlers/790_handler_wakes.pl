# Whatever makes a message deliverable wakes its handler. Processes start for work and leave without it, also after a crash.

use strict;
use warnings;

use QlogHandlerPools qw(prepare handle processes settle handler);
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

# Runs SQL, and waits until the handler has done the message with this payload so many times.
sub wakes
{
	my ($sql, $payload, $name, $times) = @_;

	$node->sql($sql);
	return ok($node->poll_sql("select count(*) from done where payload = '$payload'", $times // 1), "a handler is woken by $name");
}

prepare($node);
$node->sql(q{select queue_push('plain', '0')});
is($node->sql(processes()), 0, 'a server without handlers has no process for them');

wakes(q{select handler_set('plain', 'note')}, 0, 'a message that is older than itself');
wakes(q{select queue_push('plain', '1')}, 1, 'a push');
wakes(q{select queue_push('plain', '2', delay => '100 ms')}, 2, 'the end of a delay');
wakes(q{select queue_push('plain', '3', partition => 'key')}, 3, 'a push to a new partition');

$node->sql(q{select queue_pause('plain', 'pop'); select queue_push('plain', '4')});
is($node->sql(handler('plain', 'state, held')), 'held|its queue is paused', 'a pause is shown');
wakes(q{select queue_resume('plain')}, 4, 'the end of a pause');
wakes(q{select queue_set('plain', 'rate_limit', '20'); select queue_push('plain', '5') from generate_series(1, 6)}, 5, 'new tokens', 6);

$node->sql(handle('failing') . q{select queue_set('failing', 'retry_limit', '1'), queue_set('failing', 'retry_delay', '100 ms');
	insert into faults default values; select queue_push('failing', '6')});
ok($node->poll_sql(handler('failing', 'done, failed'), '0|2'), 'a handler is woken by a retry');
like($node->sql(handler('failing', 'last_error')), qr/could not handle 6/, 'the view has its error');
$node->poll_sql(q{select count(*) = 1 from qlog_dead_letters});
wakes(q{delete from faults; select queue_redrive('failing')}, 6, 'a redrive');

wakes(q{select queue_push('shared', '7'); select queue_pop('shared', lease => '300 ms'); select handler_set('shared', 'note')},
	7, 'the end of the lease of another worker');
wakes(q{select queue_seek('shared', '', to_time => '2000-01-01')}, 7, 'a seek, which replaces its group', 2);
wakes(q{select queue_push('shared', '8')}, 8, 'a push after the seek');
wakes(q{select queue_rename('shared', 'renamed'); select queue_push('renamed', '9')}, 9, 'a push after a rename');
wakes(q{select queue_create('local', '{"replication": "none"}'); select handler_set('local', 'note');
	select queue_set('local', 'replication', 'wal'); select queue_push('local', '10')}, 10, 'a push to the successor of its queue');

$node->sql(q{select queue_push('keys', '11', partition => g::text) from generate_series(1, 200) g});
$node->sleep_mode('always');
$node->sql(q{select qlog_checkpoint(); select qlog_checkpoint()});
wakes(q{select queue_subscribe('keys', 'late', 'oldest'); select handler_set('keys', 'note', 'late')},
	11, 'partitions that sleep, and that its group has not seen', 200);
$node->sleep_mode('if_short');

# One process serves all handlers of a role, job after job.
settle($node);
$node->sql(q{truncate done; select handler_drop('keys', 'late')});
$node->sql(q{select queue_push('renamed', '12') from generate_series(1, 50)});
$node->poll_sql('select count(*) from done', 50);
is($node->sql('select count(distinct pid) from done'), 1, 'a process starts for the first job and stays for the others');
ok(settle($node), 'all processes leave');
is($node->sql(q{select n_tup_ins from pg_stat_user_tables where relname = 'done'}), $node->sql('select max(n) from done'),
	'the statistics have the rows of the handlers');
is($node->sql(handler('renamed', 'state, running')), 'idle|0', 'the handler is idle');

# The launcher sleeps too.
my $timer = $node->sql(q{select pid from qlog_stat_workers where role = 'timer'});
my $switches = sub { return PostgreSQL::Test::Utils::slurp_file("/proc/$timer/status") =~ /^voluntary_ctxt_switches:\s*(\d+)/m ? $1 : 0 };
cmp_ok($node->settled(1, sub { my $before = $switches->(); sleep 1; return $switches->() - $before }), '<=', 1, 'nothing polls');

# Further workers start for further messages only.
$node->sql(handle('wide', undef, 'workers => 4') . q{create role gate; truncate done; select queue_push('wide', '{"gate": "gate"}')});
$node->poll_sql(handler('wide', 'running'), 1);
$node->sql(q{select queue_push('wide', '{"gate": "gate"}') from generate_series(1, 7)});
ok($node->poll_sql(q{select leased from qlog_stat_queues where queue = 'wide'}, 4), 'a default server runs four workers');
is($node->sql(handler('wide', 'state, running')), 'running|4', 'and no more');
is($node->sql(processes('handler') . q{ and state = 'active' and datname = 'postgres' and usename = current_user and query ~ 'wide'}),
	4, 'pg_stat_activity shows them');

$node->sql(q{select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'qlog handler' and state = 'active' limit 1});
$node->sql(q{select pg_terminate_backend(pid) from qlog_stat_workers where role = 'timer'});
$node->sql('drop role gate');
$node->poll_sql('select count(*) from done', 8);
is($node->sql('select max(attempt) from done'), 1, 'the end of a process, or of the launcher, costs no attempt');

foreach my $way (qw(stop kill9_everything))
{
	$node->sql(q{create role gate; truncate done; select queue_push('wide', '{"gate": "gate"}')});
	$node->poll_sql(q{select leased from qlog_stat_queues where queue = 'wide'}, 1);
	$node->$way;
	$node->start;
	$node->sql('drop role gate');
	ok($node->poll_sql('select count(*), max(attempt) from done', '1|1'), "after $way with a busy handler, the job runs by itself");
}

$node->sql(q{create role gate; select queue_push('wide', '{"gate": "gate"}')});
$node->poll_sql(handler('wide', 'running'), 1);
$node->stop('smart');
ok(!$node->log_contains('abnormal database system shutdown'), 'a smart shutdown does not wait for a busy handler');

$node->append_conf('postgresql.conf', 'log_min_messages = debug1');
$node->start;
$node->sql('drop role gate');
$node->poll_sql(handler('wide', 'done'), 1);
is($node->sqlstate(q{begin; select handler_set('wide', 'note', workers => 2); prepare transaction 'p'}), '0A000', 'a change cannot be prepared');

# Without handlers, the database gets no process any more.
# A scheduler notes that as it leaves. It lives so briefly that only the log is sure to show it.
settle($node);
my $mark = -s $node->logfile;
$node->sql(q{select handler_drop(queue, consumer_group) from qlog_handlers});
$node->wait_for_log(qr/starting background worker process "qlog scheduler"/, $mark);
$node->wait_until(
	sub {
		my $log = PostgreSQL::Test::Utils::slurp_file($node->logfile);

		return (() = $log =~ /starting background worker process "qlog scheduler"/g) == (() = $log =~ /"qlog scheduler" \(PID \d+\) exited with exit code 0/g);
	},
	'each scheduler to leave');
$node->stop;
$mark = -s $node->logfile;
$node->start;
$node->sql(q{select queue_push('wide', '1', delay => '10 ms')});
$node->poll_sql(q{select delayed = 0 from qlog_stat_queues where queue = 'wide'});
$node->stop;
ok($node->log_contains('background worker "qlog timer"', $mark) && !$node->log_contains('"qlog (?:scheduler|handler)"', $mark),
	'after the last handler has gone, a start brings no process');

done_testing();
