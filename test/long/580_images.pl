# Builds each image of src/packaging/Containerfile, and runs it as compose.yaml and doc/install.md say.
#
# Needs: buildah mmdebstrap iproute2 e2fsprogs python3-psycopg
# Needs from conda-forge: docker-compose
# Needs root

use strict;
use warnings;

use QlogContainers;

use IPC::Run ();
use JSON::PP;
use PostgreSQL::Test::Utils;
use QlogPage;
use Test::More;

plan skip_all => 'needs root and micromamba' unless $> == 0 && $ENV{TEST_CONDA};

QlogContainers::set_up();

my $source = $ENV{TEST_SOURCE};
my $scratch = PostgreSQL::Test::Utils::tempdir;
my $page = join '', map { slurp_file("$source/doc/$_") } qw(install.md examples/kubernetes_workers.yaml examples/cloudnativepg_cluster.yaml);
my $compose = "$ENV{TEST_CONDA}/bin/docker-compose";
my %services = %{ decode_json(output_of($compose, '-f', "$source/src/packaging/compose.yaml", qw(config --format json)))->{services} };
my %client = $page =~ /^export (.*)/m ? map { split /=/ } split ' ', $1 : die 'the page sets no variables';
my @client = (QlogContainers::in_network(), 'env', 'PGPORT=5432', map { "$_=$client{$_}" } keys %client);

sub psql { my ($database, @arguments) = @_; return output_of(@client, qw(psql -XAtq -v ON_ERROR_STOP=1 -d), $database, @arguments) }
sub sql { my ($database, @statements) = @_; return psql($database, map { ('-c', $_) } @statements) }
sub holds { my ($condition) = @_; return await(sub { sql('shop', "SELECT $condition") eq 't' }) }

sub file_with
{
	my ($name, $text) = @_;

	append_to_file("$scratch/$name", $text);
	return "$scratch/$name";
}

sub start_server
{
	my ($image, %options) = @_;
	my $server = QlogContainers->new($image, environment => $services{server}{environment}, %options)->start;
	my (undef, @probe) = @{ $services{server}{healthcheck}{test} };

	await(sub { eval { $server->run(@probe) } }) or die "the server does not start:\n", $server->output;
	return $server;
}

sub start_service
{
	my ($name) = @_;
	my $service = $services{$name};

	return QlogContainers->new(QlogContainers::build($service->{build}{target}), %$service{qw(environment command)})->start;
}

sub dumps_messages_ok
{
	my ($container, $image) = @_;

	sql('shop', q{SELECT qlog.queue_push('dumped', '1')});
	my $dump = $container->run('pg_dump', "host=127.0.0.1 user=postgres password=$client{PGPASSWORD} dbname=shop");
	return like($dump, qr/^message\tdumped\t/m, "pg_dump carries a message in $image");
}

my $disk = QlogContainers::nearly_full_disk();
my $mount_point = $services{server}{volumes}[0]{target};

# Returns the argument for a new volume on the nearly full disk.
sub volume
{
	my ($name) = @_;

	mkdir "$disk/$name" or die $!;
	chmod 01777, "$disk/$name";
	return "$disk/$name:$mount_point";
}

like(output_of('df', '--output=pcent', $disk), qr/ 9[01]%/, 'the disk is 90% full');
my ($major) = slurp_file("$source/src/packaging/Containerfile") =~ /^ARG BASE=\S+:(\d+)/m;
is_deeply([ $page =~ / -v \w+:(\S+)/g ], [ ($major < 18 ? "$mount_point/data" : $mount_point) x 2 ], "the manual's volumes fit the default base");


# ---- The image for development, with the services of Compose

my $dev = QlogContainers::build($services{server}{build}{target});
my $volume = volume('dev');
my $script = file_with('0.sql', "CREATE DATABASE early;\n\\connect early\nSELECT queue_create('early');");
chmod 0644, $script;
my $server = start_server($dev, volumes => [ $volume, "$script:/docker-entrypoint-initdb.d/0.sql:ro" ]);

my @python = (@client, "PYTHONPATH=$source/src/clients/python", qw(/usr/bin/python3 -B -u));
is(output_of(@python, file_with('shop.py', (page_blocks('README.md', 'python'))[0]{code})), 'hello', "the README's program runs its job");
is(sql('early', 'SELECT queue FROM qlog_queues'), 'early', 'an init script has used qlog in a database that it has created');
is(sql('shop', q{SELECT string_agg(current_setting('qlog.' || kind || '_memory'), ' ') FROM unnest('{state,index,dedup}'::text[]) AS kind}),
	'32MB 8MB 8MB', "the settings for memory are the manual's");

sql('shop', 'CREATE ROLE app LOGIN CREATEDB', 'SET ROLE app', 'CREATE DATABASE test_shop');
foreach my $database (qw(shop postgres test_shop))
{
	is(sql($database, "SELECT state FROM ${_}job_status('probe', ${_}queue_push('probe', '1'))"), 'ready', "$database has ${_}queue_push and ${_}job_status")
	  foreach 'qlog.', '';
}
is(sql('test_shop', 'SET ROLE app', q{SELECT state FROM job_status('own', queue_push('own', '1'))}), 'ready', '... also for an ordinary owner');

psql('shop', '-f', "$source/doc/examples/tour.sql");
my $python = IPC::Run::start([ @python, "$source/doc/examples/tour.py" ], '&>', "$scratch/python.out");
ok(holds(q{count(*) = 1 FROM qlog_messages WHERE state = 'dead' AND last_error ~ 'bad address'}), "the tour's worker in Python makes its dead letter");
$python->kill_kill;
like(slurp_file("$scratch/python.out"), qr/^mail to ann@/m, '... and sends its mail');

