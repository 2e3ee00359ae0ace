# Outcomes, status and flows in both packages, for an ordinary role, with the two extensions in different schemas off the search path.
# Needs: python3-psycopg python3-psycopg2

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
local @ENV{qw(SUPERUSER PGHOST PGPORT PGDATABASE PYTHONPATH PYTHONDONTWRITEBYTECODE)} =
  ($node->sql('select current_user'), $node->host, $node->port, 'shop', "$inputs/doc/clients/python", 1);

sub program_ok
{
	my ($what, @command) = @_;

	local $ENV{PGUSER} = 'app';
	ok(IPC::Run::run(\@command, '<', \undef, '>', \my $printed, '2>', \my $errors), $what);
	diag $printed, $errors if $?;
	return $printed;
}

program_ok('Python', 'python3', "$inputs/test/clients/jobs/test_jobs.py");
$node->stop;

done_testing();
