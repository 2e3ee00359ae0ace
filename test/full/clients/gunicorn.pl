# A Producer under gunicorn, whose workers patch the standard library after the application has been imported.
# Needs: python3-psycopg python3-gunicorn python3-gevent

use strict;
use warnings;

use IO::Socket::UNIX;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir_short;
my $web;

END { local $?; $web->kill_kill(grace => 1) if $web; }

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'postgres', $node->sql('select current_user'));
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/deployments";

# Sends a request, and returns the socket from which to read the answer.
sub request
{
	my ($path, $queue) = @_;
	my $socket;

	$node->wait_until(sub { $socket = IO::Socket::UNIX->new(Peer => $path) }, 'gunicorn');
	print {$socket} "GET /$queue HTTP/1.0\r\n\r\n";
	return $socket;
}

sub is_answered
{
	my ($socket) = @_;

	local $SIG{ALRM} = sub { die "no answer from gunicorn\n" };
	alarm $PostgreSQL::Test::Utils::timeout_default;
	my $status = readline $socket;
	alarm 0;
	return ($status // '') =~ / 200 /;
}

foreach my $timeout (undef, '10 min')
{
	my $queue = $timeout ? 'limited' : 'plain';
	my $path = "$dir/$queue";
	my $answered = 0;

	local %ENV = (%ENV, $timeout ? (PRODUCER_TIMEOUT => $timeout) : ());
	$web = IPC::Run::start([ qw(python3 -m gunicorn -k gevent --preload --timeout 0 --bind), "unix:$path", 'web:app' ], '<', \undef, '&>', "$path.log");
	foreach (1 .. 10)
	{
		my @requests = map { request($path, $queue) } 1 .. 20;
		$answered += grep { is_answered($_) } @requests;
	}
	is($answered, 200, "$queue: all requests are answered");
	is($node->sql("select pushed from qlog_stat_queues where queue = '$queue'"), 200, "$queue: and their messages are stored");
	$web->kill_kill(grace => 10);
	undef $web;
}
$node->stop;

done_testing();
