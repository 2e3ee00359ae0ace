# The recipes in doc/howto run and give the output that they show.

use strict;
use warnings;

use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

page_sql_ok($node, 'postgres', "doc/howto/$_.md")
  foreach qw(priorities listen fan-out routing concurrency-limits rate-limits request-reply large-payloads sagas);

# These recipes use some of the same names.
$node->sql('create database more');
$node->safe_psql('more', 'create extension qlog');
page_sql_ok($node, 'more', "doc/howto/$_.md") foreach qw(outbox sql-worker failures delays bulk-load);
$node->stop;

done_testing();
