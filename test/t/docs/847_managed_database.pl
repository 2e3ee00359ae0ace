# The recipe for qlog beside a managed database: a subscriber pushes the changes of a publisher that does not have qlog.

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use QlogNode;
use QlogPage;
use Test::More;

my $table = 'create table orders (id int primary key, total int)';
my $managed = PostgreSQL::Test::Cluster->new('managed');

$managed->init(allows_streaming => 'logical');
$managed->start;
$managed->safe_psql('postgres', "$table; insert into orders values (1, 10); create publication p for table orders");

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

page_database($node, 'shop');
$node->safe_psql('shop', "set role app; $table");
page_sql_ok($node, 'shop', 'doc/operations/replication.md', 'app');
$node->safe_psql('shop', 'create subscription s connection $$' . $managed->connstr('postgres') . '$$ publication p');
ok($node->poll_query_until('shop', q{select srsubstate = 'r' from pg_subscription_rel}), 'the table is copied');

$managed->safe_psql('postgres', 'insert into orders values (2, 20); update orders set total = 21 where id = 2; delete from orders where id = 1');
ok($node->poll_query_until('shop', q{select count(*) > 0 from qlog_messages where payload->>'op' = 'DELETE'}), 'the last change arrives');
is( $node->safe_psql('shop', q{set role app; select payload->>'op', payload->'new'->>'total' from queue_pop('order_changes', 10)}),
	"INSERT|10\nINSERT|20\nUPDATE|21\nDELETE|", 'the existing row and each change have become one message');
$node->stop;
$managed->stop;

done_testing();
