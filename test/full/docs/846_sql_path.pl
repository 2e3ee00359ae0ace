# The test of doc/howto/testing.md has stable output, and the workers of doc/howto/other-languages.md and the scripts for qlog_jobs do what they say.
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
	my $succeeded = IPC::Run::run([ 'sh', "$ENV{TEST_INPUTS}/doc/examples/pg_regress.sh" ],
		'<', \undef, '&>', \my $output, init => sub { chdir $dir });

	ok($succeeded, 'the second run of pg_regress has the output of the first') or diag $output;
	unlike(slurp_file("$dir/expected/billing.out"), qr/ERROR/, '... without an error');
}

page_database($node, 'shop');
page_sql_ok($node, 'shop', "doc/howto/$_.md", 'app') foreach qw(results other-languages);
block_sql_ok($node, 'shop', example_block("$_.sql"), 'app') foreach qw(outcomes flows steps);
is( $node->safe_psql('shop', q{
		select queue_purge('scans');
		select count(queue_push('scans', to_json(n))) from generate_series(1, 1000) as n;
		select queue_nack(min(lease_id)) from queue_pop('scans', 1000);
		select count(*), max(attempt) from queue_pop('scans', 1000, auto_ack => true)}) =~ s/\A.*\n//r,
	"1000\n1000\n512|1", 'a batch that fails comes back in halves');

sub start_worker
{
	my ($block) = @_;
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');

	$worker->kill_kill(grace => 1) if $worker;
	$worker = IPC::Run::start([ 'python3', '-c', $block->{code} ], '<', '/dev/null', '>', '/dev/null');
	return;
}

$node->safe_psql('shop', q{select queue_set('letters', 'retry_limit', '0'), queue_push('letters', '{}')});
start_worker(page_blocks('doc/howto/other-languages.md#the-loop', 'python'));
ok($node->poll_query_until('shop', q{select string_agg(state || last_error, '') like 'dead%''to''%' from qlog_messages where queue = 'letters'}),
	'the loop finishes the good letter, and reports the error of the bad one');

block_sql_ok($node, 'shop', comment_blocks('doc/examples/worker_with_steps.py'), 'app');
start_worker(example_block('worker_with_steps.py'));
ok($node->poll_query_until('shop', q{select string_agg(state || attempt, '') = 'dead3' from qlog_messages where queue = 'shipping'}),
	'the bad order is a dead letter after three attempts');
is($node->safe_psql('shop', 'select order_id from reservation order by 1'), "1\n2", 'each order is reserved once');
is($node->safe_psql('shop', q{select order_id, result from parcel, job_outcomes where queue = 'shipping'}), '1|"shipped"', 'the good order has shipped');
$worker->kill_kill(grace => 1);
undef $worker;
$node->stop;

done_testing();
