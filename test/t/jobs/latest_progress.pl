# The progress of a job is that of its latest attempt, also while the job is retrying or dead.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();
my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql('create extension qlog_jobs');
my $db = QlogWire->to($node);
my ($id, $lease);

sub take { return $lease = $db->value(q{select lease_id from queue_pop('q', lease => '1 h')}) // die 'no job' }
sub report { return $db->value("select job_report('q', '$id', '$_[0]')") }
sub answer { return $db->value('select ' . $_[0] =~ s/LEASE/$lease/r) }
sub status { return $db->value("select concat_ws(' ', state, progress) from job_status('q', '$id')") }
sub listed { return $db->value('select count(*) from job_progress') }

# Lets upkeep look at all reports, and returns how many it keeps.
sub kept
{
	$db->value(q{update _qlog_jobs.reports set reported_at = now() - interval '1 min', look_at = null});
	$db->value('call job_upkeep()');
	return $db->value('select count(*) from _qlog_jobs.reports');
}

$db->value(q{select queue_create('q', '{"retry_limit": 2}')});
foreach my $key ('null', q{'ann'})
{
	$id = $db->value("select queue_push('q', '1', $key)");
	take(), report(90);
	is(status() . ', ' . listed() . ', ' . kept(), 'running 90, 1, 1', 'a running job shows its report');
	answer('queue_release(LEASE)');
	is(status(), 'ready', 'a release undoes the attempt');
	take();
	is(status() . ', ' . listed(), 'running, 0', 'and the next one has no progress, although it has the same number');
	is(kept(), 0, 'upkeep deletes that report');

	report(30), answer(q{queue_nack(LEASE, null, '0')});
	is(status() . ', ' . listed() . ', ' . kept(), 'retrying 30, 0, 1', 'a failed job shows how far it came, but is not listed as running');
	is(report(40) . ' ' . status(), 'f retrying 30', 'it takes no further report');
	take();
	is(status(), 'running', 'its retry begins without progress');
	answer(q{queue_nack(LEASE, null, '0')});
	is(status(), 'retrying', 'and has none if it fails without a report');
	take(), report(70), answer('queue_nack(LEASE)');
	is(status() . ', ' . kept(), 'dead 70, 1', 'a dead letter keeps that of its last attempt');

	$db->value(q{select queue_redrive('q')});
	take(), report(10), answer('queue_reject(LEASE)');
	is(status(), 'dead 10', 'so does a rejected job');
	$db->value(q{select queue_redrive('q')});
	is(status(), 'ready', 'a redrive begins anew');
	take(), answer('queue_reject(LEASE)');
	is(status(), 'dead', 'also if the job then dies in an attempt with the same number');

	$db->value(q{select queue_redrive('q')});
	take(), report(99), answer('queue_ack(LEASE)');
	is(kept(), 0, 'the report of a finished job is deleted');
}

$id = $db->value(q{select queue_push('q', '1')});
take(), report(50);
$node->restart;
$db = QlogWire->to($node);
is(status(), 'running 50', 'a report outlasts a restart');
$node->advance_clock('2 h')->run_duty('timer');
is(status(), 'retrying 50', 'and shows how far a worker came that has died');

$db->value(q{create role producer; select queue_grant('q', 'producer', 'push'); set role producer});
is($db->value('select count(*) from _qlog_jobs.reports_to_read'), 0, 'a role that may not pop sees no report');

done_testing();
