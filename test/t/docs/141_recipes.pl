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
  foreach 'README.md', 'doc/sql.md', map { "doc/howto/$_.md" } qw(handlers scheduling other-languages failures inspect switch);
ok($node->poll_query_until('shop', 'select count(*) = 2 from invoices'), 'the handler has worked by itself, also for the trigger');
ok($node->poll_query_until('shop', 'select welcomed from users'), "... and so has the README's");

$node->safe_psql('shop', q{select schedule_run('tidying', 'nightly')});
ok($node->poll_query_until('shop', 'select count(*) = 0 from visits'), 'a tick runs the job that has come from pg_cron');

$node->safe_psql('shop', q{
	select queue_push_batch_json('invoices', '[410, 503, 503]');
	select queue_reject(lease_id, array[message_id], 'HTTP ' || payload) from queue_pop('invoices', 3)});
page_sql_ok($node, 'shop', 'doc/howto/failures.md#run-dead-letters-again', 'app');
is($node->safe_psql('shop', q{select count(*), max(attempt) from queue_pop('invoices', 10, auto_ack => true)}),
	'2|1', 'one dead letter is deleted, and the others are redriven with all their attempts');
$node->stop;

done_testing();
