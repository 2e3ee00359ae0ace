# Runners of both packages work off random jobs with steps, sleeps and events, whose plans are also in a twin table. Meanwhile workers and
# the server are killed, a worker is frozen beyond its lease, jobs are cancelled, and a standby is promoted. Each step's row exists once,
# each job ends with the values that have committed, no step commits after a cancel, and no record is left.
# Steps also fail for good, and jobs compensate, die and are redriven. No job takes two branches, after a failure or a wait for any event.
# In the shared queue, steps reset the attempts. 963_step_failures_twin.pl has the ORMs and the pooler.
#
# QLOG_SEED sets the jobs and the troubles, and QLOG_ROUNDS how often each trouble comes before the promotion.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWaiting;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my @queues = qw(node python shared);
my %workers;

END { local $?; $_->kill_kill(grace => 1) foreach values %workers; }

# A mark is a value that no other run of a step, and no other sending of an event, has.
my $node = my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['max_connections = 50']);
$primary->reset_settings->restart;
$primary->sql(q{
	create extension qlog_jobs;
	create sequence marks;
	create table job (id serial primary key, queue text, plan text[], message_id uuid, is_doomed boolean);
	create view planned as select id, place - 1 as place, kind from job, unnest(plan) with ordinality p (kind, place);
	create table done (id int, place int, mark int);
	create table sent (id int, place int, mark int, answer text);
	create table ended (id int, seen int[]);
	create table cancelled (id int, steps bigint);
	create view unfinished as select * from job where id not in (select id from ended union all select id from cancelled);
	create function add(queue text, plan text[], pause int, is_doomed boolean) returns void language sql as $$
		insert into job select id, queue, plan, queue_push(queue, json_build_object('id', id, 'plan', plan, 'pause', pause),
			partition => case when pause % 5 = 0 and not is_doomed then 'key' || id / 10 end), is_doomed
		from nextval('job_id_seq') id $$;
	create function work(bigint, bigint) returns int language sql as $$ insert into done values ($1, $2, nextval('marks')) returning mark $$;
	create function send_next() returns void language sql as $$
		insert into sent select id, place, mark, job_send(queue, message_id, place::text, to_json(mark))
		from (select id, place, nextval('marks') mark from planned p join job using (id)
			  where kind in ('event', 'race', 'again') and not is_doomed and (id, place) not in (select id, place from sent)
			  order by md5(id || '/' || place) limit 1) e join job using (id) $$;
	create table offered (id int, name text);
	create function offer_next() returns void language sql as $$
		with next as (
			insert into offered select id, place || letter from planned, unnest('{a,b}'::text[]) letter
			where kind = 'any' and (id, place || letter) not in (table offered) order by md5(id || '/' || place || letter) limit 1 returning *)
		select job_send(queue, message_id, name) from next join job using (id) $$;
	create table redriven (n bigint);
	create function cancel(j job) returns void language sql as $$
		select queue_delete(j.queue, array[j.message_id]);
		insert into cancelled select j.id, count(*) from done where id = j.id $$;
} . join '', map { qq{select queue_create('$_', '{"lease": "2 s", "retry_limit": -1, "retry_delay": "10 ms", "retry_delay_max": "50 ms"}');} } @queues);
QlogWaiting::add($primary, 'shared');
my $standby = $primary->synchronous_standby('standby');

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec',
	"cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/jobs/steps_twin.* .");
