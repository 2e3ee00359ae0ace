# At the first start of a container, a user's init script can use qlog or create it, whatever the script's name.
# This runs src/packaging/container/init.sh on a plain server. long/580_images runs it in the images.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $packaging = "$ENV{TEST_INPUTS}/src/packaging";
my $scratch = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my %qlog_scripts = (production => "$scratch/production.sql", development => "$packaging/container/dev.sql");
my ($functions) = slurp_file("$ENV{TEST_INPUTS}/test/containers/entrypoint.sh") =~ /^(docker_process_sql\(.*^\}\n)/ms;
my $starts = 0;

append_to_file($qlog_scripts{production}, slurp_file("$packaging/Containerfile") =~ /echo '(CREATE EXTENSION [^']*)'/);

# Runs the init scripts of an image in a new database. Returns the database, and the errors.
sub first_start
{
	my ($image, $name, $sql) = @_;
	my $database = 'shop' . ++$starts;
	my $directory = "$scratch/$database";

	mkdir $directory or die $!;
	append_to_file("$directory/$name", $sql) if defined $name;
	$node->sql("create database $database template template0");
	local @ENV{qw(PGHOST PGPORT POSTGRES_DB)} = ($node->host, $node->port, $database);
	my $succeeded = IPC::Run::run(
		[ 'bash', '-eo', 'pipefail', '-c', qq{$functions . "\$@"}, '-', "$packaging/container/init.sh", $qlog_scripts{$image}, $directory ],
		'<', \undef, '>', \my $output, '2>', \my $errors);
	return ($database, $succeeded ? '' : $errors);
}

my $extensions = q{select string_agg(extname || ' in ' || extnamespace::regnamespace, ', ' order by extname) from pg_extension where extname ~ 'qlog'};
my $all = 'qlog in qlog, qlog_jobs in qlog, qlog_own_schema in qlog';
my $dump = "CREATE SCHEMA qlog;\nCREATE EXTENSION IF NOT EXISTS qlog WITH SCHEMA qlog;\nSELECT qlog.queue_create('mail');";

foreach my $case (
	[ 'production', undef, undef, 'qlog in public' ],
	[ 'production', '0.sql', "-- CREATE EXTENSION qlog;\nSELECT queue_create('mail');", 'qlog in public' ],
	[ 'production', '00-creates.sql', "CREATE EXTENSION qlog;\nSELECT queue_create('mail');", 'qlog in public' ],
	[ 'production', 'z-creates.sql', "create extension \"qlog\";\nSELECT queue_create('mail');", 'qlog in public' ],
	[ 'production', '01-dump.sql', $dump, 'qlog in qlog' ],
	[ 'production', '01-moves.sql', "CREATE EXTENSION qlog_own_schema;\nCREATE EXTENSION qlog_jobs SCHEMA qlog;", $all ],
	[ 'production', '20-other.sql', "SELECT queue_create('mail');\nCREATE DATABASE other;\n\\c other\nCREATE EXTENSION qlog;", 'qlog in public' ],
	[ 'development', '01-uses.sql', "CREATE DATABASE shop_test;\nSELECT qlog.queue_create('mail');", $all ],
	[ 'development', 'z-creates.sql', "CREATE EXTENSION qlog_own_schema CASCADE;\nSELECT qlog.queue_create('mail');", $all ],
	[ 'development', '01-dump.sql', $dump, $all ])
{
	my ($image, $name, $sql, $expected) = @$case;
	my ($database, $errors) = first_start($image, $name, $sql);

	is($errors, '', "$image: the start with " . ($name // 'no script') . ' succeeds');
	is($node->safe_psql($database, $extensions), $expected, "... and leaves $expected");
}
is($node->safe_psql('shop_test', $extensions), $all, 'in the image for development, a database that a script creates has qlog');

$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->restart;
like((first_start('production'))[1], qr/does not preload qlog.*-c shared_preload_libraries=qlog/s, 'a start without the preload says what to do');
$node->stop;

done_testing();
