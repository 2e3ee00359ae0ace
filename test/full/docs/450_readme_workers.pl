# The README's programs, and the tour of doc/examples with its two workers, do what they say, as an ordinary role after the README's installation.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my %tour = (python => 'tour.py', js => 'tour.mjs');
my %programs = (python => [ 'python3', "$dir/worker.py" ], js => [ 'node', "$dir/worker.mjs" ]);
my %workers;

END { local $? = $?; $_->kill_kill(grace => 1) foreach values %workers; }

mkdir "$dir/node_modules";
symlink "$ENV{TEST_INPUTS}/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;

# The README's commands run in the source tree. The driver is installed already.
{
	my (undef, $installation) = page_blocks('README.md', 'sh');

	page_database($node, 'shop');
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');
	my ($push) = $installation->{code} =~ /^(psql -c .*)\n\z/m or die 'the installation ends with no call';
	is((run_command([ 'sh', '-ec', $push ]))[1], '', "$installation->{place} pushes without a schema");
	is($node->safe_psql('shop', 'select queue, ready from qlog_stat_queues'), 'q|1', 'the message waits');

	local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
	foreach my $language (sort keys %programs)
	{
		my ($example) = page_blocks('README.md', $language);
		my $file = $programs{$language}[1] =~ s{worker(?=\.\w+$)}{readme}r;

		append_to_file($file, $example->{code});
		is_deeply([ run_command([ $programs{$language}[0], $file ]) ], [ $example->{output} =~ s/\n$//r, '' ], "$example->{place} prints what it says");
	}
}

# Each language has a database of its own, so that both wait for their retries at the same time.
foreach my $language (sort keys %programs)
{
	page_database($node, $language);
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', $language);
	local @ENV{qw(PYTHONPATH PYTHONUNBUFFERED)} = ("$ENV{TEST_INPUTS}/doc/clients/python", 1);

	block_sql_ok($node, $language, example_block('tour.sql'), 'app');
	append_to_file($programs{$language}[1], example_block($tour{$language})->{code});
	append_to_file("$dir/$language.log", '');
	$workers{$language} = IPC::Run::start($programs{$language}, '<', '/dev/null', '&>', "$dir/$language.log");
}

# Threads print side by side, so neither a mail nor a failure need begin a line.
foreach my $language (sort keys %programs)
{
	my $messages = q{select state, payload->>'to', last_error ~ 'bad address' from qlog.qlog_messages where headers is null order by state};
	my $expected = "dead|nobody|t\ndelayed|bob\@example.com|";

	$node->wait_until(sub { $node->safe_psql($language, $messages) eq $expected }, 'the dead letter and the delayed message');
	$node->wait_until(sub { slurp_file("$dir/$language.log") =~ /mail to boss/m }, 'the periodic job');
	is($node->safe_psql($language, 'select attempts from qlog.qlog_dead_letters'), 4, "$language: the bad address had three retries");
	is(join(' ', slurp_file("$dir/$language.log") =~ /message \S+ failed: queue "mail", attempt (\d+)/mg), '1 2 3 4', "$language: each failure names its attempt");

	# The worker still runs when the reader corrects the dead letter.
	$node->safe_psql($language, q{
		with dead as (delete from qlog.qlog_messages where state = 'dead' returning queue)
		select qlog.queue_push(queue, '{"to": "nobody@example.com"}') from dead});
	$node->wait_until(sub { slurp_file("$dir/$language.log") =~ /mail to nobody\@/m }, 'the corrected mail');
	$workers{$language}->signal('INT');
	ok((delete $workers{$language})->finish, "$language: Ctrl-C stops the worker");
	is(scalar(() = slurp_file("$dir/$language.log") =~ /mail to ann/mg), 1, "$language: Ann gets one mail");
}
$node->stop;

# Now that the server is down, each try to connect gets one line.
{
	local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
	append_to_file("$dir/outage.log", '');
	$workers{js} = IPC::Run::start($programs{js}, '<', '/dev/null', '&>', "$dir/outage.log");
}
$node->wait_until(sub { slurp_file("$dir/outage.log") =~ /^trying again.*^trying again/ms }, 'two tries to connect');
(delete $workers{js})->kill_kill(grace => 1);
like(slurp_file("$dir/outage.log"), qr/\A(?:[a-z, ]*trying again: .*connect E[A-Z]+ .*\n)+\z/, 'js: an outage logs no stacks');

done_testing();
