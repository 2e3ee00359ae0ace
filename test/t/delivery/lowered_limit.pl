# A job dies only at a failure that counts, also if it is above a retry_limit that was lowered.
# Its count of leases that have expired in a row is stored with it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $db = QlogWire->to($node);

sub lease_of { return $db->value("select lease_id from queue_pop('$_[0]', lease => '1 h', wait => '1 min')") }
sub due_now { return $db->value("update qlog_messages set visible_at = now() where queue = '$_[0]'") }
sub expiries { return $db->value("select expired_leases from qlog_messages where queue = '$_[0]'") }

# Makes a queue whose job has failed twice, and returns the lease of its third attempt. The limit is then 0.
sub above_limit
{
	my ($queue, $options) = @_;

	$db->value("select queue_create('$queue', '$options'), queue_push('$queue', '1')");
	$db->value('select queue_nack(' . lease_of($queue) . q{, null, '0')}) foreach 1, 2;
	my $lease = lease_of($queue);
	$db->value("select queue_set('$queue', 'retry_limit', '0')");
	return $lease;
}

sub expire
{
	my ($queue) = @_;

	due_now($queue);
	$db->value('select queue_renew(' . lease_of($queue) . q{, '10 ms')});
	$node->poll_sql("select state <> 'leased' from qlog_messages where queue = '$queue'") or die 'the lease does not expire';
	return;
}

my %free = (
	released => 'select queue_release(LEASE)',
	snoozed => q{select queue_release(LEASE, null, '1 h')},
	paused => q{select queue_release(LEASE, null, 'infinity')},
	backed_off => q{select queue_back_off(LEASE, null, '10 ms')},
	conflicted => q{select queue_fail(LEASE, null, '40001', 'conflict')},
	rescheduled => q{select queue_release(LEASE); update qlog_messages set visible_at = now() + '1 h' where queue = 'rescheduled'});
my @queues = sort keys %free;

$db->value($free{$_} =~ s/LEASE/above_limit($_, '{"dead_letters": false}')/er) foreach @queues;
$db->value('select queue_nack(' . above_limit('failed', '{}') . ')');
is($db->value(q{select attempts from qlog_dead_letters where queue = 'failed'}), 3, 'a failure that counts ends the job');

$db->value(q{select queue_push('killer', '1')});
is(expiries('killer'), 0, 'a new job has no expired lease');
is(join(' ', map { expire('killer'); expiries('killer') } 1 .. 5), '1 2 3 4 4', 'expiries are counted up to four');
due_now('killer');
my $lease = lease_of('killer');
is(expiries('killer'), 4, 'the worker that has popped the job sees the count');
$db->value("select queue_release($lease, null, '1 h')");
is($db->value(q{select expired_leases || last_error from qlog_messages where queue = 'killer'}), '4lease expired', 'a release keeps it');

my $waiting = q{select string_agg(format('%s %s %s', queue, attempt, expired_leases), ', ' order by queue) from qlog_messages where state <> 'dead'};
my $expected = join ', ', sort 'killer 5 4', map { "$_ 2 0" } @queues;

is($db->value($waiting), $expected, 'a return that costs nothing ends no job');
foreach my $mode ('immediate', 'fast')
{
	$node->stop($mode);
	$node->start;
	is($node->sql($waiting), $expected, "nor does a start after the stop $mode");
}

$node->sql('create database copy');
my $dump = $node->basedir . '/dump.sql';
system_or_bail('pg_dump', '--file', $dump, $node->connstr('postgres'));
system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '--file', $dump, $node->connstr('copy'));
is($node->safe_psql('copy', $waiting), $expected, 'nor a restore, which keeps the attempts and the expiries');

$db = QlogWire->to($node);
foreach my $queue (@queues)
{
	due_now($queue);
	is($db->value("select attempt from queue_pop('$queue', wait => '1 min')"), 3, "the job that was $queue gets its next attempt");
}

due_now('killer');
$db->value('select queue_nack(' . lease_of('killer') . ')');
is(expiries('killer'), 0, 'another failure ends the row of expiries');
expire('killer');
$db->value(q{select queue_set('killer', 'retry_limit', '0')});
expire('killer');
ok($node->poll_sql(q{select count(*) = 1 from qlog_dead_letters where queue = 'killer' and reason ~ '^lease expired'}), 'a second expiry is named as one');

done_testing();
