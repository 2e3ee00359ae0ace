# The SQL that the manual gives beside the console runs: finding a finished job, and pausing all queues.

use strict;
use warnings;

use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main');

page_database($node, 'shop');
page_sql_ok($node, 'shop', 'doc/howto/inspect.md#find-a-finished-job', 'app');
block_sql_ok($node, 'shop', example_block('finished_jobs.sql'), 'app');
page_sql_ok($node, 'shop', $_, 'app') foreach 'doc/operations/console.md';
$node->stop;

done_testing();
