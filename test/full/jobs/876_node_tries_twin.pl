# Two runners in Node.js work off random jobs with failing steps, compensation and waitForAny, whose plans are also in a twin table.
# Meanwhile workers and the server are killed, a worker is frozen beyond its lease, dead jobs are redriven, and a standby is promoted.
# No job takes both branches, and each ends with the branches that have committed.
#
# QLOG_SEED sets the jobs and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs from npm: pg@8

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

# Two of three tries to ship fail, whatever has happened before. So a step that ran again after its stored failure would soon succeed.
my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['max_connections = 50']);
$primary->sql(qq{
	create extension qlog_jobs;
	select queue_create('orders', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');
	create sequence tries;
	create table job (id serial primary key, plan text[], message_id uuid);
	create view planned as select id, place - 1 as place, kind from job, unnest(plan) with ordinality p (kind, place);
	create table taken (id int, place int, branch text);
	create table sent (id int, place int, branch text, answer text, number serial);
	create table redriven (id int);
	create table ended (id int, seen text[]);
	create function add(plan text[], pause int) returns void begin atomic
		insert into job select id, plan, queue_push('orders', json_build_object('id', id, 'plan', plan, 'pause', pause))
		from nextval('job_id_seq') id;
	end;
	create function take(id int, place int, branch text) returns boolean begin atomic
		insert into taken values (id, place, branch);
		select branch = 'ship' and hashtext('$seed/' || nextval('tries')) % 3 <> 0;
	end;
	create function send_next() returns void begin atomic
		insert into sent select id, place, branch, job_send('orders', message_id, place || ' ' || branch)
		from (select id, place, branch from planned, unnest('{a, b}'::text[]) branch
			  where kind = 'any' and (id, place, branch) not in (select id, place, branch from sent)
			  order by md5(concat_ws('/', $seed, id, place, branch)) limit 1) e join job using (id);
	end;
	create function redrive(dead uuid[]) returns void begin atomic
		insert into redriven select id from job where message_id = any (dead);
		select queue_redrive('orders', message_ids => dead) where cardinality(dead) > 0;
	end});
my $standby = $primary->synchronous_standby('standby');

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec',
	"cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs/test/clients/jobs/tries_twin.mjs' .");
local @ENV{qw(PGUSER PGDATABASE)} = ($primary->sql('select current_user'), 'postgres');

sub start_worker
{
	my ($name) = @_;

	local $ENV{PGAPPNAME} = $name;
	$workers{$name} = IPC::Run::start([ 'node', "$home/tries_twin.mjs", $primary->host, $primary->port, $standby->port ],
		'<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_$name.log/r, '2>&1');
	return;
}

sub kill_workers
{
	$_->signal('KILL') foreach values %workers;
	$_->finish foreach delete @workers{ keys %workers };
	return;
}

# After a failure, a `caught` step is refunded. A `rethrown` one is refunded, and then the job dies. An `uncaught` one only makes it die.
sub random_job
{
	my @lots = qw(caught caught rethrown uncaught any any);

	return sprintf "select add('{%s}', %d);", join(',', map { $lots[ rand @lots ] } 0 .. rand 4), rand 20;
}

# Sends the events one by one, and redrives the dead jobs, until a query gives true.
sub serve_until
{
	my ($query) = @_;
	my $db = QlogWire->to($node);

	return $node->wait_until(
		sub {
			$db->value('select send_next()');
			$db->value('select redrive(array(select message_id from qlog_dead_letters))');
			return $db->value($query) eq 't';
		},
		$query);
}

# The worker stands still until its leases have expired, and the other one takes over its jobs.
sub freeze
{
	$workers{first}->signal('STOP');
	$node->poll_sql("select count(*) = 0 from qlog_leases where holder_application like 'first%'");
	$workers{first}->signal('CONT');
	return;
}

sub twin_ok
{
	my ($event) = @_;

	is($node->sql('select id, place from planned left join taken using (id, place) group by 1, 2 having count(branch) <> 1'),
		'', "over $event, each job has taken one branch at each place, once");
	is($node->sql('select id from ended group by 1 having count(*) > 1'), '', 'no job has ended twice');
	is($node->sql('select * from ended e where seen <> array(select branch from taken where id = e.id order by place)'),
		'', 'each job has seen the branches that have committed');
	is( $node->sql(q{select * from taken t where branch in ('a', 'b') and branch is distinct from (
			select branch from sent where (id, place) = (t.id, t.place) order by number limit 1)}),
		'', 'the event that was sent first has won');
	return is(
		$node->sql(q{select id, place from taken join job using (id) where branch in ('ship', 'refund') and not exists (
			select from job_history('orders', message_id) where name = place || ' ship'
				and case branch when 'ship' then state = 'done' and tries <= 2 else state = 'failed' and tries = 2 end)}),
		'', 'the kept steps show a failure after two tries for each refund, and a success for the others');
}

my %troubles = (
	'a kill of the workers' => sub { kill_workers(); start_worker($_) foreach qw(first second) },
	'a frozen worker' => \&freeze,
	'a kill of the server' => sub { $node->kill9_everything; $node->start },
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

note "seed $seed";
srand $seed;
start_worker($_) foreach qw(first second);
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion')
{
	my $before = $node->sql('select count(*) from taken');

	$node->sql(join ' ', 'begin;', (map { random_job() } 1 .. 25), 'commit');
	serve_until('select count(*) > ' . ($before + 5 + int rand 15) . ' from taken');
	$troubles{$event}->();
	serve_until('select count(*) = 0 from job where id not in (select id from ended)');
	twin_ok($event);
}
ok($node->poll_sql("select count(*) > 0 from pg_stat_activity where application_name like 'first%'"), 'the worker has the name by which freeze() knows it');
is($node->sql(q{select count(distinct branch) from taken where branch in ('ship', 'refund')}), 2, 'jobs have shipped, and jobs have refunded');
cmp_ok($node->sql('select count(*) from redriven'), '>', 0, 'some were redriven');
note 'branches: ' . $node->sql(q{select json_object_agg(branch, n) from (select branch, count(*) n from taken group by 1) b});
kill_workers();
$standby->stop;

done_testing();
