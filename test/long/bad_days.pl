# Both runners, Django's tasks, Active Job and the four example workers go through the same troubles, side by side (QlogConsumer).
# After each trouble, every job must have left one row and one push, and none may be dead. QLOG_CASES selects troubles by name,
# and QLOG_CONSUMERS the consumers.
# Needs: iproute2 pgbouncer default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java golang-go golang-github-lib-pq-dev
# Needs: php-cli php-pgsql ruby ruby-pg ruby-railties ruby-activerecord ruby-activejob ruby-actionmailer
# Needs from npm: pg@8
# Needs from conda-forge: python=3.13 django=6.0.3 psycopg=3.2.3
# Needs root

use strict;
use warnings;

use QlogNetwork qw(server workers);

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogConsumer;
use QlogNode;
use Test::More;

plan skip_all => 'Django 6 comes from conda-forge, which needs micromamba' unless $ENV{TEST_CONDA};

my $node = QlogNode->new('main');
my (@all, %settings_of, $bouncer);

END { local $?; $bouncer->kill_kill(grace => 1) if $bouncer; }

sub start_server
{
	my $run = \&PostgreSQL::Test::Utils::system_log;
	no warnings 'redefine';    ## no critic (ProhibitNoWarnings)
	local *PostgreSQL::Test::Utils::system_log = sub { $run->(QlogNetwork::on('server'), @_) };

	$node->start;
	$_->reconnect foreach @all;
	return;
}

