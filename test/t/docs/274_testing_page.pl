# The producer's test of doc/howto/testing.md and the dump of doc/howto/frameworks.md work after the README's installation.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my ($dump) = page_blocks('doc/howto/frameworks.md', 'sh');

page_database($node, 'shop');
page_sql_ok($node, 'shop', 'doc/howto/testing.md#test-a-producer', 'app');
$node->safe_psql('shop', q{select qlog.queue_subscribe('letters', 'audit')});
{
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');
	command_ok([ 'sh', '-ec', "cd '$dir'\n$dump->{code}" ], "$dump->{place} runs");
}
$node->sql('create database built');
$node->safe_psql('built', "\\i $dir/structure.sql");
is($node->safe_psql('built', 'select queue, options from qlog.qlog_queues'), 'letters|{"retry_limit": 9}', 'the built database has the queue');
is($node->safe_psql('built', 'select max(consumer_group) from qlog.qlog_stat_consumer_groups'), 'audit', 'and its group');
$node->stop;

done_testing();
