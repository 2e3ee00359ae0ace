# The records of long jobs follow a redrive to another consumer group: for a role without special rights,
# and beside the sender of an event.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
$node->sql(q{create extension qlog_jobs; create role ann;
	select queue_create('plain'), queue_create('billed');
	select queue_grant(q, 'ann', p) from unnest('{plain, billed}'::text[]) q, unnest('{push, pop, manage}'::text[]) p;
	select queue_subscribe('billed', 'billing'), queue_unsubscribe('billed', '')});
my ($operator, $sender) = map { QlogWire->to($node) } 1 .. 2;

my @ids = map { $node->sql("select queue_push('plain', '$_')") } 1 .. 3;
$node->sql(q{select job_step(lease_id, message_id, 'charge'), queue_reject(lease_id) from queue_pop('plain')}) foreach @ids;

sub history_in
{
	my ($queue, $group, $id) = @_;
	return $node->sql("select string_agg(name, ' ') from job_history('$queue', '$id', '$group')");
}

sub redrive
{
	my @chosen = @_;
	local $" = ',';
	return "select queue_redrive('plain', message_ids => '{@chosen}'::uuid[], to_queue => 'billed')";
}

$operator->value('set role ann');

is($sender->value("begin; select job_send('plain', '$ids[0]', 'paid')"), 'dead', 'a dead job takes an event');
$operator->send_query(redrive(@ids[ 0, 1 ]));
$node->poll_wait_event('userlock');
$sender->value('commit');
is($operator->result->{error}, undef, 'a redrive waits for the sender');
is(history_in('billed', 'billing', $ids[0]), 'charge paid', 'and takes the event along');
is(history_in('billed', 'billing', $ids[1]), 'charge', 'as it does the records of each job');

$operator->value('begin; ' . redrive($ids[2]));
$sender->send_query("select 1 / (job_send('plain', '$ids[2]', 'paid') = 'unknown')::int");
$node->poll_wait_event('userlock');
$operator->value('commit');
is($sender->result->{error}, undef, 'a sender that comes second learns that the job has left');
is($node->sql(q{call job_upkeep(); select count(*), min(consumer_group), max(consumer_group) from _qlog_jobs.steps}),
	'4|billing|billing', 'no record stays behind, and no job counts as removed');
$node->stop;

done_testing();
