# The queries on the pages for operators run, and show the troubles that the pages describe.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

# The page about damage shows the name of a log file.
QlogNode::plain_layout();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.scrub_interval = 0' ]);

# The second of three messages is damaged, below the checkpoint.
$node->sql(qq{select queue_push('audit', '"$_"')}) foreach qw(first second third);
$node->sql('select qlog_checkpoint(true)');
my $file = $node->qlog_dir . '/qlog/q1/r00000001.qlog';
QlogNode::patch($file, index(slurp_file($file), 'second'), 'X');
page_sql_ok($node, 'postgres', 'doc/operations/damage.md');
is($node->sql(q{select string_agg(payload::text, ' ') from queue_pop('audit', 10, auto_ack => true)}),
	'"first" "third"', 'after the steps of the page, the other messages are delivered');

# One partition waits for a lease, and another for a retry.
$node->sql(q{select queue_push('orders', '{}', p) from unnest('{ann,ann,ann,bob,bob}'::text[]) p});
$node->sql(q{select queue_pop('orders', partition => 'ann', lease => '1 h')});
$node->sql(q{select queue_nack(lease_id, retry_after => '1 h') from queue_pop('orders', partition => 'bob')});
page_sql_ok($node, 'postgres', "doc/operations/$_.md") foreach qw(troubleshooting disk going-live);

$node->stop;

done_testing();
