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
$node->stop;

done_testing();
