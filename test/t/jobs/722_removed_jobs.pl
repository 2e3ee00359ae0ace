# job_removals lists each long job that was removed halfway, for a day.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', "qlog.retention_naptime = '20 ms'" ]);
my $listed = "select string_agg(concat_ws(' ', queue, steps, last_step, waited_for), ', ' order by queue) from job_removals";

$node->sql('create extension qlog_jobs; create role ann');

# Pushes a job that fails once and does two steps, and returns its lease and its id as arguments.
sub begin_job
{
	my ($queue) = @_;

	$node->sql("select queue_push('$queue', '1', dedup_id => 'order')");
	$node->sql("select queue_nack(lease_id, retry_after => '0 s') from queue_pop('$queue')");
	my $job = $node->sql("select format('%s, %L', lease_id, message_id) from queue_pop('$queue')");
	$node->sql("select job_step($job, 'reserve'), job_step($job, 'charge')");
	return $job;
}

sub suspend
{
	my ($job) = @_;

	$node->sql("select job_wait_for($job, 'paid')");
	return $node->sql("select job_suspend($job, 'paid')");
}

sub lease_of { return $_[0] =~ s/,.*//r }
sub id_of { return $_[0] =~ s/.*, //r }

my %ends = (
	cancel => "select queue_cancel_delayed('cancel')",
	delete => "delete from qlog_messages where queue = 'delete'",
	drop => "select queue_drop('drop')",
	replace => "select queue_push('replace', '2', dedup_id => 'order', on_duplicate => 'replace')",
	retention => "select queue_set('retention', 'retention', '1 ms')",
	seek => "select queue_seek('seek', '', to_end => true)");
my %jobs = map { $_ => begin_job($_) } sort(keys %ends), qw(asleep purge dead done outcome moved);

suspend($jobs{$_}) foreach keys %ends, 'asleep';
$node->sql($_) foreach values %ends;
$node->poll_sql("select depth = 0 from qlog_stat_queues where queue = 'retention'");
$node->sql('select queue_nack(' . lease_of($jobs{purge}) . ", retry_after => '1 day')");
is($node->sql("select queue_purge('purge'), queue_purge('asleep')"), '1|0', 'a purge takes a retry, but no sleeping job that has failed before');

# These jobs are not removed halfway.
$node->sql('begin; select queue_ack(' . lease_of($jobs{done}) . "); select job_forget_steps($jobs{done}); commit");
$node->sql("select job_ack($jobs{outcome})");
$node->sql('select queue_reject(' . lease_of($jobs{$_}) . ')') foreach 'dead', 'moved';
$node->sql("select queue_create('elsewhere'); select queue_redrive('moved', to_queue => 'elsewhere')");
my $moved = $node->sql("select format('%s, %L', lease_id, message_id) from queue_pop('elsewhere')");
is($node->sql("select count(*) from job_resume($moved)"), 2, 'a job resumes in another queue');
$node->sql('begin; select queue_ack(' . lease_of($moved) . "); select job_forget_steps($moved); commit");
$node->sql("select job_send('unbegun', queue_push('unbegun', '1'), 'early')");
$node->sql("select queue_purge('unbegun'); call job_upkeep()");

my $expected = join ', ', map { $_ eq 'purge' ? 'purge 2 charge' : "$_ 2 charge paid" } sort 'purge', keys %ends;
is($node->sql($listed), $expected, 'each removed job is listed with its last step, and no other');
is($node->sql("call job_upkeep(); $listed"), $expected, 'also after the next round');
is($node->sql("select count(*) from job_steps('delete', " . id_of($jobs{delete}) . ')'), 0, 'a removed job shows no steps');

$node->sql("select queue_grant('cancel', 'ann', 'pop'), queue_grant('delete', 'ann', 'push')");
is($node->sql("set role ann; $listed"), 'cancel 2 charge paid', 'a role sees the queues that it may pop');

$node->sql("select queue_purge_dead('dead'); call job_upkeep()");
is($node->sql("select last_step from job_removals where queue = 'dead'"), 'charge', 'a dead job is listed once its letter is purged');

$node->sql("update _qlog_jobs.steps set recorded_at = recorded_at - interval '23 hours'; call job_upkeep()");
is($node->sql('select count(*) from job_removals'), 8, 'the rows stay for a day');
$node->sql("update _qlog_jobs.steps set recorded_at = recorded_at - interval '1 hour'");
is($node->sql('select count(*) from job_removals'), 0, 'and no longer');
is($node->sql("call job_upkeep(); select string_agg(distinct name, ' ') from _qlog_jobs.known_queues where queue_id in (select queue_id from _qlog_jobs.steps)"),
	'asleep', 'then upkeep deletes their records');
$node->stop;

done_testing();
