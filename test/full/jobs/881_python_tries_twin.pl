# Two Python runners work off random jobs with failing steps, compensation and wait_for_any, whose plans are also in a twin table. Meanwhile
# workers and the server are killed, a worker is frozen beyond its lease, dead jobs are redriven, and a standby is promoted. No job takes
# both branches, and each job's last run has seen the failures and events on which its steps have acted.
#
# QLOG_SEED sets the jobs and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs: python3-psycopg

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my %workers;

END { local $?; $_->kill_kill(grace => 1) foreach values %workers; }

# Each place of a plan writes one row into `done`, whichever branch it takes. A mark is a value that no other try or event has.
my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['max_connections = 50']);
$primary->sql(q{
	create extension qlog_jobs;
	select queue_create('orders', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');
	create sequence marks;
	create table job (id serial primary key, plan text[], message_id uuid);
	create view planned as select id, place - 1 as place, kind from job, unnest(plan) with ordinality p (kind, place);
	create table done (id int, place int, branch text, evidence text, mark int);
	create table sent (id int, place int, name text, mark int, answer text);
	create table ended (id int, seen text[]);
	create view unfinished as select * from job where id not in (select id from ended);
	create function add(plan text[], pause int) returns void language sql as $$
		insert into job select id, plan, queue_push('orders', json_build_object('id', id, 'plan', plan, 'pause', pause))
		from nextval('job_id_seq') id $$;
	create function work(bigint, bigint, text, text) returns int language sql as $$
		insert into done values ($1, $2, $3, $4, nextval('marks')) returning mark $$;
	create function send_next() returns void language sql as $$
		insert into sent select id, place, name, mark, job_send('orders', message_id, name, to_json(mark))
		from (select id, place, name, nextval('marks') mark from planned, unnest(array['a ' || place, 'b ' || place]) name
			  where kind = 'any' and (id + place) % 4 > 0 and (id, name) not in (select id, name from sent)
			  order by md5(id || name) limit 1) e join job using (id) $$});
my $standby = $primary->synchronous_standby('standby');

local @ENV{qw(PGUSER PGDATABASE PYTHONPATH)} = ($primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python");

sub start_workers
{
	foreach my $name (qw(first second))
	{
		local $ENV{PGAPPNAME} = $name;
		$workers{$name} = IPC::Run::start([ 'python3', "$inputs/test/clients/jobs/tries_twin.py", $primary->host, $primary->port, $standby->port ],
			'<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_$name.log/r, '2>&1');
	}
	return;
}

sub kill_workers
{
	$_->signal('KILL') foreach values %workers;
	$_->finish foreach delete @workers{ keys %workers };
	return;
}

sub random_job
{
	my @lots = qw(step flaky saga saga any fatal);

	return sprintf "select add('{%s}', %d);", join(',', map { $lots[ rand @lots ] } 0 .. rand 5), rand 20;
}

# Sends the events one by one and redrives the dead jobs, until a query gives true.
my $redriven = 0;

sub steer_until
{
	my ($query) = @_;
	my $db = QlogWire->to($node);

	return $node->wait_until(
		sub {
			$db->value('select send_next()') foreach 1 .. 3;
			$redriven += $db->value(q{select queue_redrive('orders')});
			return $db->value($query) eq 't';
		},
		$query);
}

# The worker stands still until its leases have expired, and the other one takes over its jobs.
sub freeze
{
	$workers{first}->signal('STOP');
	$node->poll_sql(q{select count(*) = 0 from qlog_leases where holder_application like 'first%'});
	$workers{first}->signal('CONT');
	return;
}

sub twin_ok
{
	my ($event) = @_;

	is($node->sql('select id, place, array_agg(branch) from planned left join done using (id, place) group by 1, 2 having count(mark) <> 1'),
		'', "over $event, each place of a plan has taken one branch, once");
	is($node->sql('select id from ended group by 1 having count(*) > 1'), '', 'no job has ended twice');
	is($node->sql(q{select * from ended e where seen <> array(select mark || ' ' || coalesce(evidence, '') from done where id = e.id order by place)}),
		'', 'the last run of each job has seen the results, failures and events of the earlier ones');
	is($node->sql(q{select * from done where branch = 'refund' and evidence !~ '^ValueError try \d+ 2$'}), '', 'each refund has followed two tries');
	return is(
		$node->sql(q{select * from done d where branch = 'event' and evidence is distinct from
			(select name || ' ' || mark from sent where (id, place) = (d.id, d.place) order by mark limit 1)}),
		'', 'the event that was sent first has won');
}

my %troubles = (
	'a kill of the workers' => sub { kill_workers(); start_workers() },
	'a frozen worker' => \&freeze,
	'a kill of the server' => sub { $node->kill9_everything; $node->start },
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

note "seed $seed";
srand $seed;
start_workers();
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion')
{
	my $before = $node->sql('select count(*) from done');

	# Each job writes at least one row.
	$node->sql(join ' ', 'begin;', (map { random_job() } 1 .. 30), 'commit');
	steer_until('select count(*) > ' . ($before + 10 + int rand 19) . ' from done');
	$troubles{$event}->();
	steer_until('select count(*) = 0 from unfinished');
	twin_ok($event);
}
is($node->sql(q{select count(distinct branch) from done where branch in ('ship', 'refund', 'event', 'timeout')}), 4, 'all branches were taken');
cmp_ok($redriven, '>', 0, 'some jobs have died, and were redriven');
ok($node->poll_sql('select count(*) = 0 from _qlog_jobs.steps'), 'no record is left');
kill_workers();
$standby->stop;

done_testing();
