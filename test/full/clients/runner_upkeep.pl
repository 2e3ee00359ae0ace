# The runners leave the upkeep of qlog_jobs to the server, and do it while the server cannot.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = all', 'qlog.max_pop_wait = 3min' ]);
my $worker;

END { local $? = $?; $worker->kill_kill(grace => 1) if $worker; }

$node->sql(q{create extension qlog_jobs; create role app login; grant create on database postgres to app; set role app;
	select queue_create('albums'), queue_create('photos')});
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";

my %programs = (
	python => [ 'python3', '-c', q{
import sys
from qlog_pg import Runner
runner = Runner(f"host={sys.argv[1]} port={sys.argv[2]} dbname=postgres user=app", {"photos": lambda job: None})
runner.stop_on_signals()
runner.run()} ],
	node => [ 'node', '-e', q{
const { Runner } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);
const [host, port] = process.argv.slice(1);
const runner = new Runner({ host, port, database: 'postgres', user: 'app' }, { photos() {} });
process.on('SIGTERM', () => runner.stop());
runner.run();} ]);

sub set_workers
{
	my ($n) = @_;

	$node->sql("alter system set qlog.max_handler_workers = $n; select pg_reload_conf()");
	$node->poll_sql('show qlog.max_handler_workers', $n);
	return $n > 0 || $node->poll_sql(q{select count(*) from pg_stat_activity where backend_type = 'qlog scheduler'}, 0);
}

# Runs a flow, and waits until the runner has asked the server twice more. Returns the follow-ups, and whether the runner has done the upkeep.
sub run_flow
{
	my $offset = -s $node->logfile;

	$node->sql(q{set role app; select flow_push(flow_open('albums'), 'photos', '1')});

	my $follow_ups = $node->sql(q{select count(*) from queue_pop('albums', 10, wait => '3 min', auto_ack => true)});

	$node->wait_until(sub { (() = slurp_file($node->logfile, $offset) =~ /qlog_upkeep_is_stopped/g) >= 2 }, 'two questions');
	return [ $follow_ups, slurp_file($node->logfile, $offset) =~ /job_upkeep/ ? 'runner' : 'server' ];
}

foreach my $name (sort keys %programs)
{
	set_workers(6);
	$worker = IPC::Run::start([ @{ $programs{$name} }, $node->host, $node->port ]);
	is_deeply(run_flow(), [ 1, 'server' ], "$name leaves the upkeep to the server");
	set_workers(0);
	is_deeply(run_flow(), [ 1, 'runner' ], "$name does it once the server has no process");
	$worker->signal('TERM');
	ok($worker->finish, "$name stops");
	undef $worker;
}
$node->stop;

done_testing();
