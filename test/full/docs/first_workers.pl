# doc/python.md and doc/node.md take a reader to a worker that does what they say, as an ordinary role after the README's installation.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use HTTP::Tiny;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $packages = "$ENV{TEST_INPUTS}/doc/clients";
my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'max_connections = 50' ]);
my $worker;

END { local $? = $?; $worker->kill_kill(grace => 1) if $worker; }

my %python = (page => 'doc/python.md', language => 'python', file => 'jobs.py', program => [qw(python3 -B -c)], command => 'python3 -B -m qlog_pg');
my %readers = (
	threads => { %python, section => 'write-a-worker', mails => 1 },
	asyncio => { %python, section => 'with-asyncio' },
	node => {
		page => 'doc/node.md', language => 'js', file => 'jobs.mjs', program => [qw(node --input-type=module -e)],
		command => "node $packages/node/lib/command.js", section => 'write-a-worker', mails => 1 });

foreach my $name (sort keys %readers)
{
	my ($page, $language, $file, $program, $command, $section, $mails) = @{ $readers{$name} }{qw(page language file program command section mails)};
	my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir, PostgreSQL::Test::Cluster::get_free_port());
	my ($push) = page_blocks("$page#push", $language);
	my ($run) = page_blocks("$page#run-it", 'sh');

	mkdir "$dir/node_modules" or die $!;
	symlink "$packages/node", "$dir/node_modules/qlog-pg" or die $!;
	append_to_file("$dir/$file", (page_blocks("$page#$section", $language))[0]{code});
	page_database($node, $name);
	page_sql_ok($node, $name, $page, 'app');

	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH no_proxy)} = ($node->host, $node->port, 'app', $name, "$packages/python", '127.0.0.1');
	ok(IPC::Run::run([ @$program, $push->{code} ], '<', \undef, init => sub { chdir $dir }), "$push->{place} runs");

	$worker = IPC::Run::start([ 'sh', '-c', $run->{code} =~ s/^\S*qlog-worker/exec $command/r =~ s/8080/$port/r ],
		'<', \undef, '>', "$dir/out", '2>', "$dir/log", init => sub { chdir $dir });
	ok($node->poll_query_until($name, 'select is_confirmed from orders'), "$name: the order is confirmed");
	$node->wait_until(sub { HTTP::Tiny->new->get("http://127.0.0.1:$port/")->{success} }, 'the health probe');
	if ($mails)
	{
		$node->safe_psql($name, q{select queue_push('confirmations', '{"order": 2}')});
		ok($node->poll_query_until($name, q{select reason = 'no such order' from qlog_dead_letters}), "$name: a job without its order is rejected");
		is(slurp_file("$dir/out"), "mail to ann\@example.org\n", "$name: Ann gets one mail");
	}
	$worker->signal('TERM');
	ok($worker->finish, "$name: SIGTERM stops the worker") or diag slurp_file("$dir/log");
	undef $worker;
}
$node->stop;

done_testing();
