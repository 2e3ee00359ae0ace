# A Celery worker outlasts a database host that falls silent, while it is idle and while a task sends.
# Needs: iproute2 python3-psycopg python3-celery
# Needs root

use strict;
use warnings;

use QlogNetwork qw(server worker);

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->new('main');
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my @celery = (QlogNetwork::on('worker'), 'env', '-C', $dir, qw(python3 -m celery -q -A shop));
my $worker;

END { local $?; $worker->kill_kill(grace => 1) if $worker; }

sub send_task
{
	my ($task, $arguments) = @_;

	return system_or_bail(@celery, 'call', $task, '--args', $arguments);
}

sub await_line
{
	my ($file, $pattern) = @_;

	return $node->wait_until(sub { -e "$dir/$file" && slurp_file("$dir/$file") =~ $pattern }, "$pattern in $file");
}

# The server ends its side, as its own keepalives would. The worker hears nothing of that.
sub fall_silent
{
	QlogNetwork::cut('worker', 'server');
	return $node->sql("select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where usename = 'app'");
}

$node->init;
$node->append_conf('pg_hba.conf', 'host all all 10.0.0.0/16 trust');
$node->append_conf('postgresql.conf', "listen_addresses = '*'");
{
	my $run = \&PostgreSQL::Test::Utils::system_log;
	no warnings 'redefine';    ## no critic (ProhibitNoWarnings)
	local *PostgreSQL::Test::Utils::system_log = sub { $run->(QlogNetwork::on('server'), @_) };

	$node->start;
}
$node->sql('create extension qlog; create role app login; grant create on database postgres to app');

my $url = 'postgresql://app@' . QlogNetwork::address('server') . ':' . $node->port . '/postgres';
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/test/clients/celery_broker:$ENV{TEST_INPUTS}/doc/clients/python";
local $ENV{SHOP} = qq({"queue": "shop", "folder": "$dir", "broker_url": "$url", "broker_transport_options": {"lease": "1 h"}});
$worker = IPC::Run::start([ @celery, qw(worker --concurrency 2) ], '<', '/dev/null', '>&', "$dir/log");

send_task('step', '["retried", "gate", 1]');
await_line('runs', qr/gate/);
fall_silent();
append_to_file("$dir/gate", '');
await_line('log', $_) foreach qr/a task waits for the broker/, qr/the broker is not available/;
QlogNetwork::heal();
await_line('runs', qr/retried/);
$node->wait_until(sub { !$node->sql("select count(*) from qlog_messages where queue = 'shop'") }, 'the acks');
is(slurp_file("$dir/runs"), "gate\ngate\nretried\n", 'the task and its retry have each run once');

fall_silent();
$worker->signal('TERM');
$node->wait_until(sub { !$worker->pumpable }, 'the worker to end');
ok($worker->finish, 'SIGTERM ends the idle worker while the host is silent') or diag slurp_file("$dir/log");
undef $worker;
$node->stop;

done_testing();
