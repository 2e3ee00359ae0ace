# The console installs as its page says, from a packed file and from a git URL, and runs without the source. Its command line.
# Needs: git systemd
# Needs from npm: npm@12
# Needs the console

use strict;
use warnings;

use HTTP::Tiny;
use IPC::Run ();
use JSON::PP;
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my $inputs = "$ENV{TEST_INPUTS}/console";
my $console;

END { local $?; $console->kill_kill(grace => 1) if $console; }

# Nothing is fetched: the cache has the packages that build the console.
local @ENV{qw(npm_config_offline npm_config_audit npm_config_update_notifier npm_config_cache npm_config_registry)} =
  ('true', 'false', 'false', "$dir/cache", slurp_file("$inputs/registry") =~ s/\s+$//r);
local @ENV{qw(GIT_AUTHOR_NAME GIT_COMMITTER_NAME EMAIL url)} = (qw(test test test@example.org), "file://$dir/qlog");

sub shell { return system_or_bail('sh', '-ec', "cd '$dir'; $_[0]"); }

shell("mkdir -p qlog/src qlog/build; cp -r '$inputs/console-cache' cache; cp -r '$inputs/console' qlog/src");
shell("cd qlog; git init -q; git add .; git commit -qm source; cp '$inputs/qlog-console.tgz' build");

# The newest npm allows less by default than the one that comes with Node.js.
my $npm = (run_command([ 'node', '-p', 'require.resolve("npm/package.json")' ]))[0] =~ s{package\.json$}{bin/npm-cli.js}r;
my @installs = map { $_->{code} =~ /^npm (install .*)/mg } page_blocks('doc/operations/console.md', 'sh');

is(scalar @installs, 2, 'the page shows two ways to install');
shell("node '$npm' --prefix packed $installs[0]");
shell("node '$npm' --prefix cloned $installs[1]");
shell('rm -rf qlog cache');

my ($packed, $cloned) = map { (grep { -x } "$dir/$_/bin/qlog-console", "$dir/$_/node_modules/.bin/qlog-console")[0] } qw(packed cloned);
my $node = QlogNode->started('main');
my ($host, $port) = ($node->host, $node->port);

$node->sql(q{create database "my shop"});
$node->safe_psql('my shop', q{create extension qlog; select queue_push('orders', '1')});

# Returns the queues that a console lists.
sub queues_of
{
	my $printed = '';

	$console = IPC::Run::start([ @_, '--port=0', '--timeout=600' ], '<', '/dev/null', '>', \$printed, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));
	$console->pump until $printed =~ /\n/;

	my ($address, $token) = $printed =~ m{^Open (http://127\.0\.0\.1:\d+/)#token=(\w+)$} or die "it printed $printed";
	my $http = HTTP::Tiny->new(timeout => $PostgreSQL::Test::Utils::timeout_default, default_headers => { 'X-Qlog-Token' => $token });
	my ($script) = $http->get($address)->{content} =~ /<script type="module" src="(.*?)"/;
	my $queues = $http->get("$address$script")->{success} && $http->get("${address}api/queues")->{content};

	$console->kill_kill;
	undef $console;
	return join ' ', map { "$_->{queue}=$_->{depth}" } @{ decode_json($queues) };
}

is(queues_of($packed, "host=$host port = $port dbname='my shop'"), 'orders=1', 'from the packed file, with keywords');
is(queues_of($cloned, "postgresql:///my%20shop?host=$host&port=$port"), 'orders=1', 'from git, with a URI');
{
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($host, $port, 'postgres');

	is(queues_of($packed), '', 'with the PG variables');
	is(queues_of($packed, 'my shop'), 'orders=1', 'with the name of a database');

	my ($version) = $node->sql('select qlog_version()');

	command_like([ $packed, '--version' ], qr/^qlog-console \Q$version\E\.\d+$/, 'it has the version of the extension');
	command_like([ $packed, '--help' ], qr/--read-only/, '--help');
	command_fails_like([ $packed, @$_[ 1 .. $#$_ ] ], $_->[0], "@$_[1 .. $#$_] is refused")
	  foreach [ qr/Unknown option/, '--readonly' ], [ qr/--port must be a number/, '--port=http' ], [ qr/--timeout must be a number/, '--timeout=0' ],
	  [ qr/--public-url must look like/, '--public-url=/qlog' ], [ qr/too many arguments/, 'a', 'b' ], [ qr/is malformed/, "dbname='shop" ],
	  [ qr/not supported/, 'service=shop' ], [ qr/give one host/, "host=$host,$host" ];

	local $ENV{QLOG_CONSOLE_TOKEN} = 'short';
	command_fails_like([$packed], qr/at least 16/, 'a short token is refused');
}

# The manual's unit, with the path of this installation and a free port.
{
	my $http_port = PostgreSQL::Test::Cluster::get_free_port();
	my $unit = example_block('qlog-console.service')->{code} =~ s{/usr/local/bin/qlog-console}{$packed}r =~ s/5480/$http_port/r;
	my $printed = '';

	append_to_file("$dir/qlog-console.service", $unit);
	ok(IPC::Run::run([ 'systemd-analyze', 'verify', "$dir/qlog-console.service" ], '&>', \my $complaints), 'systemd accepts the unit');
	unlike($complaints, qr/qlog-console/, 'and knows all its lines');
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($host, $port, 'my shop');
	$console = IPC::Run::start([ split ' ', ($unit =~ /^ExecStart=(.*)/m)[0] ], '<', '/dev/null', '>', \$printed, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));
	$console->pump until $printed =~ /\n/;
	is(HTTP::Tiny->new->get("http://127.0.0.1:$http_port/healthz")->{content}, "ok\n", 'its command answers a probe, and says no more');
	$console->signal('TERM');
	ok($console->finish, 'and ends with status 0 at SIGTERM');
	undef $console;
}
like(slurp_file("$dir/packed/lib/node_modules/qlog-console/dist/LICENSES.txt"), qr/== pg .*== react .*Permission is hereby granted/s, 'it has the licences of its libraries');
$node->stop;

done_testing();
