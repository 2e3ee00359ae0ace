# The statements of doc/howto/other-languages.md and its two workers work with postgres.js, which converts each value by the type that the server expects.
# Needs from npm: postgres@4.4.0 postgres-3@npm:postgres@3.4.12

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $page = 'doc/howto/other-languages.md';
my @workers = map { "doc/examples/$_.py" } qw(worker_with_steps pop_in_transaction);

foreach my $driver (qw(postgres-3 postgres))
{
	my $database = "with_$driver";

	page_database($node, $database);
	$node->safe_psql($database, 'create extension qlog_jobs schema qlog');
	block_sql_ok($node, $database, comment_blocks($_), 'app') foreach @workers;

	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', $database);
	command_like([ 'node', "$ENV{TEST_INPUTS}/test/clients/postgres_js.cjs", $driver, map { "$ENV{TEST_INPUTS}/$_" } @workers, $page ],
		qr/^all checks have passed$/, "the statements with $driver");
}
$node->stop;

done_testing();
