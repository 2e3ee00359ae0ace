# The recipes in doc/howto run and give the output that they show, as an ordinary role after the README's installation.

use strict;
use warnings;

use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'wal_level = replica' ]);

# A reader may paste all these pages into one database.
page_database($node, 'shop');
page_sql_ok($node, 'shop', $_, 'app')
  foreach 'doc/tutorial.md', map { "doc/howto/$_.md" } qw(handlers sql-worker failures scheduling patterns table paging);
ok($node->poll_query_until('shop', 'select count(*) = 1 from invoices where order_id = 1'), 'the first handler has worked by itself');
$node->stop;

done_testing();
