# Both packages install as their pages say, from a built package and from a git URL. Each installation runs a worker through a kill
# of the server and a failover, with the extension off the search path.
# Needs: git python3-psycopg python3-pip python3-setuptools python3-wheel
# Needs from npm: pg@8 npm@12

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my %workers;

END { local $?; $_->kill_kill(grace => 1) foreach values %workers; }

# Nothing is fetched: psycopg is the system's, and pg lies in a directory above.
local @ENV{qw(PIP_NO_INDEX PIP_NO_DEPS npm_config_offline npm_config_legacy_peer_deps npm_config_audit npm_config_update_notifier npm_config_cache)} =
  (1, 1, 'true', 'true', 'false', 'false', "$dir/cache");
local @ENV{qw(GIT_AUTHOR_NAME GIT_COMMITTER_NAME EMAIL)} = qw(test test test@example.org);

sub shell { return system_or_bail('sh', '-ec', "cd '$dir'; $_[0]"); }

shell("mkdir -p qlog/src/clients; cp -r '$ENV{TEST_INPUTS}/doc/clients/python' '$ENV{TEST_INPUTS}/doc/clients/node' qlog/src/clients");
shell('cd qlog; git init -q; git add .; git commit -qm source');
shell('python3 -m pip wheel --no-build-isolation -w dist qlog/src/clients/python; npm pack ./qlog/src/clients/node');

# The newest npm allows less by default than the one that comes with Node.js.
my $npm = (run_command([ 'node', '-p', 'require.resolve("npm/package.json")' ]))[0] =~ s{package\.json$}{bin/npm-cli.js}r;
my (undef, $page) = page_blocks('doc/reference/packages.md#install', 'sh');
my ($git_source) = $page->{code} =~ /^npm install pg ("git.*)/m or die 'the page has no git URL';
local $ENV{url} = "file://$dir/qlog";

my %sources = (
	python_wheel => '"$(echo dist/qlog_pg-*.whl)[celery]"',
	python_git => "'qlog-pg[celery] \@ git+file://localhost$dir/qlog#subdirectory=src/clients/python'",
	node_tarball => './qlog-pg-*.tgz',
	node_git => $git_source);
my @names = sort keys %sources;

foreach my $name (@names)
{
	my ($install, $types) = $name =~ /^python/
	  ? ('python3 -m pip install --no-build-isolation --target', 'qlog_pg/py.typed')
	  : ("node '$npm' install --prefix", 'node_modules/qlog-pg/index.d.ts');

	shell("$install $name $sources{$name}");
	ok(-e "$dir/$name/$types", "$name is installed with its types");
	ok(-e "$dir/$name/qlog_pg/celery/transport.py", "$name has the transport for Celery") if $name =~ /^python/;
}
shell('rm -rf qlog');
shell('PYTHONPATH=python_wheel python_wheel/bin/qlog-worker --help');

my ($release) = slurp_file("$ENV{TEST_INPUTS}/doc/changelog.md") =~ /^## (\S+)/m;
foreach my $command (qw(python_wheel/bin/qlog-worker node_tarball/node_modules/.bin/qlog-worker))
{
	local $ENV{PYTHONPATH} = "$dir/python_wheel";
	command_like([ "$dir/$command", '--version' ], qr/^qlog-worker \Q$release\E$/, "$command names the release");
}

my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, extension => 0, conf => ['max_connections = 50']);
$primary->sql(q{
	create extension qlog_own_schema cascade;
	create table done (queue text, n int);
	create function work(queue text, n int) returns void language sql
		as 'insert into done values (queue, n); select pg_advisory_xact_lock_shared(1)';
} . join '', map { qq{select qlog.queue_create('$_', '{"lease": "5 s", "retry_limit": -1}');} } @names);
my $standby = $primary->synchronous_standby('standby');

my ($host, @ports) = ($primary->host, $standby->port, $primary->port);
my $conninfo = "host=$host,$host port=$ports[0],$ports[1] dbname=postgres target_session_attrs=read-write";
my %programs = (
	python_wheel => qq{
from qlog_pg import Runner
worker = Runner("$conninfo", {"NAME": lambda job: job.db.execute("SELECT work(%s, %s)", [job.queue, job.payload])}, concurrency=2)
worker.stop_on_signals()
worker.run()},
	python_git => qq{
import asyncio
from qlog_pg import AsyncRunner
async def work(job):
    await (await job.db()).execute("SELECT work(%s, %s)", [job.queue, job.payload])
worker = AsyncRunner("$conninfo", {"NAME": work}, concurrency=2)
worker.stop_on_signals()
asyncio.run(worker.run())},
	node => qq{
import { Runner } from 'qlog-pg';
const servers = [$ports[0], $ports[1]].map((port) => ({ host: '$host', port, database: 'postgres' }));
const worker = new Runner(servers, { NAME: (job) => job.db.query('SELECT work(\$1, \$2)', [job.queue, job.payload]) }, { concurrency: 2 });
worker.stopOnSignals();
await worker.run();});

local $ENV{PGUSER} = $primary->sql('select current_user');
foreach my $name (@names)
{
	my ($command, $file) = $name =~ /^python/ ? ('python3', "$dir/$name/main.py") : ('node', "$dir/$name/main.mjs");

	append_to_file($file, ($programs{$name} // $programs{node}) =~ s/NAME/$name/r);
	$workers{$name} = IPC::Run::start([ $command, $file ], '<', '/dev/null', '&>', $primary->logfile =~ s/\.log$/_$name.log/r);
}

my $pushed = 0;

# Pushes 20 messages to each queue, and kills the server while every handler is in the middle of one.
sub kill_under_the_workers
{
	my $db = QlogWire->to($primary);

	$db->value('select pg_advisory_lock(1)');
	$db->value("select count(qlog.queue_push(queue, ($pushed + n)::text)) from qlog.qlog_queues, generate_series(1, 20) n");
	$pushed += 20;
	$primary->poll_sql("select count(*) from pg_locks where locktype = 'advisory' and not granted", 2 * @names);
	return $primary->kill9_everything;
}

sub done_once_ok
{
	my ($node, $event) = @_;

	$node->poll_sql('select sum(depth) from qlog.qlog_stat_queues', 0);
	is($node->sql("select string_agg(n::text, ' ' order by n) from done where queue = '$_'"), join(' ', 1 .. $pushed), "$_ does each job once over $event")
	  foreach @names;
	return;
}

kill_under_the_workers();
$primary->start;
done_once_ok($primary, 'a kill');

kill_under_the_workers();
$standby->promote;
done_once_ok($standby, 'a failover');

$_->signal('TERM') foreach values %workers;
ok((delete $workers{$_})->finish, "$_ stops at SIGTERM") foreach @names;
$standby->stop;

done_testing();
