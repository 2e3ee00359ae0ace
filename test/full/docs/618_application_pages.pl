# The programs on the pages about jobs and schedules print what they say, as an ordinary role after the README's installation.
# Needs: python3-psycopg tzdata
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

# A reader runs all pages of one language in one database.
foreach my $language (sort keys %programs)
{
	page_database($node, $language);
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'app', $language, "$inputs/doc/clients/python");

	$node->safe_psql($language, slurp_file("$inputs/doc/clients/schema.sql"));
	foreach my $block (map { page_blocks("doc/howto/$_.md", $language) } qw(workers failures scheduling order-and-limits))
	{
		IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, @{ $programs{$language} } ],
			'<', \$block->{code}, '>', \my $output, '2>', \my $errors, init => sub { chdir $dir });
		is_deeply([ $?, $output ], [ 0, $block->{output} ], "$block->{place} prints what it says") or diag $errors;
	}
}
$node->stop;

done_testing();
