# make installcheck passes against a stock server whose superuser has any name, and says at once if qlog is not preloaded.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use QlogSize;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = PostgreSQL::Test::Cluster->new('stock');

# These depend on the role's name, on prepared transactions, or on messages that retention could remove.
my @some = ('REGRESS=install queue_create queue_delete consumer_groups queue_seek only_group definitions prepare', 'ISOLATION=rename');

sub installcheck
{
	my $succeeded = IPC::Run::run([ qw(make -s -C), $dir, 'installcheck', is_release_run() ? () : @some ], '<', \undef, '&>', \my $output);

	return ($succeeded, $output);
}

system_or_bail('sh', '-ec', qq{
	cd '$ENV{TEST_INPUTS}'
	cp -r --parents Makefile qlog.control sql expected test/isolation src/packaging '$dir'});

# The base class would change several settings, so the test writes the configuration itself.
system_or_bail('initdb', '-D', $node->data_dir, qw(-N -A trust -E UTF8 --locale=C.UTF-8 -U), 'The Boss');
$node->append_conf('postgresql.conf', sprintf "listen_addresses = ''\nunix_socket_directories = '%s'\nport = %d", $node->host, $node->port);
local @ENV{qw(PGHOST PGPORT PGUSER)} = ($node->host, $node->port, 'The Boss');

$node->start;
my ($succeeded, $output) = installcheck();
ok(!$succeeded, 'without the preload it fails');
like($output, qr/\ANo test was run: the server has not preloaded qlog.\nAdd qlog to shared_preload_libraries/, 'and says why, before any test');
$node->stop;

# The disk of the tests may be nearly full. Retention comes by often, so that a test which depends on its timing fails each time.
$node->append_conf('postgresql.conf', "shared_preload_libraries = qlog\nqlog.disk_high_pct = 100\nqlog.retention_naptime = 10ms");
$node->start;
($succeeded, $output) = installcheck();
ok($succeeded, 'with the preload it passes') or diag $output, map { slurp_file($_) } glob "$dir/regression.diffs";
is(scalar(() = $output =~ /All \d+ tests passed/g), 2, 'with the regression and the isolation tests');
$node->stop;

done_testing();
