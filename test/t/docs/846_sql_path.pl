# The test of doc/howto/testing.md has stable output, and the whole worker of doc/howto/other-languages.md does what the page says.
# Needs: python3-psycopg

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $worker;

END { local $? = $?; $worker->kill_kill(grace => 1) if $worker; }

page_database($node, 'regress');
page_sql_ok($node, 'regress', 'doc/howto/testing.md#test-with-pg_regress', 'app');

mkdir "$dir/sql" or die $!;
append_to_file("$dir/sql/billing.sql", (page_blocks('doc/howto/testing.md#test-with-pg_regress', 'sql'))[0]{code});
{
	local $ENV{PGPORT} = PostgreSQL::Test::Cluster::get_free_port();
	delete local @ENV{qw(PGHOST PGDATABASE)};
	my $succeeded = IPC::Run::run([ 'sh', '-ec', (page_blocks('doc/howto/testing.md#test-with-pg_regress', 'sh'))[0]{code} ],
		'<', \undef, '&>', \my $output, init => sub { chdir $dir });

	ok($succeeded, 'the second run of pg_regress has the output of the first') or diag $output;
	unlike(slurp_file("$dir/expected/billing.out"), qr/ERROR/, '... without an error');
}

page_database($node, 'shop');
page_sql_ok($node, 'shop', "doc/howto/$_.md", 'app') foreach qw(outcomes sql-worker);
{
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');
	$worker = IPC::Run::start([ 'python3', '-c', (page_blocks('doc/howto/other-languages.md', 'python'))[0]{code} ], '<', '/dev/null');
}
ok($node->poll_query_until('shop', q{select string_agg(state || attempt, '') = 'dead3' from qlog_messages where queue = 'shipping'}),
	'the bad order is a dead letter after three attempts');
is($node->safe_psql('shop', 'select order_id from reservation order by 1'), "1\n2", 'each order is reserved once');
is($node->safe_psql('shop', q{select order_id, result from parcel, job_outcomes where queue = 'shipping'}), '1|"shipped"', 'the good order has shipped');
$worker->kill_kill(grace => 1);
undef $worker;
$node->stop;

done_testing();