# A job outlasts its container, even one that is killed.
sql('shop', q{SELECT queue_push('mail', '{"to": "eve@example.com"}')});
$server->remove;
$server = start_server($dev, volumes => [$volume]);
my $worker = start_service('worker');
ok(await(sub { $worker->output =~ /^mail to eve@/m }), "the example worker runs a job that the volume's first container took");
ok(holds(q{count(*) = 0 FROM qlog_messages WHERE payload->>'to' ~ 'eve'}), '... and acknowledges it');
$worker->remove;

sql('shop', q{SELECT queue_push('mail', '{"to": "joe@example.com"}')});
$worker = QlogContainers->new(
	'localhost/qlog-worker',
	environment => \%client,
	volumes => [ file_with('tour.mjs', example_block('tour.mjs')->{code}) . ':/app/tour.mjs:ro' ],
	command => [qw(node tour.mjs)]);
chmod 0644, "$scratch/tour.mjs";
$worker->start;
ok(await(sub { $worker->output =~ /^mail to joe@/m }), "the tour's worker in Node.js sends its mail");
$worker->remove;

my ($command) = $page =~ /^ +command: \[(.*)\]$/m;
my ($probed_port) = $page =~ /httpGet: \{port: (\d+)\}/;
$worker = QlogContainers->new('localhost/qlog-worker', environment => \%client, command => [ split /, /, $command =~ tr/"//dr ])->start;
ok(await(sub { eval { $worker->run('node', '-e', "fetch('http://127.0.0.1:$probed_port/').then((r) => console.log(r.status))") eq '200' } }),
	"the Deployment's command answers its probe");
$worker->remove;

my $console = start_service('console');
ok(await(sub { $console->output =~ /^Open / }), 'the console starts');
my ($address, $token) = $console->output =~ /^Open (\S+)#token=(\S+)/;
is($address, "http://127.0.0.1:$services{console}{ports}[0]{published}/", '... and prints the address that Compose publishes');
like($console->run('node', '-e', "fetch('${address}api/queues', { headers: { 'X-Qlog-Token': '$token' } }).then((r) => r.text()).then(console.log)"),
	qr/"mail"/, '... and lists the queues');
$console->remove;
dumps_messages_ok($server, 'the image for development');


# ---- The image for production, which must behave as it did in 1.3

$server->remove;
$server = start_server(QlogContainers::build(), volumes => [ volume('default') ]);
ok(!eval { sql('shop', q{SELECT queue_push('mail', '1')}) }, 'with the default marks, this disk is too full');
like($@, qr/qlog\.disk_high_pct/, '... as the error says');
sql('shop', 'ALTER SYSTEM SET qlog.disk_high_pct = 100', 'SELECT pg_reload_conf()');
ok(await(sub { eval { sql('shop', q{SELECT queue_push('mail', '1'), public.queue_push('mail', '2')}) } }), 'qlog is in the schema public');
$server->run('pg_dump', '--host=127.0.0.1', '--file', "$mount_point/shop.sql", "user=postgres password=$client{PGPASSWORD} dbname=shop");

my ($upgrade) = grep { /CREATE EXTENSION/ } map { $_->{code} } page_blocks('doc/install.md', 'sql');
is(sql('shop', $upgrade, q{SELECT count(*) FROM qlog.queue_pop('mail', 2)}), 2, "the manual's CREATE EXTENSION keeps the messages");
sql('shop', 'CREATE DATABASE other');
is(sql('other', 'CREATE EXTENSION qlog', 'SELECT count(*) FROM public.qlog_queues'), 0, 'a new database can create qlog itself');
dumps_messages_ok($server, 'the image for production');
$server->remove;

$server = start_server($dev, volumes => [$volume]);
sql('shop', 'CREATE DATABASE restored TEMPLATE template0');
psql('restored', '-f', "$disk/default/shop.sql");
is(sql('restored', 'SELECT queue FROM qlog_queues'), 'mail', 'its dump restores in the image for development');
$server->remove;


# ---- The extension image, mounted into a plain server as CloudNativePG does

my $files = QlogContainers::extension_files();
my ($libraries) = $page =~ /ld_library_path: \[(\w+)\]/;
my %plain = (
	environment => { %{ $services{server}{environment} }, LD_LIBRARY_PATH => "/extensions/qlog/$libraries" },
	volumes => [ volume('plain'), "$files:/extensions/qlog:ro" ]);
$server = start_server('localhost/base-postgres', %plain);
append_to_file(glob("$disk/plain/*/docker/postgresql.conf"), <<'SETTINGS');
extension_control_path = '$system:/extensions/qlog/share'
dynamic_library_path = '$libdir:/extensions/qlog/lib'
shared_preload_libraries = 'qlog'
qlog.disk_high_pct = 100
SETTINGS
$server->remove;
$server = start_server('localhost/base-postgres', %plain);
is($server->run(qw(find /usr -name qlog* -o -name liblmdb*)), '', 'the plain server has neither qlog nor LMDB');
sql('shop', $upgrade);
is(sql('shop', q{SELECT state FROM qlog.job_status('jobs', qlog.queue_push('jobs', '[42]'))}), 'ready', 'it finds the extensions in the mounted image');
is(sql('shop', q{SELECT payload, qlog.queue_ack(lease_id) FROM qlog.queue_pop('jobs')}), '[42]|1', '... and runs a job');
dumps_messages_ok($server, 'the extension image');

done_testing();
