# A failure stays in its job, with each library, directly and behind PgBouncer. Jobs change an account, and a twin gets only the changes that must
# last. After each case, the row and the library's model must equal the twin, and only the application's advisory locks may be left.
#
# A job is a list of actions: sql, add (through the model), look (stores what the model has), fail (in so many attempts), step (whose failure
# is caught), library (commits each statement on the driver's connection) and prepared. QLOG_CASES selects libraries and routes.
# Needs: python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10

use strict;
use warnings;

use IPC::Run ();
use JSON::PP qw(encode_json);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# 951_newest_failure_twin.pl sets these.
our $python //= 'python3';
our $libraries //= [qw(threads asyncio django sqlalchemy async_sqlalchemy pg knex drizzle kysely)];

my $inputs = $ENV{TEST_INPUTS};
my ($worker, $pooler, $setting, $twin, $kept_locks);

END { local $?; $_->kill_kill(grace => 1) foreach grep { defined } $worker, $pooler; }

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50', 'max_prepared_transactions = 1' ]);
$node->sql(q{
	create extension qlog_jobs;
	create role app login superuser;
	create table account (id int primary key, balance int);
	insert into account values (1, 100);
	create table seen (balance int, attempt int, pid int default pg_backend_pid());
	create table parent (id int primary key);
	create table child (id int references parent initially deferred);
	create function take(key int) returns int language plpgsql as 'begin perform pg_advisory_lock(key); return key; end';
	select queue_create(name, '{"lease": "1 h", "retry_limit": 1, "retry_delay": "1 ms"}') from unnest(array['atomic', 'loose']) name});

# Unlike the pooler of other tests, this one keeps what is left in its sessions.
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my $port = $node->port;
append_to_file("$dir/users", qq{"app" ""\n});
append_to_file("$dir/pgbouncer.ini", join "\n", '[databases]', '* = host=' . $node->host . " port=$port",
	'[pgbouncer]', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = trust', "auth_file = $dir/users", 'pool_mode = transaction',
	'server_login_retry = 1', '');
