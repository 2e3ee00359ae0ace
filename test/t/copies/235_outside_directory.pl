# A copy of PGDATA on the same machine does not take the original's directory outside PGDATA.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $outside = PostgreSQL::Test::Utils::tempdir() . '/queues';
my $x = QlogNode->started('x', init => { allows_streaming => 1 }, conf => ["qlog.data_directory = '$outside'"]);
my $messages = "select string_agg(payload::text, ' ') from queue_peek('q')";
my $sums = "find '$outside' -type f | sort | xargs md5sum";

sub copy_of
{
	my ($name, $backup) = @_;
	my $node = QlogNode->new($name);

	$node->init_from_backup($x, $backup);
	return $node;
}

$x->sql("create table t(n int); select queue_push('q', '1')");
$x->backup('old');
$x->sql("insert into t select 1 from queue_pop('q', auto_ack => true); begin; insert into t values (2); select queue_push('q', '2'); commit");

my $trial = copy_of('trial', 'old');
ok(!$trial->start(fail_ok => 1), 'a restored backup does not start beside the original');
$x->stop;
my $before = qx($sums);
ok(!$trial->start(fail_ok => 1), 'nor while that is stopped');
like(slurp_file($trial->logfile), qr/belongs to the server in "\Q@{[ $x->data_dir ]}\E".*HINT:  Give this server its own copy/s,
	'it names the cause and the remedy');
is(scalar qx($sums), $before, 'and has changed nothing');

my $pgdata = $x->data_dir;
rename $pgdata, "$pgdata.kept" or die $!;
rename $trial->data_dir, $pgdata or die $!;
ok(!$x->start(fail_ok => 1), 'nor in the place of the original');
like(slurp_file($x->logfile), qr/was not restored with this backup.*HINT:  Restore a copy/s, 'which it says too');
is(scalar qx($sums), $before, 'without a change');
rename $pgdata, $trial->data_dir or die $!;
rename "$pgdata.kept", $pgdata or die $!;

$x->backup_fs_cold('cold');
system_or_bail('cp', '-a', $outside, "$outside.copy");

# In a snapshot, files keep their identity. A hard link to the lock file is as near as a test gets.
unlink "$outside.copy/LOCK" or die $!;
link "$outside/LOCK", "$outside.copy/LOCK" or die $!;
my $own = copy_of('own', 'cold');
$own->append_conf('postgresql.conf', "qlog.data_directory = '$outside.copy'");
foreach my $node ($own, $x)
{
	$node->start;
	is($node->sql($messages), 2, $node->name . ' has the message, in a directory of its own');
	$node->stop;
}

$x->backup_fs_cold('moved');
my $heir = copy_of('heir', 'moved');
unlink $x->data_dir . '/qlog.witness' or die $!;
$heir->start;
is($heir->sql($messages), 2, 'a copy that replaces the original takes its directory');
$heir->stop;

foreach my $site (qw(journal checkpoint))
{
	$x = QlogNode->started($site, init => { allows_streaming => 1 }, conf => ["qlog.${site}_directory = '$outside.$site'"]);
	$x->sql("select queue_push('q', '1')");
	$x->backup('copy');
	$x->stop;

	my $copy = copy_of("${site}_copy", 'copy');
	ok(!$copy->start(fail_ok => 1), "a copy does not take the original's $site");
	like(slurp_file($copy->logfile), qr/its own copy of the directory, in "qlog.${site}_directory"/, 'and names that setting');
	$x->start;
	is($x->sql($messages), 1, 'the original goes on');
	$x->stop;
}

done_testing();
