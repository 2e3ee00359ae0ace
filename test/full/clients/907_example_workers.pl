# The example workers for Java, Go, Ruby and PHP go through the same troubles, side by side on one server (QlogExample).
# After each trouble, every good job must have left exactly one row, only the bad jobs may be dead, and no worker may have spun.
# retry_limit is 0 unless a trouble raises it, so a good job that loses an attempt dies. QLOG_CASES selects troubles by name.
# Needs: pgbouncer default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java golang-go golang-github-lib-pq-dev
# Needs: ruby ruby-activerecord ruby-pg php-cli php-pgsql
# Needs a disk

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogExample;
use QlogFailures;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0,
	conf => [ "listen_addresses = '127.0.0.1'", 'fsync = off', 'log_statement = all', q{log_line_prefix = '%m [%p] %q%u@%d '} ]);
$node->sql('create role app login');

my @all = map { QlogExample->new($node, $_) } qw(java go ruby php);
my ($java, $go, $ruby, $php) = @all;
my @renewing = @all[ 0 .. 2 ];
my $bouncer;

END { local $?; $bouncer->kill_kill(grace => 1) if $bouncer; }

# trouble(NAME, CODE). A worker may spend statements on a start, on a run of a job, and on each second of waiting.
# A slow machine only widens these bounds, and a worker that spins exceeds them many times over.
sub trouble
{
	my ($name, $code) = @_;

	return if $name !~ ($ENV{QLOG_CASES} // '.');
	return subtest $name => sub {
		$_->clear foreach @all;
		my $began = time;
		$code->();
		foreach my $worker (grep { $_->starts } @all)
		{
			my $seconds = time - $began + 1;
			my $allowed = 30 * $worker->starts + 25 * $worker->runs + 8 * $seconds;

			cmp_ok($worker->statements, '<=', $allowed, $worker->name . ': its statements are bounded');
			cmp_ok($worker->retries, '<=', $seconds + $worker->starts, $worker->name . ': it pauses after an error');
		}
	};
}

# ends_with(WORKER, ROWS, DEAD): once no job is left, these ids have a row, and those are dead letters.
sub ends_with
{
	my ($worker, $rows, $dead) = @_;

	$node->wait_until(sub { $worker->is_drained }, $worker->name . ' to finish its jobs');
	$worker->await('count(*) >= ' . @$dead . ' from qlog_dead_letters');
	is($worker->rows, "@$rows", $worker->name . ': each good job has one row');
	return is($worker->dead, "@$dead", $worker->name . ': the dead letters');
}

sub await_run
{
	my ($worker, $id) = @_;

	return $node->wait_until(sub { $worker->runs($id) }, $worker->name . " to run job $id");
}

sub await_renewals
{
	my @workers = @_;
	my %before = map { $_->name => $_->renewals } @workers;

	return $node->wait_until(sub { !grep { $_->renewals < $before{ $_->name } + 2 } @workers }, 'two renewals');
}

# No statement of the worker still runs a job, and no transaction still has a job's row.
sub await_rollback
{
	my ($worker) = @_;

	return $worker->await(QlogExample::sessions("(backend_xid is not null or wait_event = 'PgSleep')") . ' = 0');
}

# The JVM has the status of the signal.
sub stops_ok
{
	my ($worker) = @_;

	return is($worker->await_exit, $worker == $java ? 143 << 8 : 0, $worker->name . ': SIGTERM ends it');
}

trouble 'jobs that fail' => sub {
	foreach my $worker (@all)
	{
		$worker->set(retry_limit => 1);
		$worker->push_jobs(1, -2, '3:reject', '4:commit', 5);
		$worker->start;
	}
	foreach my $worker (@all)
	{
		my $name = $worker->name;

		ends_with($worker, [ 1, 5 ], [ -2, 3, 4 ]);
		like($worker->reason(-2), qr/amount_positive/, "$name: a dead letter has the reason");
		is($worker->runs(-2), 2, "$name: an error is retried");
		like($worker->reason(3), qr/never/, "$name: a reason may have any bytes");
		is($worker->runs(3), 1, "$name: QL005 is not retried");
	}
};

trouble 'mistakes of a handler' => sub {
	foreach my $worker (@all)
	{
		$worker->push_jobs('1:undo', '2:code', '3:expire', '4:chain', 5);
		$worker->start;
	}
	foreach my $worker (@all)
	{
		ends_with($worker, [5], [ 1 .. 4 ]);
		is(join(' ', map { $worker->runs($_) } 1 .. 4), '1 1 1 1', $worker->name . ': each costs an attempt');
	}
};

trouble 'a handler that changes the search path' => sub {
	foreach my $worker (@all)
	{
		$worker->push_jobs('1:tenant', 2);
		$worker->start;
	}
	ends_with($_, [ 1, 2 ], []) foreach @all;
};

trouble 'nested transactions of a handler' => sub {
	foreach my $worker ($ruby, $php)
	{
		$worker->push_jobs('1:nested', 2);
		$worker->start;
	}
	ends_with($ruby, [ 1, 2 ], []);
	ends_with($php, [2], [1]);
};

trouble 'blocks that the application rolls back, and a SET in after_commit that must not reach the next job' => sub {
	$ruby->push_jobs('1:partly', 2);
	$ruby->start;
	ends_with($ruby, [ 1, 2, 103 ], []);
	is(join(', ', $ruby->output =~ /committed (.*)/g), '103 at depth 0', 'after_commit waits for the commit of the job');
};

# The worker for PHP sets this limit itself, and JDBC reports the server's reason.
trouble 'a job that outlasts idle_in_transaction_session_timeout' => sub {
	$node->sql("alter role app set idle_in_transaction_session_timeout = '1200 ms'");
	foreach my $worker ($go, $ruby)
	{
		$worker->push_jobs('1:idle');
		$worker->start;
	}
	foreach my $worker ($go, $ruby)
	{
		ends_with($worker, [], [1]);
		cmp_ok($worker->runs(1), '<=', 1, $worker->name . ': it costs an attempt');
		like($worker->reason(1), qr/idle.in.transaction/, $worker->name . ': the reason names the limit');
	}
	$node->sql('alter role app reset all');
};

trouble 'kill -9' => sub {
	foreach my $worker (@all)
	{
		$worker->set(retry_limit => 2);
		$worker->hold(10);
		$worker->push_jobs(1 .. 200);
		$worker->start;
	}

	# The first kill comes in the middle of a job, and the second wherever a busy worker happens to be.
	foreach my $worker (@all)
	{
		$worker->await_held;
		$worker->signal('KILL');
		$worker->await_exit;
		$worker->let_go;
		$worker->expire_leases;
		$worker->start;
		$worker->await('count(*) > 20 from payment');
		$worker->signal('KILL');
		$worker->await_exit;
		$worker->expire_leases;
		$worker->start;
	}
	ends_with($_, [ 1 .. 200 ], []) foreach @all;
};

trouble 'a restart of the server, and a crash' => sub {
	foreach my $worker (@all)
	{
		$worker->hold(5);
		$worker->push_jobs(1 .. 10);
		$worker->start;
	}
	foreach my $mode (qw(fast immediate))
	{
		$_->await_held foreach @all;
		my %before = map { $_->name => $_->retries } @all;
		$node->stop($mode);
		$node->wait_until(sub { !grep { $_->retries == $before{ $_->name } } @all }, 'all to miss the server');
		$node->start;
		$_->reconnect foreach @all;
	}
	$_->await_held foreach @all;
	$_->let_go foreach @all;
	foreach my $worker (@all)
	{
		ends_with($worker, [ 1 .. 10 ], []);
		cmp_ok($worker->runs(5), '>=', 3, $worker->name . ': the interrupted job has run again each time');
	}
};

trouble 'a job that kills its worker' => sub {
	foreach my $worker (@all)
	{
		$worker->set(retry_limit => 1);
		$worker->push_jobs(1, '2:crash', 3, 4);
		$worker->start;
	}

	# This is the supervisor.
	$node->wait_until(
		sub {
			foreach my $worker (grep { !$_->is_alive } @all)
			{
				$worker->expire_leases;
				$worker->start;
			}
			return !grep { !$_->is_drained } @all;
		},
		'the deaths of the jobs');
	ends_with($_, [ 1, 3, 4 ], [2]) foreach @all;
	is($_->runs(2), 2, $_->name . ': each kill costs an attempt') foreach @renewing;
	cmp_ok($php->runs(2), '<=', 10, 'php: the free kills come to an end');
};

trouble 'hung jobs' => sub {
	foreach my $worker (@all)
	{
		$worker->hold(2);
		$worker->push_jobs('1:hang', 2);
		$worker->start(JOB_TIMEOUT => 2);
	}
	foreach my $worker (@all)
	{
		my $name = $worker->name;

		ends_with($worker, [], [ 1, 2 ]);
		like($worker->reason(1), qr/timed out|statement timeout/, "$name: a job that hangs in its code times out");
		like($worker->reason(2), qr/timed out|statement timeout/, "$name: so does one that hangs in a statement");
		ok(await_rollback($worker), "$name: their transactions have ended");

		# On a busy machine, a good job too may take two seconds.
		$worker->set(retry_limit => 10);
		$worker->push_jobs(3, 4);
		ends_with($worker, [ 3, 4 ], [ 1, 2 ]);
	}
};

trouble 'SIGTERM in a job that ends in time' => sub {
	foreach my $worker (@all)
	{
		$worker->hold(1);
		$worker->push_jobs(1);
		$worker->start(STOP_TIMEOUT => 3600);
	}
	$_->await_held foreach @all;
	my %end = map { $_->name => $_->value('select leased_until from qlog_leases') } @renewing;
	$_->signal('TERM') foreach @all;
	await_renewals(@renewing);
	ok($_->await("leased_until > '$end{ $_->name }' from qlog_leases"), $_->name . ': the lease is renewed') foreach @renewing;
	foreach my $worker (@all)
	{
		$worker->let_go;
		stops_ok($worker);
		ends_with($worker, [1], []);
	}
};

trouble 'SIGTERM in a long job' => sub {
	foreach my $worker (@all)
	{
		$worker->push_jobs('1:hang');
		use_up_conflicts($worker, 'payments');
		$worker->start(STOP_TIMEOUT => 1);
	}
	await_run($_, 1) foreach @all;
	$_->signal('TERM') foreach @all;
	foreach my $worker (@all)
	{
		my $name = $worker->name;

		stops_ok($worker);
		like($worker->output, qr/is given back: the worker was stopped/, "$name: the worker says why the job is back");
		is($worker->value("select attempt from queue_pop('payments', auto_ack => true)"), 1, "$name: it has lost no attempt");
		ends_with($worker, [], []);
	}
};

# Any error or conflict would make a dead letter of this job. Its pushes are refused for one cause after another.
trouble 'pushes that qlog refuses' => sub {
	my $all_run = sub { my ($sql) = @_; $_->value($sql) foreach @all };
	my $all_wait_for = sub {
		my ($cause) = @_;

		foreach my $worker (@all)
		{
			my $state = "select state from qlog_messages where queue = 'payments' and (state = 'dead' or last_error ~ '$cause')";

			$node->wait_until(sub { skip_waits($worker); $worker->value($state) }, $worker->name . " to meet: $cause");
			isnt($worker->value(q{select state from qlog_messages}), 'dead', $worker->name . ": no attempt is lost to: $cause");
		}
	};

	foreach my $worker (@all)
	{
		$worker->push_jobs('1:wrap');
		use_up_conflicts($worker, 'payments');
		$worker->value(q{set local role app; select queue_create('onward', '{"max_bytes": 0}')});
		$worker->start;
	}
	$all_wait_for->('is full');
	$all_run->(q{select queue_pause('onward', 'push'), queue_reset('onward', 'max_bytes')});
	$all_wait_for->('is paused');
	set_disk_mark($node, $php, 1);
	$all_run->(q{select queue_resume('onward')});
	$all_wait_for->('could not push to a queue');
	set_disk_mark($node, $php, 100);
	ends_with($_, [1], []) foreach @all;
};

trouble 'a deleted job' => sub {
	my $delete = "select count(*) from queue_delete('payments', array(select message_id from qlog_messages where payload->>'id' = '1'))";

	$_->push_jobs('1:hang', 2) foreach @renewing;
	$php->hold(1);
	$php->push_jobs(1, 2);
	$_->start foreach @all;
	foreach my $worker (@renewing)
	{
		await_run($worker, 1);
		is($worker->value($delete), 1, $worker->name . ': the running job is deleted');
		ends_with($worker, [2], []);
		ok(await_rollback($worker), $worker->name . ': its transaction has ended');
	}

	# PHP cannot notice the delete while the job runs, but its ack fails.
	$php->await_held;
	is($php->value($delete), 1, 'php: the running job is deleted');
	$php->let_go;
	await_run($php, 2);
	ends_with($php, [2], []);
};

trouble 'a lasting conflict' => sub {
	my $began = time;

	foreach my $worker (@all)
	{
		$worker->value('insert into conflicting values (1, null), (2, 3)');
		$worker->push_jobs(1 .. 5);
		$worker->start;
	}
	foreach my $worker (@all)
	{
		my $name = $worker->name;

		ends_with($worker, [ 2 .. 5 ], [1]);
		is($worker->runs(2), 4, "$name: a conflict that passes costs no attempt");
		like($worker->reason(1), qr/planned conflict/, "$name: one that lasts ends its job");

		# The runs after the 16 free ones are two seconds apart.
		cmp_ok($worker->runs(1), '<=', 17 + (time - $began) / 2, "$name: after few runs");
	}
};

trouble 'PgBouncer in transaction mode' => sub {
	my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir_short(), PostgreSQL::Test::Cluster::get_free_port());

	# Nothing of a session survives its transaction.
	append_to_file("$dir/users", qq{"app" ""\n});
	append_to_file("$dir/pgbouncer.ini", join "\n",
		'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
		'[pgbouncer]', 'listen_addr = 127.0.0.1', "listen_port = $port", "unix_socket_dir = $dir",
		'auth_type = trust', "auth_file = $dir/users", 'ignore_startup_parameters = extra_float_digits',
		'pool_mode = transaction', 'server_round_robin = 1', 'server_reset_query_always = 1', '');
	$bouncer = IPC::Run::start([ 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '>&', "$dir/output");
	$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer to come up');

	foreach my $worker (@all)
	{
		$worker->hold(10);
		$worker->push_jobs(1 .. 20, -21, 22 .. 40);
		$worker->start(PGPORT => $port);
	}
	$_->await_held foreach @all;
	await_renewals(@renewing);
	foreach my $worker (@all)
	{
		$worker->let_go;
		ends_with($worker, [ 1 .. 20, 22 .. 40 ], [-21]);
		$worker->await("waiting = 1 from qlog_stat_queues where queue = 'payments'");
		$worker->push_jobs(41);
		ends_with($worker, [ 1 .. 20, 22 .. 41 ], [-21]);
		is($worker->runs, 41, $worker->name . ': each job has run once');
		is($worker->retries, 0, $worker->name . ': none of its own statements has failed');
	}
	$_->signal('KILL') foreach @all;
	$bouncer->kill_kill(grace => 1);
	undef $bouncer;
};

# database/sql, Active Record and PDO's driver have no such mode. With autosave, JDBC puts each statement into a savepoint.
trouble 'a pool with autocommit off' => sub {
	my $properties = PostgreSQL::Test::Utils::tempdir() . '/hikari.properties';

	append_to_file($properties, "autoCommit=false\n");
	foreach my $options ('', '&autosave=always&cleanupSavepoints=true')
	{
		$java->clear;
		$java->start(JAVA_TOOL_OPTIONS => "-Dhikaricp.configurationFile=$properties", JDBC_OPTIONS => $options);
		$java->await("waiting = 1 from qlog_stat_queues where queue = 'payments'");
		$java->push_jobs(1 .. 10, -11, '12:reject', '13:commit');
		ends_with($java, [ 1 .. 10 ], [ -11, 12, 13 ]);
		is($java->runs, 13, "java$options: each job has run once");
		is($java->retries, 0, "java$options: none of its own statements has failed");
	}
};

trouble 'no place for waiters' => sub {
	$node->sql('alter system set qlog.max_waiters = 0');
	$node->reload;
	$_->start foreach @all;
	$node->wait_until(sub { !grep { $_->retries < 2 } @all }, 'refused waits');
	$_->push_jobs(1) foreach @all;
	ends_with($_, [1], []) foreach @all;
	$_->signal('TERM') foreach @all;
	stops_ok($_) foreach @all;
	$node->sql('alter system reset qlog.max_waiters');
	$node->reload;
};

trouble 'a missing queue' => sub {
	$_->start(QUEUE => 'paymnets') foreach @all;
	foreach my $worker (@all)
	{
		isnt($worker->await_exit, 0, $worker->name . ': it ends with an error');
		like($worker->output, qr/"paymnets" does not exist/, $worker->name . ': and says why');
	}
};

$_->clear foreach @all;
$node->stop;

done_testing();