$pooler = IPC::Run::start([ 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '&>', $node->logfile =~ s/\.log$/_pooler.log/r);
$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer to come up');

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/twin/scripted.* .");

my $locks = "select coalesce(string_agg(objid::text, ' ' order by objid), '') from pg_locks where locktype = 'advisory' and classid = 0 and objid < 10";
my $look = ['look'];
my $fail = [ fail => 2 ];
my $take = [ sql => 'SELECT take(2), take(2), pg_advisory_lock_shared(3)' ];
my $error = [ sql => 'SELECT 1 / 0' ];
my $orphan = [ sql => 'INSERT INTO child VALUES (1)' ];
my $load = 'UPDATE account SET balance = balance + 1000';

sub push_job
{
	my ($queue, @actions) = @_;

	return $node->sql("select queue_push('$queue', \$\$" . encode_json(\@actions) . '$$::text)');
}

# Waits for all jobs. An answer may overtake the release of a lock, so this waits for that too.
sub wait_for_jobs
{
	return $node->poll_sql("select sum(depth) = 0 and not string_to_array(($locks), ' ') && '{2,3}' from qlog_stat_queues");
}

# twin_ok(NAME, CHANGE, ENDING): the last jobs have changed the balance so, and one has looked at its model in attempt ENDING, or is 'dead'.
sub twin_ok
{
	my ($name, $change, $ending) = @_;

	$twin += $change;
	wait_for_jobs();
	my $found = $node->sql("
		with looks as (delete from seen returning *), deaths as (delete from qlog_messages where state = 'dead' returning 1)
		select balance, ($locks), (select count(*) from deaths), (select string_agg(balance || ' in ' || attempt, ',') from looks) from account");
	my $rest = $ending eq 'dead' ? '1\|' : "0\\|$twin in $ending";
	return like($found, qr/^$twin\|$kept_locks\|$rest$/, "$setting: $name");
}

sub models_ok
{
	push_job('atomic', [ step => 'charge', [ add => -30 ], $fail ], [ step => 'voucher', [ add => 5 ] ], $look);
	twin_ok('a failed step leaves no value', 5, 1);
	push_job('atomic', [ step => 'charge', [ add => -30 ], $orphan ], [ step => 'voucher', [ add => 5 ] ], $look);
	twin_ok('nor does a step whose COMMIT fails', 5, 1);
	push_job('atomic', [ add => 7 ], [ fail => 1 ], $look);
	return twin_ok('nor does a failed attempt', 7, 2);
}

sub locks_ok
{
	my ($library, $is_direct) = @_;

	# With asyncio, a failed job closes its job.db, because its tasks may still use that.
	if ($library ne 'asyncio')
	{
		push_job('atomic', [ sql => 'SELECT take(1)' ], $look);
		$kept_locks = '1';
		twin_ok('a job that succeeds keeps its lock', 0, 1);
	}
	push_job('atomic', $take, [ add => 1 ], $error);
	twin_ok('an SQL error leaves no lock', 0, 'dead');
	push_job('atomic', $take, [ add => 1 ], $orphan);
	twin_ok('nor does a COMMIT that fails', 0, 'dead');
	push_job('atomic', [ step => 'lock', $take, $error ], $look);
	twin_ok('nor does a failed step', 0, 1);

	# A pooler gives the session away at each COMMIT.
	if ($is_direct)
	{
		push_job('atomic', [ step => 'lock', $take, [ add => 1 ] ], $fail);
		twin_ok('nor does a failure after the step that took it', 1, 'dead');
		push_job('loose', $take, $error);
		twin_ok('nor does a job without a transaction', 0, 'dead');
	}
	return;
}

sub connections_ok
{
	my ($is_direct) = @_;

	push_job('atomic', $look);
	wait_for_jobs();
	$node->sql("select pg_terminate_backend(pid, 180000) from (select pid from seen union select pid from pg_locks where locktype = 'advisory' and objid = 1) used;
				delete from seen");
	$kept_locks = '';
	push_job('atomic', [ add => 1 ], $look);
	twin_ok('a dead connection costs no attempt', 1, 1);

	# This pooler forgets prepared statements.
	return unless $is_direct;
	$node->sql('drop table if exists migrated; create table migrated as select 1 as id');
	push_job('atomic', [ prepared => 'TABLE migrated' ]);
	wait_for_jobs();
	$node->sql('alter table migrated add note text');
	push_job('atomic', [ add => 1 ], [ prepared => 'TABLE migrated' ], $look);
	return twin_ok('a stale statement costs one at most', 1, '[12]');
}

sub neighbours_ok
{
	$node->sql('insert into parent values (1)');
	$node->sql("begin; delete from parent; prepare transaction 'blocker'");
	push_job('atomic', $orphan);
	$node->poll_sql("select count(*) > 0 from pg_locks where locktype = 'transactionid' and not granted");
	push_job('atomic', [ add => 1 ], $look);
	$node->poll_sql('select count(*) > 0 from seen');
	is($node->sql('delete from seen returning balance, attempt'), $twin + 1 . '|1', "$setting: a job passes its neighbour's blocked COMMIT");
	$node->sql("commit prepared 'blocker'");
	return twin_ok('whose error is only its own', 1, 'dead');
}

sub commits_ok
{
	my $first = [ step => 'first', [ add => 1 ] ];

	push_job('atomic', [ library => 'SELECT 1', $load ], $fail);
	twin_ok('a library commits nothing in a plain job', 0, 'dead');
	push_job('atomic', [ step => 'load', [ library => $load ] ], $fail);
	twin_ok('in a first step', 0, 'dead');
	push_job('loose', $first, [ step => 'load', [ library => 'SELECT 1', $load ] ], $fail);
	twin_ok('in a later step', 1, 'dead');
	push_job('atomic', $first, [ library => $load ], $fail);
	return twin_ok('or after the last', 1, 'dead');
}

sub settings_ok
{
	my ($is_direct) = @_;

	push_job('loose', [ sql => 'SET work_mem = 777' ], $look);
	twin_ok('a SET without a transaction works only on a direct connection', 0, $is_direct ? 1 : 'dead');
	return if $is_direct;
	return is($node->safe_psql('postgres', 'show work_mem', connstr => "host=$dir port=$port user=app dbname=postgres"), '4MB', "$setting: and reaches no other client");
}

sub start_worker
{
	my ($library, $host) = @_;
	my @program = $library =~ /^(?:pg|knex|drizzle|kysely)$/ ? ('node', "$home/scripted.mjs") : ($python, "$home/scripted.py");
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($host, $port, 'app', 'postgres', "$inputs/doc/clients/python");

	return IPC::Run::start([ @program, $library ], '<', '/dev/null', '>>', $node->logfile =~ s/\.log$/_$library.log/r, '2>&1');
}

foreach my $library (@$libraries)
{
	foreach my $is_direct (1, 0)
	{
		$setting = "$library, " . ($is_direct ? 'direct' : 'pooled');
		next if $ENV{QLOG_CASES} && $setting !~ $ENV{QLOG_CASES};

		# asyncpg needs prepared statements.
		next if $setting eq 'async_sqlalchemy, pooled' && !$ENV{QLOG_DRIVER};
		($twin, $kept_locks) = ($node->sql('select balance from account'), '');
		$worker = start_worker($library, $is_direct ? $node->host : $dir);
		models_ok();
		locks_ok($library, $is_direct);
		connections_ok($is_direct);
		neighbours_ok();
		commits_ok();
		settings_ok($is_direct);
		$worker->signal('KILL');
		$worker->finish;
		undef $worker;

		# A pop that is still waiting would take the next worker's job.
		$node->sql("select pg_terminate_backend(pid, 180000) from pg_stat_activity where usename = 'app'");
	}
}

done_testing();
