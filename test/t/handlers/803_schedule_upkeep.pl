# A database needs no client for job_upkeep, and has no process while there is nothing to do.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', "track_functions = 'pl'" ]);
my $processes = "select count(*) from pg_stat_activity where backend_type like 'qlog%' and datname is not null";

sub prepare
{
	my ($database, $work) = @_;

	$node->sql("create database $database");
	$node->safe_psql($database, qq{
		create extension qlog;
		select queue_create(q, '{"lease": "1 h", "retry_limit": 0}') from unnest('{parts, after}'::text[]) q;
		select $work;
		create extension qlog_jobs});
	return;
}

sub wait_for
{
	my ($database, $sql, $what) = @_;

	$node->wait_until(sub { $node->safe_psql($database, $sql) eq 't' }, $what);
	return pass("$database: $what");
}

sub flow { my ($options) = @_; return "select flow_push(flow_open('after', $options), 'parts', '1')" }
my $ack = "select job_ack_batch('parts', lease_id, array[message_id], keep => '1 s') from queue_pop('parts')";
my $follow_up = "select count(*) = 1 from queue_pop('after', 10, auto_ack => true)";

my $schedule = "schedule_set('ticks', 'rare', '100 days')";
prepare('scheduled', $schedule);
prepare('handled', "handler_set('idle', 'md5(text)')");
prepare('unflagged', 'null');
$node->safe_psql('unflagged', flow("keep => '1 s'") . "; $ack");
wait_for('unflagged', $follow_up, 'a database without a schedule or a handler gets upkeep too');
foreach my $database (qw(scheduled handled))
{
	$node->safe_psql($database, flow("keep => '1 s'"));
}
$node->poll_sql($processes, 0);
foreach my $database (qw(scheduled handled))
{
	$node->safe_psql($database, $ack);
	wait_for($database, $follow_up, 'the ack of the last member brings the follow-up');
}
wait_for('scheduled', 'select (select count(*) from _qlog_jobs.outcomes) + (select count(*) from _qlog_jobs.flows) = 0', 'outcomes and flows expire');
$node->sql("drop database $_") foreach qw(handled unflagged);

# The sweep at each whole minute would find these members too, but only in the first second of a minute.
my %ends = (
	'a plain ack' => "select queue_ack(lease_id) from queue_pop('parts')",
	'a delete' => "delete from qlog_messages where queue = 'parts' and state = 'ready'",
	'a nack' => "select queue_nack(lease_id) from queue_pop('parts')",
	'an expired lease' => "select queue_pop('parts', lease => '1 s')");
foreach my $end (sort keys %ends)
{
	my $second = 0;

	foreach (1 .. 3)
	{
		$node->safe_psql('scheduled', flow("on_failure => 'continue'"));
		$node->wait_until(sub { $node->safe_psql('scheduled', 'select count(*) from _qlog_jobs.notes') == 0 }, 'upkeep to see the flow');
		$node->safe_psql('scheduled', $ends{$end});
		$node->wait_until(sub { $node->safe_psql('scheduled', $follow_up) eq 't' }, 'the follow-up');
		$second = $node->safe_psql('scheduled', 'select extract(second from max(ended_at)) from job_flows');
		last if $second > 1;
		sleep 1;
	}
	cmp_ok($second, '>', 1, "$end ends a flow, without waiting for the sweep");
}

# The outcome of the plain ack would stay for a day.
$node->safe_psql('scheduled', 'delete from _qlog_jobs.outcomes');

$node->safe_psql('scheduled', "select flow_push(flow_set(flow_open('after'), deadline => now() + '4 s'), 'parts', '1')");
wait_for('scheduled', $follow_up, 'a deadline stops a flow');

$node->safe_psql('scheduled', flow("'1'") . "; select queue_pause('after', 'push'); $ack");
wait_for('scheduled', 'select count(*) = 1 from job_held_flows', 'a paused queue holds a follow-up');
$node->safe_psql('scheduled', "select queue_resume('after')");
wait_for('scheduled', $follow_up, 'until it is resumed');

# More than one call of the server can do.
$node->safe_psql('scheduled', "select count(flow_open('after', keep => '1 s')) from generate_series(1, 600)");
wait_for('scheduled', "select depth = 600 from qlog_stat_queues where queue = 'after'", 'many flows end together');
$node->safe_psql('scheduled', "select queue_purge('after')");
wait_for('scheduled', "select count(*) = 0 from _qlog_jobs.flows where keep = '1 s'", 'and expire');

# Nothing is due now, and no flow is open.
wait_for('scheduled', 'select count(*) = 0 from _qlog_jobs.outcomes', 'the last outcome expires');
$node->poll_sql($processes, 0);
my $steps = "select calls from pg_stat_user_functions where funcname = 'upkeep_step'";
my $before = $node->safe_psql('scheduled', $steps);
$node->safe_psql('scheduled', "select queue_push('parts', '1'); select queue_ack(lease_id) from queue_pop('parts'); select pg_sleep(3)");
is($node->sql($processes), 0, 'without a flow, an ack starts no process');
cmp_ok($before, '>', 100, 'the steps of upkeep are counted');
is($node->safe_psql('scheduled', $steps), $before, 'and nothing polls');

# The server calls the steps that the procedure calls.
my $source = $node->safe_psql('scheduled', "select prosrc from pg_proc where proname = 'job_upkeep'");
my @expected = sort map { split /, / } $source =~ /'\{(.*?)\}'/g;

# An owner that is no superuser may put any code into the steps. The database's owner may plant functions and settings.
$node->safe_psql('scheduled', q{
	create role former; create table calls (step text, role name, search_path text, escape text); grant all on calls to former;
	create or replace function _qlog_jobs.upkeep_step(step text, size int) returns boolean language plpgsql as $$
	declare
		escape text := 'refused';
	begin
		begin
			reset session authorization;
			escape := 'worked';
		exception when insufficient_privilege then
		end;
		insert into public.calls values (step, current_user, current_setting('search_path'), escape);
		set search_path = public, pg_catalog;
		return false;
	end $$;
	alter function _qlog_jobs.upkeep_step owner to former;
	grant pg_read_all_data to former;
	alter database scheduled set search_path = public, pg_catalog;
	select flow_open('after')});
wait_for('scheduled', "select count(*) > 0 from calls where step = 'look back'", 'the steps of another owner run');
is($node->safe_psql('scheduled', 'select distinct role, search_path, escape from calls'), 'former|pg_catalog, pg_temp|refused', 'with only its rights');
is_deeply([ sort split /\n/, $node->safe_psql('scheduled', 'select distinct step from calls') ], \@expected, 'and they are those of job_upkeep');
$node->stop;

done_testing();
