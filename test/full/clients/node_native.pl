# The Node.js package with the real pg-native. It is installed under another name, so that TypeORM finds it only here.
# Needs: g++ libpq-dev
# Needs from npm: pg@8 typeorm@1.1.4 postgres@4.4.0 pg-native-source@npm:pg-native@3.9.1

use strict;
use warnings;

use File::Basename;
use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

sub from_node { return (run_command([ 'node', '-p', $_[0] ]))[0] }

my $installed = dirname(dirname(from_node('require.resolve("libpq/package.json")')));
my $home = PostgreSQL::Test::Utils::tempdir;
my $modules = "$home/node_modules";

mkdir $modules or die $!;
system_or_bail('cp', '-r', "$installed/pg-native-source", "$modules/pg-native");
system_or_bail('cp', '-r', "$installed/libpq", "$modules/libpq");
local $ENV{NODE_PATH} = "$modules:$installed";
{
	# With nodedir, the build takes the installed headers of Node.js, and downloads nothing.
	local @ENV{qw(HOME npm_config_nodedir CXXFLAGS)} = ($home, dirname(dirname(from_node('process.execPath'))), '-O0');

	# The pg_config of the test's own PostgreSQL knows no headers.
	symlink '/usr/bin/pg_config', "$home/pg_config" or die $!;
	local $ENV{PATH} = "$home:$ENV{PATH}";
	system_or_bail(qw(npm rebuild libpq --no-update-notifier --prefix), $home);
}
direct_suite_ok(node_test([], 'large/native.test.js'));

done_testing();