local @ENV{qw(PGUSER PGDATABASE PYTHONPATH)} = ($primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python");

sub start_workers
{
	foreach my $command ([ 'node', "$home/steps_twin.mjs" ], [ 'python3', "$home/steps_twin.py" ])
	{
		$workers{ $command->[0] } = IPC::Run::start([ @$command, $primary->host, $primary->port, $standby->port ],
			'<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_$command->[0].log/r, '2>&1');
	}
	return;
}

sub kill_workers
{
	$_->signal('KILL') foreach values %workers;
	$_->finish foreach delete @workers{ keys %workers };
	return;
}

# A `fail` is a step whose first attempt fails after its row. A `race` is a wait whose event may come after its timeout.
# An `again` waits a second time after such a timeout.
# A `retry` is a step that often fails for good, and a `saga` compensates for that. Both branches of a `saga` or an `any` write the same row.
sub random_job
{
	my @lots = (('step') x 6, qw(fail sleep event race again retry saga saga any));
	my $is_doomed = rand() < 0.2;

	# A job that is to be cancelled ends with an event that never comes.
	my @plan = $is_doomed ? (('step') x 30, 'event') : map { $lots[ rand @lots ] } 0 .. rand 10;

	return sprintf "select add('%s', '{%s}', %d, %s);", $queues[ rand @queues ], join(',', @plan), rand 20, $is_doomed ? 'true' : 'false';
}

# Sends the events one by one, and redrives the dead jobs, until a query gives true.
sub send_until
{
	my ($query) = @_;
	my $db = QlogWire->to($node);

	return $node->wait_until(sub {
		$db->value($_) foreach ('select send_next()') x 3, 'select offer_next()', map { "insert into redriven select queue_redrive('$_')" } @queues;
		$db->value($query) eq 't';
	}, $query);
}

# The worker stands still until its leases have expired. The other one takes over its jobs of the shared queue.
sub freeze
{
	my ($name) = @_;
	my $own = $name eq 'node' ? 'node' : 'python';

	$workers{$name}->signal('STOP');
	$node->poll_sql("select count(*) = 0 from qlog_leases where queue = '$own'");
	$workers{$name}->signal('CONT');
	return;
}

sub twin_ok
{
	my ($event) = @_;

	is($node->sql('select id, place, kind, queue from done join planned using (id, place) join job using (id) group by 1, 2, 3, 4 having count(*) > 1'), '', "over $event, no step's row exists twice");
	is($node->sql($QlogWaiting::differences), 0, 'the waiting messages still wait');
	is($node->sql('select id from ended group by 1 having count(*) > 1'), '', 'no job has ended twice');
	is( $node->sql(q{select * from ended e where seen is distinct from array(
			select coalesce(d.mark, s.mark) from planned p left join done d using (id, place)
			left join (select * from sent where answer in ('sent', 'dead')) s using (id, place) where id = e.id and kind <> 'sleep' order by place)}),
		'', 'each job has seen the results and events that have committed, and a timeout for the others');
	is($node->sql(q{select * from planned join sent using (id, place) where kind in ('event', 'again') and answer not in ('sent', 'dead')}), '', 'no awaited event was refused');
	return is($node->sql('select * from cancelled c where steps <> (select count(*) from done where id = c.id)'), '', 'no step has committed after a cancel');
}

my %troubles = (
	'a kill of the workers' => sub { kill_workers(); start_workers() },
	'a frozen worker in Node.js' => sub { freeze('node') },
	'a frozen worker in Python' => sub { freeze('python3') },
	'a kill of the server' => sub { $node->kill9_everything; $node->start },
	'a promotion' => sub { $primary->kill9_everything; $standby->promote; $node = $standby });

note "seed $seed";
srand $seed;
start_workers();
foreach my $event ((shuffle map { (grep { !/promotion/ } sort keys %troubles) } 1 .. $ENV{QLOG_ROUNDS} // 1), 'a promotion')
{
	my $before = $node->sql('select count(*) from done');

	$node->sql(join ' ', 'begin;', (map { random_job() } 1 .. 40), 'commit');
	send_until('select count(*) > ' . ($before + 20 + int rand 30) . ' from done');
	$troubles{$event}->();
	$node->sql("select cancel(job) from job where id = $_") foreach split /\n/, $node->sql('select id from unfinished where is_doomed');
	send_until('select count(*) = 0 from unfinished');
	twin_ok($event);
}
cmp_ok($node->sql('select count(*) from cancelled where steps between 1 and 29'), '>', 0, 'some jobs were cancelled between their steps');
cmp_ok($node->sql('select sum(n) from redriven'), '>', 0, 'some have died and were redriven');
ok($node->poll_sql('select count(*) = 0 from _qlog_jobs.steps where message_id not in (select message_id from job_removals)'), 'only removed jobs have records left');
is($node->sql('select count(*) from job_removals where message_id not in (select message_id from job where is_doomed)'), 0, 'and only cancelled jobs count as removed');
note 'answers to events: ' . $node->sql(q{select json_object_agg(answer, n) from (select answer, count(*) n from sent group by 1) a});
kill_workers();
$standby->stop;

done_testing();
