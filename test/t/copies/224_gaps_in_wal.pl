# Copies that are rolled forward with later WAL. That is complete if the server has replicated, and refused otherwise. Work behind
# a gap that does not fit the state can be given up too.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

my $images = PostgreSQL::Test::Utils::tempdir;
my $servers = 0;

# A copy of an image with the WAL that a server has now.
sub rolled
{
	my ($image, $node, $signal, @conf) = @_;
	my $copy = QlogCopy::of('copy' . $servers++, "$images/$image", "restore_command = 'false'", @conf);

	system_or_bail('cp', glob($node->data_dir . '/pg_wal/0*'), $copy->data_dir . '/pg_wal');
	append_to_file($copy->data_dir . "/$signal", '') if $signal;
	$copy->start;
	$copy->poll_sql('select not pg_is_in_recovery()');
	return $copy;
}

sub push_many { return $_[0]->sql(join '', map { "select queue_push('q', '$_');" } 1 .. $_[1]) }

my $x = QlogNode->started('x', conf => [ 'wal_level = minimal', 'max_wal_senders = 0', 'wal_keep_size = 128MB', 'qlog.disk_reserve = 0' ]);

$x->sql('create table t(n int)');
push_many($x, 10);
$x->kill9_everything;
QlogCopy::directory($x->data_dir, "$images/crashed");
$x->start;
push_many($x, 50);
QlogLine::joint($x, 1);
$x->stop;

my $copy = rolled('crashed', $x, '');
QlogCopy::refused($copy, qr/neither in this server's logs nor in its WAL/, 'crash recovery with the WAL of a server that does not replicate');
QlogCopy::give_up($copy);
is(QlogCopy::depths($copy), 'q=11', 'giving it up leaves the copy, and the work that the WAL carries');
QlogCopy::discard($copy);

# A run without the library leaves a server that may be archived and does not replicate yet, as after an earlier release.
$x->append_conf('postgresql.conf', "wal_level = replica\nshared_preload_libraries = ''");
$x->start;
$x->stop;
$x->append_conf('postgresql.conf', "shared_preload_libraries = 'qlog'");
QlogCopy::directory($x->data_dir, "$images/cold");
foreach my $hot ('on', 'off')
{
	$copy = rolled('cold', $x, 'recovery.signal', "hot_standby = $hot");
	QlogCopy::refused($copy, qr/did not replicate its queues/, "archive recovery before replication began, hot_standby = $hot");
	QlogCopy::give_up($copy);
	is(QlogCopy::depths($copy), 'q=61', 'giving it up leaves the copy');
	QlogCopy::discard($copy);
}

$x->start;
push_many($x, 50);
$x->stop;
$copy = rolled('cold', $x, 'recovery.signal');
is(QlogCopy::depths($copy), 'q=111', 'the WAL of a server that replicates completes the copy');
QlogCopy::discard($copy);

# The queue is created in the gap, and gets a partition behind it.
QlogCopy::directory($x->qlog_dir, "$images/directory");
$x->start;
$x->sql("select queue_push('new', '1')");
$x->restart;
push_many($x, 4);
$x->sql("select queue_push('new', '1', partition => 'p')");
push_many($x, 4);
$x->kill9_everything;
QlogCopy::directory($x->data_dir, "$images/misfit");
QlogCopy::directory("$images/directory", "$images/misfit/qlog");
foreach my $signal ('', 'recovery.signal')
{
	$copy = rolled('misfit', $x, $signal, 'qlog.allow_gap = on');
	is(QlogCopy::depths($copy), 'new=0 q=119', 'an entry that rests on missing work costs no other queue its later work');
	ok($copy->log_contains('at least 1 messages were given up'), 'and its message is counted');
	$copy->append_conf('postgresql.conf', 'qlog.allow_gap = off');
	$copy->restart;
	is(QlogCopy::depths($copy), 'new=0 q=119', 'the next start needs no permission');
	QlogCopy::discard($copy);
}

done_testing();
