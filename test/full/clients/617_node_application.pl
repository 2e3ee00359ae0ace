# The example application of the Node.js package, from the installed package: its own tests, and then its shop and worker with traces.
# The same installation runs the typed queue of doc/howto/workers.md.
# Needs from npm: pg@8 @opentelemetry/instrumentation-pg@0.80.0 @opentelemetry/sdk-trace@3.2.0 @opentelemetry/context-async-hooks@3.2.0 @opentelemetry/core@3.2.0

use strict;
use warnings;

use HTTP::Tiny;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started('main', conf => ['fsync = off'], extension => 0);
my %running;

END { local $?; $_->kill_kill(grace => 1) foreach values %running; }

# Nothing is fetched: the libraries lie in a directory above.
local @ENV{qw(npm_config_offline npm_config_legacy_peer_deps npm_config_audit npm_config_update_notifier npm_config_cache)} =
  ('true', 'true', 'false', 'false', "$dir/cache");
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PORT)} = ($node->host, $node->port, $node->sql('select current_user'), 'postgres', 0);
system_or_bail('sh', '-ec', "cd '$dir'; npm install --prefix . --install-links '$ENV{TEST_INPUTS}/doc/clients/node'; cp node_modules/qlog-pg/example/* .");
ok(!-l "$dir/node_modules/qlog-pg", 'the package is installed as a copy');
$node->sql(slurp_file("$dir/schema.sql"));

IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, qw(node --test-reporter=tap), "$dir/exports.test.mjs" ], '<', \undef, '&>', \my $printed);
is_deeply([ $?, scalar(() = $printed =~ /^ok /mg) ], [ 0, 4 ], 'its own tests pass') or diag $printed;

my %programs = (shop => ["$dir/shop.mjs"], worker => [ "$dir/node_modules/.bin/qlog-worker", "$dir/worker.mjs" ]);
foreach my $name (keys %programs)
{
	append_to_file("$dir/$name.log", '');
	$running{$name} = IPC::Run::start([ 'node', '--import', "$dir/tracing.mjs", @{ $programs{$name} } ], '<', '/dev/null', '>>', "$dir/$name.log");
}
my $port;
$node->wait_until(sub { ($port) = slurp_file("$dir/shop.log") =~ /port (\d+)\n/ }, 'the shop to listen');
my $http = HTTP::Tiny->new(map { $_ => undef } qw(proxy http_proxy https_proxy));
my $url = "http://127.0.0.1:$port/exports";
sub start_export { return $http->post($url, { content => $_[0] })->{content}; }

my $id = start_export('["north", "south"]');
$node->wait_until(sub { slurp_file("$dir/worker.log") =~ /process export endings/ }, 'the follow-up');
is($http->get("$url/$id")->{content} =~ tr/\n//, 5000, 'the export has all orders');

my ($trace) = slurp_file("$dir/shop.log") =~ m{^trace (\w+): POST /exports}m;
my %spans;
$spans{ s/ (\d+|postgres)$//r }++ foreach map { slurp_file("$dir/$_.log") =~ /^trace $trace: (.*)/mg } keys %programs;
is_deeply([ @spans{ 'send export regions', 'process export regions', 'step export regions', 'process export endings', 'pg.query:INSERT' } ],
	[ 1, 2, 8, 1, 9 ], 'one trace leads from the request to the steps, their statements and the follow-up') or diag explain \%spans;

start_export('["moon"]');
$node->wait_until(sub { slurp_file("$dir/worker.log") =~ /^page the team: export regions: .*moon/m }, 'the hook');
like(slurp_file("$dir/worker.log"), qr/^\{"level":"error".*"queue":"export regions","message_id":"[-\w]{36}","attempt":1\}$/m, 'a death is logged with fields');

my $db = QlogWire->to($node);
my $waiting = "select count(*) from pg_locks where relation = 'orders'::regclass and not granted";
$db->query('begin; lock orders');
$id = start_export('["north"]');
$node->poll_sql($waiting, 1);
is($http->delete("$url/$id")->{content}, 'cancelled', 'a running export is cancelled');
$node->poll_sql($waiting, 0);
$db->query('rollback');
is($http->get("$url/$id")->{content} . ' ' . $node->sql("select count(*) from export_pages where export = '$id'"), 'cancelled 0', 'and writes nothing');

(delete $running{shop})->kill_kill(grace => 1);
$running{worker}->signal('TERM');
ok((delete $running{worker})->finish, 'the worker stops at SIGTERM');

page_database($node, 'page');
@ENV{qw(PGUSER PGDATABASE)} = qw(app page);
foreach my $block (page_blocks('doc/howto/workers.md#define-a-queue-once', 'js'))
{
	IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, qw(node --input-type=module) ],
		'<', \$block->{code}, '>', \my $output, '2>', \my $errors, init => sub { chdir $dir });
	is_deeply([ $?, $output ], [ 0, $block->{output} ], "$block->{place} prints what it says") or diag $errors;
}
$node->stop;

done_testing();
