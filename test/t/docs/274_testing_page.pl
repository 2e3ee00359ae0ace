# The examples of doc/howto/frameworks.md work, wherever the extension is installed.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogStored;
use Test::More;

my $page = 'doc/howto/frameworks.md';
my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', "search_path = 'public, qlog'" ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my ($dump) = page_blocks($page, 'sh');

@ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
foreach my $schema (qw(qlog public))
{
	$node->sql('create database app_test; create database built');
	$node->safe_psql('app_test', "create schema if not exists $schema; create extension qlog schema $schema");
	page_sql_ok($node, 'app_test', $page);
	$node->safe_psql('app_test', q{select queue_subscribe('mail', 'audit')});
	command_ok([ 'sh', '-ec', "cd '$dir'; export PGOPTIONS=-csearch_path=public\n$dump->{code}" ], "$schema: $dump->{place} runs");
	$node->safe_psql('built', "\\i $dir/structure.sql");
	like(definitions_of($node, 'built'), qr/^mail\|.*"retry_limit": 9.*audit/, "$schema: the built database has the queue");
	$node->sql("drop database $_") foreach qw(app_test built worker_1);
}
$node->stop;

done_testing();
