# Each listed archive can be had. One that is missing skips its test or fails it, and a changed one always fails it.
#
# The rules are tried on a small repository, whose first commit has an archive that its second removes.
# Needs: git

use strict;
use warnings;

use Digest::SHA 'sha256_hex';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogHistory;
use Test::More;

foreach my $listed (QlogHistory::listed())
{
	subtest "$listed->{kind} of $listed->{version}" => sub {
		ok(-s QlogHistory::archive($listed->{version}, $listed->{kind}), 'is there, with its checksum');
	};
}

my $home = PostgreSQL::Test::Utils::tempdir;
my ($old_sum, $new_sum) = map { sha256_hex($_) } qw(old new);

system_or_bail('sh', '-ec', qq{
	commit() { git add -A; git -c user.name=test -c user.email=test\@example.org commit -qm "\$1"; }
	cd '$home'
	git init -q whole
	cd whole
	printf old >old.tar.xz
	commit first
	rm old.tar.xz
	printf new >new.tar.xz
	mkdir -p test/releases
	cp '$ENV{TEST_INPUTS}/test/releases/history.sh' test/releases
	echo "1.0 clusters \$(git rev-parse HEAD) old.tar.xz $old_sum" >test/releases/history.txt
	echo '1.1 clusters tree new.tar.xz $new_sum' >>test/releases/history.txt
	commit second

	cd ..
	git clone -q --depth 1 'file://$home/whole' shallow
	git clone -q whole changed
	sed -i 's/$old_sum/$new_sum/' changed/test/releases/history.txt
	mkdir source copy
	git -C whole archive HEAD test | tar -x -C source
	git -C whole archive HEAD | tar -x -C copy
	whole/test/releases/history.sh archives copy/build/archives});

# Runs a test that prints an archive, as test/run would in this tree. Returns its verdict and its output.
sub read_archive
{
	my ($tree, $version, %environment) = @_;
	my $test = "pass(slurp_file(QlogHistory::archive('$version', 'clusters'))); done_testing()";
	my @modules = qw(-MPostgreSQL::Test::Utils -MQlogHistory -MTest::More);
	my $scratch = PostgreSQL::Test::Utils::tempdir;

	# PostgreSQL's modules send the message of a test that dies to its log.
	local %ENV = (%ENV, QLOG_NEED_HISTORY => '', %environment);
	local @ENV{qw(TEST_INPUTS TESTDIR TESTDATADIR TESTLOGDIR)} = ("$home/$tree", ($scratch) x 2, "$scratch/tmp_check/log");
	system_or_bail('mkdir', '-p', $ENV{TESTLOGDIR});
	system_or_bail("$home/$tree/test/releases/history.sh", 'archives', "$home/$tree/archives");
	my $passed = IPC::Run::run([ $^X, (map {"-I$_"} @INC), @modules, '-e', $test ], '&>', \my $output);

	return join '', $passed ? 'passed: ' : 'failed: ', $output, map { slurp_file($_) } glob "$ENV{TESTLOGDIR}/*";
}

my $needs_history = qr/"clusters" of release 1\.0 needs a clone with the whole git history/;

subtest 'with the history' => sub {
	like(read_archive('whole', '1.0'), qr/^passed: ok 1 - old/, 'an old archive comes from its commit');
	like(read_archive('whole', '1.1'), qr/^passed: ok 1 - new/, 'the newest comes from the tree');
	like(read_archive('copy', '1.0'), qr/^passed: ok 1 - old/, 'a copy without git reads what it was given');
};

subtest 'without it' => sub {
	foreach my $tree (qw(shallow source))
	{
		like(read_archive($tree, '1.0'), qr/^passed: 1\.\.0 # SKIP .*$needs_history/, "$tree: the test is skipped");
		like(read_archive($tree, '1.0', QLOG_NEED_HISTORY => 1), qr/^failed: .*$needs_history/s, "$tree: or fails");
	}
	like(read_archive('shallow', '1.1'), qr/^passed: ok 1 - new/, 'a shallow clone has the newest archive');
	like(read_archive('source', '1.1'), qr/^passed: 1\.\.0 # SKIP /, 'a source archive has none');
};

subtest 'mistakes are never skipped' => sub {
	like(read_archive('changed', '1.0'), qr/^failed: .*has the checksum $old_sum/s, 'a wrong checksum');
	like(read_archive('whole', '0.9'), qr/^failed: .*does not list/s, 'a version that is not listed');
};

done_testing();
