# The recipe for child jobs prints what it says in both languages, as an ordinary role. One of its children dies.
# Needs: python3-psycopg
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
my $dir = PostgreSQL::Test::Utils::tempdir;
my %programs = (python => [qw(python3 -B -)], js => [qw(node --input-type=module)]);

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;

foreach my $language (sort keys %programs)
{
	page_database($node, $language);
	$node->safe_psql($language, 'create extension if not exists qlog_jobs schema qlog');
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'app', $language, "$inputs/doc/clients/python");

	foreach my $block (example_block($language eq 'js' ? 'child_jobs.mjs' : 'child_jobs.py'))
	{
		IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, @{ $programs{$language} } ],
			'<', \$block->{code}, '>', \my $output, '2>', \my $errors, init => sub { chdir $dir });
		is_deeply([ $?, $output ], [ 0, $block->{output} ], "$block->{place} prints what it says") or diag $errors;
	}
}
$node->stop;

done_testing();
