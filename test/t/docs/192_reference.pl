# The reference describes every object, argument, column and setting, and its examples print what it shows.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $renewed = PostgreSQL::Test::Utils::tempdir;

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
ok(IPC::Run::run([ $^X, "$inputs/test/docs/reference.pl", "$inputs/doc", $renewed ], '2>', \my $faults), 'the examples run');
is($faults, '', 'the reference is complete');
foreach my $path ('reference.md', 'reference')
{
	IPC::Run::run([ 'diff', '-ru', "$inputs/doc/$path", "$renewed/$path" ], '>&', \my $difference);
	is($difference, '', qq{doc/$path is up to date ("make reference" renews it)});
}
$node->stop;
done_testing();
