# A primary and its standby each have a PgBouncer. Each client of the packages finds the primary although its pooler is full at first,
# and finds the standby once that is promoted.
# Needs: pgbouncer python3-psycopg python3-celery
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogSize;
use Test::More;

my $programs = "$ENV{TEST_INPUTS}/test/clients/deployments";
my $dir = PostgreSQL::Test::Utils::tempdir_short;
my @processes;

END { local $?; $_->kill_kill(grace => 1) foreach @processes; }

sub start
{
	my ($name, @command) = @_;

	push @processes, IPC::Run::start(\@command, '<', '/dev/null', '&>', "$PostgreSQL::Test::Utils::log_path/poolers_$name.log");
	return $processes[-1];
}

# Starts a PgBouncer with so many connections to a server, and returns its port.
sub pooler_of
{
	my ($node, $size) = @_;
	my $port = PostgreSQL::Test::Cluster::get_free_port();

	append_to_file("$dir/$port.ini", join "\n",
		'[databases]', 'postgres = user=app host=' . $node->host . ' port=' . $node->port,
		'[pgbouncer]', 'listen_addr = 127.0.0.1', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = any',
		'pool_mode = transaction', "default_pool_size = $size", 'server_login_retry = 1', 'query_wait_timeout = ' . sized(8, 30), '');
	start($node->name, $ENV{QLOG_PGBOUNCER} // 'pgbouncer', "$dir/$port.ini");
	$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer');
	return $port;
}

my @producers = qw(threads tasks celery node_producer);
my @runners = qw(runner node_runner);
my $first = QlogNode->started('first', init => { allows_streaming => 1 },
	conf => [ 'fsync = off', 'max_connections = 40', "log_line_prefix = '%a: '", 'log_statement = all' ]);

$first->sql('create role app login; grant create on database postgres to app; set role app;'
	  . join '', map {"select queue_create('$_');"} @producers, @runners);

my $second = QlogNode->new('second');
$first->backup('base');
$second->init_from_backup($first, 'base', has_streaming => 1);
$second->start;

# Each runner keeps a connection busy while it waits for messages.
my $size = 4;
my @ports = map { pooler_of($_, $size) } $first, $second;
my @hosts = map {"127.0.0.1:$_"} @ports;

# Waits until each client has pushed or acknowledged a further message on this server.
sub all_work_on
{
	my ($node, $when) = @_;

	$node->sql("select queue_push('$_', '1')") foreach @runners;
	foreach my $name (@producers)
	{
		my $count = "(select count(*) from qlog_messages where queue = '$name')";
		my $before = $node->sql("select $count");
		ok($node->poll_sql("select $count > $before"), "$when: $name pushes");
	}
	ok($node->poll_sql("select count(*) = 0 from qlog_messages where queue = '$_'"), "$when: $_ works") foreach @runners;
	return;
}

start("holder$_", 'psql', '-X', "postgres://app\@$hosts[0]/postgres", '-c', 'select pg_sleep(1e5)') foreach 1 .. $size;
$first->poll_sql("select count(*) = $size from pg_stat_activity where wait_event = 'PgSleep'");

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
foreach my $name (@producers, @runners)
{
	my $url_of = sub { "postgres://app\@$_[0]/postgres?application_name=$name" };

	# The manual advises this option, with which libpq would believe the poolers.
	my $option = $name eq 'tasks' ? '&target_session_attrs=read-write' : '';

	if ($name =~ /^node/) { start($name, 'node', "$programs/clients.cjs", $name, map { $url_of->($_) } @hosts) }
	else                  { start($name, 'python3', "$programs/clients.py", $name, $url_of->(join ',', @hosts) . $option) }
}
foreach my $name (@producers, @runners)
{
	ok($second->wait_until(sub { slurp_file($second->logfile) =~ /^$name: /m }, $name), "$name asks the standby while the first pooler is full");
}
$first->sql("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'");
all_work_on($first, 'once the pooler has room');

# Each statement waits for about seven seconds, which is longer than any client allows at first.
if (is_release_run())
{
	append_to_file("$dir/sleep.sql", "select pg_sleep(1);\n");
	my $load = start('load', qw(pgbench -n -T 100000 -c), 7 * $size, '-f', "$dir/sleep.sql", "postgres://app\@$hosts[0]/postgres");
	$first->poll_sql("select count(*) = $size from pg_stat_activity where wait_event = 'PgSleep'");
	all_work_on($first, "behind a busy pooler, round $_") foreach 1, 2;
	$load->kill_kill(grace => 1);
}

$first->stop;
$second->promote;
all_work_on($second, 'after the failover');

$_->kill_kill(grace => 1) foreach splice @processes;
$second->stop;

done_testing();