sub start_workers
{
	my @settings = @_;

	$_->start(PGHOST => QlogNetwork::address('server'), STOP_TIMEOUT => 1, @settings, @{ $settings_of{ $_->name } // [] }) foreach @all;
	return;
}

# Waits until the code is true for each consumer, and else names all for which it is not.
sub all_come_to
{
	my ($what, $code) = @_;
	my @left = @all;

	eval { $node->wait_until(sub { !(@left = grep { !$code->() } @left) }, $what); 1 } or diag $@;
	diag $_->name . ': ' . substr($_->output, -1500) foreach @left;
	return is(join(' ', map { $_->name } @left), '', $what);
}

sub all_are_held { return all_come_to('a job runs', sub { $_->value('select ' . QlogExample::sessions("wait_event = 'PgSleep'")) }) }

sub all_end_with
{
	my @ids = @_;

	all_come_to('no job is left', sub { $_->is_drained });
	is_deeply([ $_->rows, $_->pushes, $_->dead ], [ "@ids", scalar @ids, '' ], $_->name . ': one row and one push for each job') foreach @all;
	return;
}

# Starts the workers, and returns when each is in the middle of the job 1.
sub start_held_job
{
	my @settings = @_;

	$_->hold(1) foreach @all;
	$_->push_to('ann', 1) foreach @all;
	start_workers(@settings);
	return all_are_held();
}

# The server ends its side, as its own keepalives would. The workers hear nothing of that.
sub strand_connections
{
	QlogNetwork::strand('workers', 'server');
	return $node->sql("select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where usename = 'app'");
}

sub trouble
{
	my ($name, $code) = @_;

	return if $name !~ ($ENV{QLOG_CASES} // '.');
	QlogNetwork::heal();
	$_->clear foreach @all;
	$_->set(retry_limit => 3) foreach @all;
	return subtest $name => $code;
}

$node->init;
$node->append_conf('pg_hba.conf', 'host all all 10.0.0.0/16 trust');
$node->append_conf('postgresql.conf', join "\n", "listen_addresses = '*'", 'max_connections = 100', 'fsync = off', q{log_line_prefix = '%m [%p] %q%u@%d '});
start_server();
$node->sql('create role app login');
@all = map { QlogConsumer->new($node, $_) } split ' ', $ENV{QLOG_CONSUMERS} // 'python node django rails java go ruby php';
$_->run_under(QlogNetwork::on('workers')) foreach @all;

trouble 'an outage while a job runs and pushes' => sub {
	start_held_job();
	$_->push_to('ann', 2 .. 5) foreach @all;
	$node->stop('fast');
	sleep 12;    # This outlasts the retries of a job, and those of most drivers.
	start_server();
	$_->let_go foreach @all;
	all_end_with(1 .. 5);
};

trouble 'a host that falls silent for idle workers' => sub {
	$_->push_to('ann', 1) foreach @all;
	start_workers();
	all_end_with(1);
	strand_connections();
	$_->push_to('ann', 2, 3) foreach @all;
	all_end_with(1 .. 3);

	QlogNetwork::cut('workers', 'server');
	$_->signal('TERM') foreach @all;
	all_come_to('SIGTERM ends the worker while the host is silent', sub { !$_->is_alive });
};

trouble 'a host that falls silent in a job' => sub {
	local $settings_of{java} = [ JOB_TIMEOUT => 45 ];    # JDBC has no short keepalives, so only this ends the job's statement.

	start_held_job();
	strand_connections();
	$_->let_go foreach @all;
	all_end_with(1);

	$_->hold(2) foreach @all;
	$_->push_to('ann', 2) foreach @all;
	all_are_held();
	QlogNetwork::cut('workers', 'server');
	$_->signal('TERM') foreach @all;
	all_come_to('SIGTERM ends the worker while the host is silent', sub { !$_->is_alive });
};

# A job has the only connection, so it would wait for ever if its push or its ack needed another.
trouble 'a full pooler' => sub {
	my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir_short(), $node->port + 1);

	append_to_file("$dir/users", qq{"app" ""\n});
	append_to_file("$dir/pgbouncer.ini", join "\n",
		'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
		'[pgbouncer]', 'listen_addr = *', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = trust', "auth_file = $dir/users",
		'ignore_startup_parameters = extra_float_digits', 'pool_mode = transaction', 'default_pool_size = 1', 'query_wait_timeout = 0', '');
	$bouncer = IPC::Run::start([ QlogNetwork::on('server'), 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '>&', "$dir/output");
	$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer to come up');

	$_->set(retry_limit => 0) foreach @all;
	start_held_job(PGPORT => $port);
	$_->push_to('', 2 .. 10) foreach @all;
	sleep 25;    # This outlasts the time after which the workers take a host for silent.
	$_->let_go foreach @all;
	all_end_with(1 .. 10);
	is($_->runs, 10, $_->name . ': each job has run once') foreach @all;
	$bouncer->kill_kill(grace => 1);
	undef $bouncer;
};

# Each job of the other tenants takes a while, and they get new ones all the time. So no worker is ever idle.
trouble 'two kills, beside the backlogs of other tenants' => sub {
	my $feed = sub {
		my ($worker) = @_;

		return if $worker->value("select ready from qlog_stat_queues where queue = '@{[ $worker->queue ]}'") > 200;
		$worker->push_to("tenant $_", (100 + $_) x 20) foreach 1 .. 10;
	};

	$_->value(q{alter table payment add constraint slow check (pg_sleep(id % 100 * 0.03)::text = '')}) foreach @all;
	$_->hold(1) foreach @all;
	$_->push_to('ann', 1 .. 3) foreach @all;
	foreach my $kill (1, 2)
	{
		start_workers();
		all_are_held();
		$_->signal('KILL') foreach @all;
		$_->await_exit foreach @all;
		$node->sql("select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where usename = 'app'");
		$_->expire_leases foreach $kill == 1 ? @all : ();
	}

	my %lost = map { $_->name => $_->value("select coalesce(array_agg(lease_id), '{}') from qlog_leases") } @all;
	$_->let_go foreach @all;
	$feed->($_) foreach @all;
	start_workers();
	all_come_to('the worker is busy', sub { $_->rows =~ /\b110\b/ });
	$_->value("select count(queue_renew(id, '1 ms')) from unnest('$lost{ $_->name }'::bigint[]) id") foreach @all;
	all_come_to('the jobs of the first tenant are done', sub { $feed->($_); $_->rows =~ /^1 2 3 101/ });
	is($_->dead, '', $_->name . ': no job is dead') foreach @all;
	$_->clear foreach @all;
	$_->value('alter table payment drop constraint slow') foreach @all;
};

# No signal reaches PHP in a statement, so its job is let go. 907_example_workers interrupts it in its own code.
trouble 'a stop that interrupts a job' => sub {
	$_->set(retry_limit => 0) foreach @all;
	start_held_job();
	$_->signal('TERM') foreach @all;
	$_->let_go foreach grep { $_->name eq 'php' } @all;
	all_come_to('SIGTERM ends the worker', sub { !$_->is_alive });
	$_->let_go foreach @all;
	start_workers();
	all_end_with(1);
};

$_->clear foreach @all;
$node->stop;

done_testing();
