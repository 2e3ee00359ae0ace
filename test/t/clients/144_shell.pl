# The shell programs of doc/howto/other-languages.md.

use strict;
use warnings;

use IPC::Run ();
use QlogClient;
use QlogPage;
use QlogWire;
use Test::More;

my $node = client_server();
my $producer = example_block('push.sh');

producer_ok($producer, [ 'bash', '-e', save_block($producer, 'push.sh') ]);
worker_ok([ 'bash', "$ENV{TEST_INPUTS}/doc/clients/shell/worker.sh" ]);

# The payment 99 fails in a background job, with an error text that is not UTF-8, and the handler's last command succeeds.
my $variant = save_variant('shell/worker.sh', qr/^handle\(\) \{\n/m, q{[[ $payload != *99* ]] || { printf 'caught \364\220\200\200\377' >&2; false; } &
case $payload in
  *95*) with_ack <<<'DROP TABLE IF EXISTS absent; SELECT "Else where".queue_push($$onward$$, $$1$$);'; return ;;
  *96*) psql -Xc 'SELECT pg_sleep(3600)' ;;
  *97*) with_ack <<<'INSERT INTO payment VALUES (97, 1); SET TRANSACTION READ ONLY;'; return ;;
  *98*) with_ack <<<'INSERT INTO payment VALUES (98, 1); ROLLBACK AND CHAIN;'; return ;;
esac
});
local $ENV{LC_ALL} = 'C';
template_ok([ 'bash', $variant ]);

# The jobs have no attempt to lose. The worker has a process group of its own, to all of which a supervisor sends its signal.
my $db = QlogWire->to($node);
$db->value(q{set search_path = public, "Else where"; select queue_purge('payments'), queue_set('payments', 'retry_limit', '0')});
$db->value(q{set local role app; select queue_create('onward', '{"max_bytes": 0}'), queue_push('payments', '95')});
my $worker = IPC::Run::start([ 'setsid', 'env', 'PGUSER=app', 'bash', $variant ], '<', '/dev/null', '&>', $node->logfile . '.stopped');
END { local $?; $worker->kill_kill(grace => 1) if $worker; }

foreach my $case ([ 'is full', q{queue_pause('onward', 'push'), queue_reset('onward', 'max_bytes')} ], [ 'is paused', q{queue_resume('onward')} ])
{
	my ($cause, $change) = @$case;

	$node->wait_until(sub { $db->value("select 1 from qlog_messages where last_error ~ '$cause' or state = 'dead'") }, $cause);
	is($db->value(q{select count(*) from qlog_messages where state <> 'dead' and attempt <= 1}), 1, "after a notice, a push costs no attempt if the queue $cause");
	$db->value("select $change");
}

# The refused job must be done first, or the last pop might get that one.
$node->wait_until(sub { $db->value(q{select 1 from qlog_messages where queue = 'onward'}) }, 'the refused job');
$db->value(q{select queue_push('payments', '96')});
$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'});
kill 'TERM', -$worker->{KIDS}[0]{PID};
$worker->finish;
undef $worker;
is($db->value(q{select attempt from queue_pop('payments') where payload::text = '96'}), 1, 'a stop that ends the handler costs no attempt');
$node->stop;

done_testing();
