# The reference describes every object, argument, column and setting, and its examples print what it shows.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $renewed = PostgreSQL::Test::Utils::tempdir;

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
ok(IPC::Run::run([ $^X, "$inputs/test/docs/reference.pl", "$inputs/doc", $renewed ], '2>', \my $faults), 'the generator runs');
is($faults, '', 'the reference is complete');
foreach my $path ('reference.md', 'reference')
{
	IPC::Run::run([ 'diff', '-ru', "$inputs/doc/$path", "$renewed/$path" ], '>&', \my $difference);
	is($difference, '', qq{doc/$path is up to date ("make reference" renews it)});
}
foreach my $page (qw(queues push consume queue-views server))
{
	my $database = $page =~ tr/-/_/r;

	$node->safe_psql('postgres', "create database $database");
	$node->safe_psql($database, 'create extension qlog');
	page_sql_ok($node, $database, "doc/reference/$page.md");
}
$node->stop;
done_testing();
