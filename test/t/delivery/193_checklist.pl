# Faults known from other extensions that no other test covers, and the judging of rollbacks in unusual surroundings.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ "shared_preload_libraries = 'pg_stat_statements, qlog, pg_prewarm'", 'pg_prewarm.autoprewarm = off',
		'fsync = off', 'qlog.sweep_naptime = 1' ]);
my $session = QlogWire->to($node);

$node->sql(q{create extension pg_stat_statements; create table t (n int);
	select queue_create('q', '{"retry_limit": -1, "replication": "wal"}'); select queue_push('q', '1')});
$node->retry_at_once('q');
is($node->sql(q{select calls from pg_stat_statements where query = 'create table t (n int)'}), 1,
	'a library that was loaded earlier keeps its shared memory and its hooks');

# Workers
my $workers = q{from pg_stat_activity where backend_type like 'qlog%'};
$node->poll_sql('select count(distinct pid) = 8 from qlog_stat_workers');
is($node->sql("select count(*), count(datid) $workers"), '8|0', 'no worker is connected to a database');

my $pids = $node->sql(q{select string_agg(pid::text, ',') from qlog_stat_workers});
$node->poll_sql(q{select passes > 0 from qlog_stat_workers where role = 'sweeper'});
kill 'TERM', split /,/, $pids;
$node->poll_sql("select count(distinct pid) = 8 from qlog_stat_workers where pid not in ($pids)");
is($node->sql(q{select restarts > 0 from qlog_stat_workers where role = 'sweeper'}), 't',
	'all workers return after SIGTERM, and restarts are counted');

# Runs a statement that pops the message and rolls back. Returns its SQLSTATE and the attempts that were charged.
sub charged
{
	my ($sql) = @_;
	my $attempt = q{select attempt from queue_pop('q', wait => '30 s') where queue_release(lease_id) = 1};
	my $before = $node->sql($attempt);
	my $state = $session->execute($sql, [])->{error} // 'ok';

	return "$state " . ($node->sql($attempt) - $before);
}

$node->sql(q{create table late (code text);
	create function fail() returns trigger language plpgsql as $$ begin raise using errcode = new.code; end $$;
	create constraint trigger fail after insert on late initially deferred for each row execute function fail()});
is(charged(q{do $$ begin perform queue_pop('q'); insert into late values ('40001'); commit; end $$}), '40001 0',
	'a conflict at the COMMIT of a procedure is not charged');
is(charged(q{do $$ begin perform queue_pop('q'); insert into late values ('23505'); commit; end $$}), '23505 1', 'another error there is');

# With the extended protocol, the callback of blame.c stays on the stack after its statement.
is(charged(q{do $$ begin perform queue_pop('q'); raise deadlock_detected; exception when others then end $$}), 'ok 0',
	"a caught conflict is not charged, round $_") foreach 1, 2;
$session->value(q{select set_config(name, 'on', false) from pg_settings where name in ('force_parallel_mode', 'debug_parallel_query')});
my ($error) = $session->query('select 1 / count(*) from t')->{error};
is($error, '22012', 'the error of a parallel worker passes the callback');

$session->query('set exit_on_error = on');
is(charged(q{do $$ begin perform queue_pop('q'); rollback; end $$}), 'ok 1', 'a rollback without an error does not trigger exit_on_error');

# A synchronous standby that never comes
$node->append_conf('postgresql.conf', 'synchronous_standby_names = absent');
$node->restart;
$node->sql('checkpoint');
$session = QlogWire->to($node);
$session->send_query(q{select queue_push('q', '2')});
$node->poll_sql("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep' and pid = " . $session->pid);
is($session->result->{error}, undef, 'a cancelled wait for a standby is no error');
ok($node->log_contains('already committed locally'), 'but a warning');
is($node->sql(q{select count(*) from queue_peek('q')}), 2, 'and the push has committed');
$node->stop;

# pg_upgrade starts servers with -b.
sub files { return scalar qx{find '@{[ $node->qlog_dir ]}' -type f -printf '%p %s %T@\n' | sort}; }

my $before = files();
system_or_bail('pg_ctl', '-D', $node->data_dir, '-l', $node->logfile, '-o', '-b', '-w', 'start');
$node->_update_pid(1);
is($node->sql("select count(*) $workers"), 0, 'a binary upgrade has no workers');
$node->stop;
is(files(), $before, 'a binary upgrade changes no file');

done_testing();
