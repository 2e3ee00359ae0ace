# Outcomes, status and flows in both packages, for an ordinary role, with the two extensions in different schemas off the search path.
# Needs: python3-psycopg python3-psycopg2
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

page_database($node, 'shop');
$node->safe_psql('shop', 'set role app; create schema "Some jobs"; create table done (n int)');
local @ENV{qw(SUPERUSER PGHOST PGPORT PGDATABASE PYTHONPATH)} =
  ($node->sql('select current_user'), $node->host, $node->port, 'shop', "$inputs/doc/clients/python");

sub program_ok
{
	my ($what, @command) = @_;

	local $ENV{PGUSER} = 'app';
	ok(IPC::Run::run(\@command, '<', \undef, '>', \my $printed, '2>', \my $errors), $what);
	diag $printed, $errors if $?;
	return $printed;
}

program_ok('Python', 'python3', "$inputs/test/clients/jobs/test_jobs.py");

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs/test/clients/jobs/jobs.mjs' .");
program_ok('Node.js', 'node', "$home/jobs.mjs");

sub example_ok
{
	my ($block, $command, $file) = @_;

	append_to_file("$home/$file", $block->{code});
	return is(program_ok("$block->{place} runs", $command, "$home/$file"), $block->{output}, 'and prints what it says');
}

foreach my $n (0, 1)
{
	example_ok((page_blocks('doc/howto/results.md', 'python'))[$n], 'python3', "page_$n.py");
	example_ok((page_blocks('doc/howto/results.md', 'js'))[$n], 'node', "page_$n.mjs");
}

# The page on long jobs has a database of its own.
page_database($node, 'long');
page_sql_ok($node, 'long', 'doc/howto/long-jobs.md', 'app');
foreach my $n (0 .. 2)
{
	local $ENV{PGDATABASE} = 'long';
	example_ok((page_blocks('doc/howto/long-jobs.md', 'python'))[$n], 'python3', "long_$n.py");
	example_ok((page_blocks('doc/howto/long-jobs.md', 'js'))[$n], 'node', "long_$n.mjs");
}
is($node->safe_psql('long', q{select string_agg(distinct points || ' ' || status, ', ') from accounts}), '20 active, 20 new', 'its jobs have done their work once');
$node->stop;

done_testing();
