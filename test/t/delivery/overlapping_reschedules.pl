# Each of two transactions reschedules more keys than qlog remembers commits, and their commits overlap.
# A snapshot that sees both gets the jobs, and one that misses them gets none.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $keys = 17000;
my $node = QlogNode->new('main');

$node->init(allows_streaming => 1);
$node->start;
$node->sql('create extension qlog; create table orders (id int)');

my ($first, $second, $old, $early, $worker) = map { QlogWire->to($node) } 1 .. 5;
my $pop = q{select count(*), count(id) from queue_pop('a', 10, auto_ack => true) left join orders on id = payload::text::int};

sub popped
{
	my $result = $_[0]->query($pop);

	return $result->{error} // $result->{rows}[0][0];
}

sub require_standby
{
	$node->sql("alter system set synchronous_standby_names = '$_[0]'");
	$node->reload;
	$node->sql('checkpoint');
	return;
}

foreach my $queue ('a', 'b')
{
	$worker->value("select count(queue_push('$queue', to_json(n), 'key ' || n)) from generate_series(1, $keys) n");
	$worker->value("select queue_release(lease, delay => '1 h') from (select min(lease_id) lease from queue_pop('$queue', 1000)) p") foreach 1 .. $keys / 1000;
}

# This transaction stays open, and holds the xmin of all snapshots below both commits.
$old->query('begin; insert into orders values (0)');
$early->query('begin isolation level repeatable read; select from orders');
$first->query(q{begin; update qlog_messages set visible_at = now() where queue = 'a'});
$second->query(q{begin; update qlog_messages set visible_at = now() where queue = 'b'});

# Both commits are logged, and then wait for a standby that never comes.
require_standby('standby');
$_->send_query('commit') foreach $first, $second;
$node->poll_sql(q{select count(*) from pg_stat_activity where wait_event = 'SyncRep' and query = 'commit'}, 2);
require_standby('');
is($_->result->{error}, undef, 'the reschedule commits') foreach $first, $second;
$node->poll_sql(q{select sum(ready) from qlog_stat_queues}, 2 * $keys);

is(popped($worker), 10, 'a pop that reads a table gets jobs');
$worker->query('begin isolation level repeatable read; select from orders');
$old->query('commit');
is(popped($worker), 10, 'also under REPEATABLE READ, after an older transaction has ended');
is($worker->value(q{with d as (delete from qlog_messages where queue = 'b' and partition = 'key 1' returning 1) select count(*) from d}), 1,
	'which can change a rescheduled message');
is($worker->query('commit')->{error}, undef, 'and commits');
is(popped($early), '40001', 'a snapshot from before the reschedules gets none of their jobs');

done_testing();
