# Statements of the manual that no example shows: the table of the ways to remove messages, the runbook's warnings, and odd payloads.

use strict;
use warnings;

use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $queues = 0;

page_database($node, 'shop');

sub sql { my ($sql) = @_; return $node->safe_psql('shop', "set role app; $sql"); }

# Runs a statement on a new queue :q that has one message in each state. Returns the states that are left.
sub states_after
{
	my ($statement, $end) = @_;
	my $queue = 'q' . ++$queues;

	return sql(qq{
		\\set q '''$queue'''
		select count(*) from qlog.queue_push_batch_json(:q, '[1, 2, 3, 4]') \\gset
		select qlog.queue_push(:q, '5', delay => '1 day') \\gset
		select qlog.queue_reject(lease_id) from qlog.queue_pop(:q) \\gset
		select qlog.queue_nack(lease_id, retry_after => '1 day') from qlog.queue_pop(:q) \\gset
		select lease_id from qlog.queue_pop(:q, lease => '1 day') \\gset
		begin;
		$statement \\g /dev/null
		$end;
		select string_agg(state, ' ' order by state) from qlog.qlog_messages where queue = :q});
}

my $all = 'dead delayed leased ready retrying';
my $ids = 'array(select message_id from qlog.qlog_messages where queue = :q)';

# Each way, and the states that it leaves.
foreach my $way (
	[ 'delete from qlog.qlog_messages where queue = :q', '' ],
	[ "select qlog.queue_delete(:q, $ids)", '' ],
	[ 'select qlog.queue_purge(:q)', 'dead delayed leased' ],
	[ 'select qlog.queue_purge_dead(:q)', 'delayed leased ready retrying' ],
	[ "select qlog.queue_cancel(:q, id) from unnest($ids) as id", 'dead leased' ],
	[ 'select qlog.queue_cancel_delayed(:q)', 'dead leased ready retrying' ])
{
	my ($statement, $remaining) = @{$way};

	is(states_after($statement, 'commit'), $remaining, $statement);
	is(states_after($statement, 'rollback'), $all, 'and after a rollback');
}

my $purge = 'select qlog.queue_purge_dead(:q, message_ids => %s from qlog.qlog_messages where false))';
like(eval { states_after(sprintf($purge, '(select array_agg(message_id)'), 'commit') } // $@, qr/"message_ids" must not be null/, 'array_agg of no rows is refused');
is(states_after(sprintf($purge, 'array(select message_id'), 'commit'), $all, 'ARRAY(SELECT ...) of no rows means none');

is(sql(q{
	select qlog.queue_create('both'), qlog.queue_subscribe('both', 'audit') \gset
	select qlog.queue_push('both', '1') \gset
	select payload from qlog.queue_pop('both', auto_ack => true) \gset
	select qlog.queue_reject(lease_id) from qlog.queue_pop('both', consumer_group => 'audit') \gset
	update qlog.qlog_messages set visible_at = now() where queue = 'both' and state = 'dead';
	select count(*) from qlog.queue_pop('both');
	select attempt from qlog.queue_pop('both', consumer_group => 'audit')}), "0\n1", 'an UPDATE redrives only to the group that failed');

foreach my $escape (qw(u0000 ud83d))
{
	sql(qq{select qlog.queue_push('$escape', '{"x": 1, "note": "\\$escape"}')});
	like(($node->psql('shop', "select payload->>'x' from qlog.qlog_messages where queue = '$escape'"))[2], qr/ERROR.*(Unicode|type json)/, "$escape fails ->>");
	is(sql("select count(*) from qlog.qlog_messages where queue = '$escape' and payload::text like '%note%'"), 1, 'but not a cast to text');
}
$node->stop;

done_testing();
