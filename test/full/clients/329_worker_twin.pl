# Two workers of each kind work off random jobs, each of which was pushed together with its row in a twin table. Meanwhile workers and the
# server are killed, jobs kill their process or send a COMMIT, the server fills up, PgBouncer falls silent, and a standby is promoted.
# No job is lost, table changes happen once, and keys stay in order.
#
# QLOG_SEED sets the jobs and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs: python3-psycopg pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle uniq);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWaiting;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my @kinds = qw(node threads asyncio);
my @queues = ('shared', map { ($_, "${_}_batch") } @kinds);
my (@workers, $pooler, %starts);

# 890_orm_twin.pl sets this. The workers of each kind then take turns with these ORMs.
our %orms;

END { local $?; $_->kill_kill(grace => 1) foreach grep { defined } @workers, $pooler; }

my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['max_connections = 100']);
$primary->reset_settings->restart;
$primary->sql(q{
	create table job (id serial, queue text, key text, kind text, pause int);
	create table done (id int, turn serial);
} . join '', map { qq{select queue_create('$_', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');} } @queues);
$primary->sql(qq{select queue_create('${_}_fragile', '{"lease": "2 s", "retry_limit": 3, "retry_delay": "0"}')}) foreach @kinds;    # Only these queues have a limit of retries.
$primary->sql("create role worker$_ login in role current_user") foreach 3 .. 5;
QlogWaiting::add($primary, 'shared');
my $standby = $primary->synchronous_standby('standby');

my $node = $primary;
my $dir = PostgreSQL::Test::Utils::tempdir_short();
my $pooler_port = PostgreSQL::Test::Cluster::get_free_port();
my ($host, $port, $user) = ($primary->host, $primary->port, $primary->sql('select current_user'));

append_to_file("$dir/users", qq{"$user" ""\n});
append_to_file("$dir/pgbouncer.ini", qq{
[databases]
* = host=$host port=$port
[pgbouncer]
listen_addr =
listen_port = $pooler_port
unix_socket_dir = $dir
auth_type = trust
auth_file = $dir/users
pool_mode = transaction
default_pool_size = 20
server_round_robin = 1
server_login_retry = 1
server_reset_query = DISCARD ALL
server_reset_query_always = 1
});
$pooler = IPC::Run::start([ 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '&>', $primary->logfile =~ s/\.log$/_pooler.log/r);
$primary->wait_until(sub { -S "$dir/.s.PGSQL.$pooler_port" }, 'PgBouncer to come up');

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/twin/* .");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH)} = ($user, 'postgres', "$inputs/doc/clients/python");

# Workers 0 to 2 begin at PgBouncer, and the others at the standby, which they must pass over.
sub start_worker
{
	my ($number) = @_;
	my $kind = $kinds[ $number % 3 ];
	my @servers = ($number < 3 ? "$dir:$pooler_port" : (), "$host:" . $standby->port, "$host:$port");
	my @program = $kind eq 'node' ? ('node', "$home/worker.mjs") : ('python3', "$home/worker.py");
	local $ENV{PGUSER} = $number < 3 ? $user : "worker$number";
	local $ENV{QLOG_ORM} = %orms ? $orms{$kind}[ $starts{$kind}++ % @{ $orms{$kind} } ] : '';

	# asyncpg prepares statements, which this pooler forgets.
	$ENV{QLOG_ORM} = '' if $ENV{QLOG_ORM} eq 'asyncpg' && $number < 3;

	$workers[$number] = IPC::Run::start([ @program, $kind, "$home/journal", @servers ],
		'<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_worker$number.log/r, '2>&1');
	return;
}

sub kill_worker
{
	my ($number) = @_;

	$workers[$number]->signal('KILL');
	$workers[$number]->finish;
	return;
}

sub push_rows
{
	my $rows = join ',', @_;

	$node->sql("with new as (insert into job (queue, key, kind, pause) values $rows returning *)
				select count(queue_push(queue, to_json(new)::text, partition => key)) from (select * from new order by id offset 0) new");
	return;
}

# A job is `plain` if it needs no database. The others insert a row, after which some fail once, commit once, snooze or are rejected.
sub push_jobs
{
	my @lots = (qw(plain row) x 8, qw(fail commit snooze reject));

	return push_rows(map { sprintf "('%s', %s, '%s', %d)", $queues[ rand @queues ], rand() < 0.5 ? "'k" . int(rand 4) . "'" : 'null', $lots[ rand @lots ], rand 12 } 1 .. 250);
}

sub wait_for_depth
{
	my ($depth) = @_;

	return $node->poll_sql("select sum(depth) <= $depth + $QlogWaiting::count from qlog_stat_queues");
}

my %troubles = (
	'a kill of workers' => sub {
		my @victims = map { $_ + 3 * int rand 2 } 0 .. 2;

		kill_worker($_) foreach @victims;
		start_worker($_) foreach @victims;
	},
	'a kill of the server' => sub { $node->kill9_everything; $node->start },
	'cut connections' => sub {
		$node->sql("select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()");
	},

	# The neighbours are still running when the process dies.
	'jobs that kill their process' => sub {
		push_rows(map { (("('${_}_fragile', null, 'row', 300)") x 2, "('${_}_fragile', null, 'kill', 100)") } @kinds);
		$node->wait_until(sub {
			my $depth = $node->sql('select sum(depth) from qlog_stat_queues');

			foreach my $number (grep { $workers[$_]->reap_nb; !$workers[$_]->pumpable } 0 .. 5)
			{
				$workers[$number]->finish;
				start_worker($number);
			}
			return $depth == $QlogWaiting::count;
		}, 'the deaths of these jobs');
	},

	# Each worker that is left loses its connections, and gets only two new ones.
	'a full server' => sub {
		kill_worker($_) foreach 0 .. 2;
		$node->sql("alter role worker$_ connection limit 2") foreach 3 .. 5;
		$node->sql("select pg_terminate_backend(pid) from pg_stat_activity where usename ~ '^worker[3-5]'");
		wait_for_depth(0);
		$node->sql("alter role worker$_ connection limit -1") foreach 3 .. 5;
		start_worker($_) foreach 0 .. 2;
	},

	# Only the workers behind PgBouncer are left, so each must notice the silence and move on. Their old transactions wake up afterwards.
	'silent connections' => sub {
		$pooler->signal('STOP');
		kill_worker($_) foreach 3 .. 5;
		push_jobs();
		wait_for_depth(0);
		$pooler->signal('CONT');
		kill_worker($_) foreach 0 .. 2;
		start_worker($_) foreach 0 .. 5;
	},
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

# An ORM's own pool decides how it copes with these.
delete @troubles{ 'a full server', 'silent connections' } if %orms;

sub twin_ok
{
	my ($event) = @_;
	my %first_end;
	my @journal = split ' ', slurp_file("$home/journal");

	$first_end{ $journal[$_] } //= $_ foreach 0 .. $#journal;
	is( $node->sql(q{select id, queue, kind, count(turn) from job left join done using (id) group by 1, 2, 3
					 having count(turn) <> (kind not in ('plain', 'reject', 'kill'))::int}),
		'', "over $event, each table change happens once");
	is( $node->sql("select string_agg(payload->>'id', ' ' order by (payload->>'id')::int) from qlog_dead_letters"),
		$node->sql("select string_agg(id::text, ' ' order by id) from job where kind in ('reject', 'kill')"),
		'only rejected and killing jobs are dead letters');
	is($node->sql($QlogWaiting::differences), 0, 'the waiting messages still wait');
	is(join(' ', grep { !defined $first_end{$_} } split ' ', $node->sql("select id from job where kind not in ('reject', 'kill')")), '', 'all others have run to their end');
	is( $node->sql(q{select * from (select id, queue, key, lag(id) over (partition by queue, key order by turn) as earlier
									from job join done using (id) where key is not null) turns where earlier > id}),
		'', 'the rows of each key are in order');

	my @disordered = grep {
		my @ends = map { $first_end{$_} // -1 } split ' ';
		"@ends" ne join ' ', uniq sort { $a <=> $b } @ends
	} split /\n/, $node->sql("select string_agg(id::text, ' ' order by id) from job where key is not null and kind <> 'reject' group by queue, key");
	is("@disordered", '', 'and so are the ends of its handlers');
	return;
}

note "seed $seed";
srand $seed;
start_worker($_) foreach 0 .. 5;
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion', 'a kill of workers')
{
	push_jobs();
	wait_for_depth(150 + int rand 80);
	$troubles{$event}->();
	wait_for_depth(0);
	twin_ok($event);
}

# A worker that has only just started may not handle the signal yet, and is then ended by it.
$_->signal('TERM') foreach @workers;
$_->finish foreach splice @workers;
is($node->sql('select count(*) from qlog_leases'), 0, 'no lease is left');
$standby->stop;

done_testing();
