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

$x->backup_fs_cold('cold');
system_or_bail('cp', '-a', $outside, "$outside.copy");
my $own = copy_of('own', 'cold');
$own->append_conf('postgresql.conf', "qlog.data_directory = '$outside.copy'");
$_->start foreach $own, $x;
is($_->sql($messages), 2, $_->name . ' has the message, in a directory of its own') foreach $own, $x;
$_->stop foreach $own, $x;

$x->backup_fs_cold('moved');
my $heir = copy_of('heir', 'moved');
unlink $x->data_dir . '/qlog.witness' or die $!;
$heir->start;
is($heir->sql($messages), 2, 'a copy that replaces the original takes its directory');

done_testing();
