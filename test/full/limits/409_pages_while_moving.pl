# A page has each of its messages once and in order, although they move during its scan, and it keeps to its snapshot.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $reader = QlogWire->to($node);
my $holder = QlogWire->to($node);

# The scan stops at its first row while another session holds the advisory lock.
$node->sql(q{
	create function gate(uuid) returns boolean language plpgsql stable as $$ begin perform pg_advisory_xact_lock_shared(1); return true; end $$;
	create table pages (queue text, places bytea[], ids uuid[], payloads int[]);

	-- Messages 1 to 600 are dead, 601 to 1200 ready, and 1201 to 1800 delayed.
	create procedure fill(q text) language plpgsql as $$
	begin
		perform queue_push(q, to_json(n), delay => (n > 1200)::int * interval '1 day') from generate_series(1, 1800) n;
		commit;
		perform queue_reject(min(lease_id)) from queue_pop(q, 600);
	end $$});

# Return a condition on the row of `pages`, after every third message has moved during the scan.
sub page_while_moving
{
	my ($queue, $order, $limit, $condition) = @_;
	my $ids = "array(select message_id from qlog_messages where queue = '$queue' and payload::text::int % 3 = 0 and state";

	$node->sql("call fill('$queue')");
	$holder->query('select pg_advisory_lock(1)');
	$reader->send_query("insert into pages select '$queue', array_agg(place), array_agg(message_id), array_agg(payload::text::int)
		from (select * from qlog_messages where queue = '$queue' and gate(message_id) order by $order limit $limit) m");
	$node->poll_wait_event('advisory');
	$node->sql("create temp table moves as select $ids = 'ready') ready, $ids <> 'ready') others;
		select count(*) from moves, queue_reschedule('$queue', ready, now() + '1 day');
		select count(*) from moves, queue_reschedule('$queue', others, now());
		select count(queue_push('$queue', '0')) from generate_series(1, 200)");
	$node->poll_sql("select count(*) = 600 from qlog_messages where queue = '$queue' and state = 'delayed'");
	$holder->query('select pg_advisory_unlock(1)');
	$reader->result;
	return $node->sql("select $condition from pages where queue = '$queue'");
}

my $all = 'array(select unnest(payloads) order by 1) = array(select generate_series(1, 1800))';
is(page_while_moving('a', 'place', 2000, "$all and places = array(select unnest(places) order by 1)"), 't', 'all rows by place');
is(page_while_moving('b', 'place desc', 2000, "$all and places = array(select unnest(places) order by 1 desc)"), 't', 'and backward');
is(page_while_moving('c', 'position desc', 2000, $all), 't', 'all rows by position');
is(page_while_moving('d', 'message_id', 900, 'payloads = array(select generate_series(1, 900))'), 't', 'the oldest messages');
is(page_while_moving('e', 'message_id desc', 900, 'payloads = array(select generate_series(1800, 901, -1))'), 't', 'the newest, without later pushes');
is(page_while_moving('f', 'pushed_at desc', 2000, $all), 't', 'all rows by pushed_at');
is(page_while_moving('g', 'visible_at', 2000, $all), 't', 'and by visible_at');

my $newest = "select string_agg(payload::text, ' ') from (select payload from qlog_messages where queue = 'seen' order by %s desc limit 2) m";
$node->sql("select count(queue_push('seen', to_json(n))) from generate_series(1, 300) n");
$reader->query('begin isolation level repeatable read; select 1');
$node->sql("select count(queue_push('seen', to_json(n))) from generate_series(301, 600) n");
is($reader->value(sprintf $newest, $_), '300 299', "rows that the snapshot does not see take no room on a page by $_") foreach qw(place message_id position);
$reader->query('commit');

my $take = "select string_agg(payload::text, ' ') from (select payload from qlog_messages where queue = 'seen' order by message_id limit %d for update skip locked) m";
$holder->query('begin');
$holder->query(sprintf $take, 200);
is($reader->value(sprintf $take, 2), '201 202', 'nor do rows that are skipped for their locks');
$holder->query('commit');

done_testing();
