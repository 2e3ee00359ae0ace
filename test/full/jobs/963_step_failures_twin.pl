# Steps fail in each way, with each library of both packages, directly and behind PgBouncer. The jobs' plans are also in a twin table.
# A failing step takes 30 from its job's account, and the next step adds 5 to the balance that its model has. So each model and each
# row must show only the 5s. No lock is left, each try counts once, lost connections do not add up, and each death is reported once.
#
# QLOG_SEED sets the order of the failures.
# Needs: python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogSize;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep);

my $seed = $ENV{QLOG_SEED} // 1;
my $inputs = $ENV{TEST_INPUTS};
my %processes;

END { local $?; $_->kill_kill(grace => 1) foreach values %processes; }

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 80' ]);
$node->sql(q{
	create extension qlog_jobs;
	create table account (id serial primary key, balance int);
	create table job (id int, queue text, plan text[], message_id uuid);
	create table refused (code text);
	create function refuse() returns trigger language plpgsql as $$ begin raise 'refused' using errcode = new.code; end $$;
	create constraint trigger refuse after insert on refused initially deferred for each row execute function refuse();
	create function add(queue text, plan text[]) returns void language sql as $$
		with opened as (insert into account values (default, 100) returning id)
		insert into job select id, queue, plan, queue_push(queue, json_build_object('id', id, 'plan', plan)) from opened $$;
	create view actual as select * from job join account using (id), job_status(queue, message_id);
	create view expected as
		select id, 100 + 5 * count(*) as balance, jsonb_agg(concat_ws(' ', kind,
			case kind when 'cut' then 'passed' when 'again' then 'approved' else 'failed 2' end, 100 + 5 * place) order by place) as result
		from job, unnest(plan) with ordinality p (kind, place) group by id});
my $db = QlogWire->to($node);

my $home = PostgreSQL::Test::Utils::tempdir_short();
system_or_bail('sh', '-ec',
	"cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/jobs/failures_twin.* .");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH)} = ($node->sql('select current_user'), 'postgres', "$inputs/doc/clients/python");

# The pooler resets no session, so it would keep a lock.
append_to_file("$home/users", qq{"$ENV{PGUSER}" ""\n});
append_to_file("$home/pgbouncer.ini", join "\n",
	'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
	'[pgbouncer]', 'listen_port = 6432', "unix_socket_dir = $home", 'auth_type = trust', "auth_file = $home/users",
	'pool_mode = transaction', 'server_round_robin = 1', '');
$processes{pooler} = IPC::Run::start([ $ENV{QLOG_PGBOUNCER} // 'pgbouncer', "$home/pgbouncer.ini" ], '<', \undef, '>&', "$home/pooler.log");
$node->wait_until(sub { -S "$home/.s.PGSQL.6432" }, 'PgBouncer to come up');

#   error    the step writes its model out, commits as the library does, and raises an error
#   lock     it takes an advisory lock, and meets an SQL error
#   commit   it writes and commits on the driver's connection, and raises an error
#   cut      it loses its connection once; a queue allows two such losses in a row
#   again    the job waits until a timeout, and then again for the same event
#   others   a deferred trigger refuses the step's COMMIT with this SQLSTATE
my @plans = ([qw(error lock cut cut cut again)], [qw(commit commit)]);
my @codes = qw(P0001 22000 AP001 54000 08006 57P01 25006 42501);

sub add_jobs
{
	my ($queue) = @_;
	my @refusals = (shuffle @codes)[ 0 .. sized(1, $#codes) ];

	# The first job dies before any runner has started, because its leases expire.
	$db->value(qq{select queue_create('$queue', '{"lease": "1 h", "retry_limit": 2, "retry_delay": "0"}'), queue_push('$queue', '7')});
	$db->value("select count(*) from queue_pop('$queue', lease => '1 ms', wait => '60 s')") foreach 1 .. 3;
	$db->value("select add('$queue', '{" . join(',', shuffle @$_) . "}')") foreach @plans, \@refusals;
	return;
}

sub route_ok
{
	my ($route, $host, $port) = @_;
	my $log = $node->logfile =~ s/\.log$/_$route.log/r;
	my $deaths = sub { return [ sort { $a cmp $b } slurp_file($log) =~ /on_death: (\w+ \d+ \d+)/g ] };

	# asyncpg prepares statements, which this pooler does not follow.
	my @queues = sort map {"${route}_$_"} qw(pg knex drizzle kysely psycopg django sqlalchemy asyncio), $route eq 'direct' ? 'asyncpg' : ();

	add_jobs($_) foreach @queues;
	foreach my $command ([ 'node', "$home/failures_twin.cjs" ], [ 'python3', "$home/failures_twin.py" ])
	{
		local @ENV{qw(PGHOST PGPORT)} = ($host, $port);
		$processes{ $command->[0] } = IPC::Run::start([ @$command, $route ], '<', '/dev/null', '>>', $log, '2>&1');
	}
	$node->wait_until(
		sub {
			sleep 0.2;
			$db->value(q{select count(job_send(queue_name, message_id, 'decision', '"approved"')) from job_long_jobs(kind => 'any')});
			return $db->value('select sum(depth + delayed) from qlog_stat_queues') == 0 && @{ $deaths->() } >= @queues;
		},
		'the jobs to end');
	foreach my $queue (@queues)
	{
		is( $node->sql("select state, error, balance, result::jsonb from actual where queue = '$queue' order by id"),
			$node->sql("select 'done', null, balance, result from expected join job using (id) where queue = '$queue' order by id"),
			"$queue: the rows, the models and the tries are those of the plans");
	}
	is_deeply($deaths->(), [ map {"$_ 7 3"} @queues ], "$route: on_death has got each expired job once");

	# A session that is being closed has its locks for a moment longer.
	my $locks = q{select queue from pg_locks join job on id = objid::int where locktype = 'advisory' and classid = 4711};
	ok($node->poll_sql("select not exists ($locks)"), "$route: no lock is left, although the runners have their connections");
	foreach my $worker (delete @processes{qw(node python3)})
	{
		$worker->signal('KILL');
		$worker->finish;
	}
	return;
}

note "seed $seed";
srand $seed;
route_ok('direct', $node->host, $node->port);
route_ok('pooled', $home, 6432);

done_testing();
