# qlog_dead_letters and qlog_delayed_messages stop at their LIMIT, read only the queue that is asked for, and keep their released rules.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $session = QlogWire->to($node);

$node->sql(q{
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;
	create role reader;
	select queue_create('small'), queue_subscribe('small', 'other');
	select count(queue_push('large', to_json(md5(n::text) || md5('a' || n)), delay => n % 2 * interval '1 day')) from generate_series(1, 20000) n;
	select count(queue_push('small', to_json(n), delay => n % 2 * (10 - n) * interval '1 day')) from generate_series(1, 6) n;
	select queue_reject(min(lease_id), reason => 'bad') from unnest('{large,small}'::text[]) q, queue_pop(q, 10000) group by q;
	select queue_reject(min(lease_id)) from queue_pop('small', 1, consumer_group => 'other')});

# Each view has 10,000 rows in the large queue, which take about 1 MB.
foreach my $case (
	[ 'qlog_dead_letters limit 50', 50 ], [ "qlog_dead_letters where queue = 'large' limit 50", 50 ], [ "qlog_dead_letters where queue = 'small'", 4 ],
	[ 'qlog_delayed_messages limit 50', 50 ], [ "qlog_delayed_messages where queue = 'small'", 3 ],
	[ "qlog_delayed_messages where queue = 'large' order by deliver_at limit 50", 50 ])
{
	my ($from, $rows) = @$case;
	my $query = "select count(*) from (select * from $from) m";

	$session->value($query);
	my $before = $session->value('select bytes_read()');
	is($session->value($query), $rows, "$from: $rows rows");
	cmp_ok($session->value('select bytes_read()') - $before, '<', 200_000, "$from: reads little");
}

my $letters = "select string_agg(consumer_group || payload, ' ') from qlog_dead_letters where queue = 'small'";
my $delayed = "select string_agg(payload::text, ' ') from qlog_delayed_messages where queue = 'small'";
is($node->sql("$letters group by consumer_group order by 1"), "2 4 6\nother2", 'letters come oldest first in each group');
is($node->sql($delayed), '1 3 5', 'a delayed message comes once for all groups, in commit order');
is($node->sql("select payload from qlog_delayed_messages where queue = 'small' order by deliver_at limit 2"), "5\n3", 'or by its time');
foreach my $view (qw(qlog_dead_letters qlog_delayed_messages))
{
	is($node->sql("select array(select m::text from $view m) = array(select m::text from $view() m)"), 't', "$view: the function has the same rows");
	is($node->sql("select count(*) from (select from $view where queue = 'small' limit 1 for share) m"), 1, "$view: a locking clause is ignored");
	is($node->sqlstate("delete from $view"), '55000', "$view: it cannot be changed");
}

# Who reads counts, and not who owns the view or one on top of it.
$node->sql("create view on_top as table qlog_dead_letters; grant select on on_top to reader; select queue_grant('small', 'reader', 'push')");
is($node->sql('set role reader; select count(*), count(message_id), count(payload), count(reason) from on_top'), '4|0|0|0', 'a role sees only its own queues');
$node->sql('revoke execute on function qlog_dead_letters() from public; revoke select on qlog_delayed_messages from public');
is($node->sqlstate("set role reader; table $_"), '42501', "a REVOKE keeps a role from $_") foreach qw(qlog_dead_letters qlog_delayed_messages qlog_dead_letter_rows);

$session->query('begin isolation level repeatable read; select 1');
$node->sql("select queue_push('small', '7', delay => '1 h')");
is($session->value($delayed), '1 3 5 7', 'the views go by no snapshot');
is($session->value("select queue_purge_dead('small') || ' ' || ($letters)"), '3 other2', 'letters leave as soon as the transaction takes them');

# Letters that are taken once the listing has begun keep their rows.
my $large = $session->value("select count(*) from qlog_dead_letters where queue = 'large'");
$session->query('savepoint whole');
is($session->value("select count(*) || ' ' || max((select queue_purge_dead('large'))) from qlog_dead_letters where queue = 'large'"),
	"$large $large", 'a statement lists all letters that it purges, also after an earlier purge');
$session->query('rollback to whole');
is($session->value(q{select string_agg((select count(*) from qlog_dead_letters where queue = q) || ' ' || queue_purge_dead(q), ', ')
	from unnest('{large,large}'::text[]) q}), "$large $large, $large 0", 'and so does a rescan');
$session->query('rollback to whole');
is($session->value(q{select queue_redrive('large', batch => 7) || ' ' ||
	(select count(*) || ' ' || max((select queue_purge_dead('large'))) from qlog_dead_letters where queue = 'large')}),
	join(' ', 7, ($large - 7) x 2), 'and one that takes letters both before and during its listing');
$session->query('rollback');

# A cursor meets each message once, although all of them move.
$session->query("begin; declare c cursor for select message_id from qlog_delayed_messages where queue = 'large'; move 300 in c");
$node->sql("update qlog_messages set visible_at = now() + '2 days' where queue = 'large' and state = 'delayed' and payload::text < '\"1'");
is($session->query('move all in c')->{tag}, 'MOVE 9700', 'a rescheduled message is listed once');
$session->query('commit');

done_testing();
