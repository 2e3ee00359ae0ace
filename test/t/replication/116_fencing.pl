# An old primary that was only paused resumes after its synchronous standby has taken over. It acknowledges nothing. And an old
# primary whose logs go further than the WAL has that tail cut when it rejoins.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', 'autovacuum = off', "qlog.checkpoint_timeout = '1h'");
my $y = QlogLine::standby('y', $x);
my $z = QlogLine::standby('z', $y);

$x->sql("alter system set synchronous_standby_names = 'y'; select pg_reload_conf()");
$x->poll_sql("select sync_state = 'sync' from qlog_stat_replication");
$x->sql('checkpoint');
my @leases = map { $x->sql("select lease_id from queue_pop('o', lease => '1 h')") } 1 .. 3;
my $id = $x->sql("select queue_push('o', '0', delay => '1 h')");
$x->sql("select queue_push('again', '1'); select queue_nack(lease_id) from queue_pop('again')");
my @paused = QlogNode::process_tree($x->postmaster_pid);
kill 'STOP', @paused;
$y->promote;
kill 'CONT', @paused;

$x->sql("set synchronous_commit = local; select queue_push('o', '1', dedup_id => 'twin'), queue_ack($leases[2])");
my %calls = (
	'a push' => "select queue_push('o', '2')",
	'a push with a row' => "insert into t values (1); select queue_push('q', '1')",
	'an ack' => "select queue_ack($leases[0])",
	'a nack' => "select queue_nack($leases[1])",
	'a cancellation' => "select queue_cancel('o', '$id')",
	'a redelivery' => "select queue_pop('again')",
	'a duplicate' => "select queue_push('o', '1', dedup_id => 'twin')",
	'a repeated ack' => "select queue_ack($leases[2])");
my @sessions;
foreach my $what (sort keys %calls)
{
	push @sessions, my $session = QlogWire->to($x);
	$session->send_query($calls{$what});
	$x->poll_sql("select wait_event = 'SyncRep' from pg_stat_activity where pid = " . $session->pid);
	ok($session->busy, "$what is not answered");
}
is($x->sql("select count(*) from queue_peek('o', batch => 100) where position > 20"), 0, 'nor does a consumer see the waiting push');
$x->kill9_everything;
QlogLine::rewind($x, $y);
QlogLine::same($x, $y, 'rewound');
is($x->sql("select count(*) from qlog_leases"), 3, 'nothing that it did alone remains');
$x->stop;

# Here the WAL has not diverged, so no rewind is needed.
$y->sql(q{select queue_create('local', '{"replication": "none"}')});
QlogLine::same($z, $y, 'before the second takeover');
$y->freeze($_) foreach 'background writer', 'walwriter', 'qlog guard', 'qlog checkpointer';
$y->sql('create table flushed()');    # so that the flushed WAL ends with a whole record
$y->sql(q{select queue_push('local', '"only here"');} x 30);
QlogLine::replayed($z, $y);
$y->kill9_everything;
$z->promote;
QlogLine::joint($z, 1 .. 40);
my $mark = -s $y->logfile;
QlogLine::follow($y, $z);
QlogLine::same($y, $z, 'rejoined');
ok($y->log_contains(qr/follows the WAL from entry .* [1-9]\d* bytes cut/, $mark), 'the cut of its tail is told');
is(scalar(map { slurp_file($_) =~ /only here/g } split /\n/, `find @{[ $y->qlog_dir ]} -name '*.cut.*' -type f`), 30, 'and the bytes are kept');
$z->stop;
$y->promote;
QlogLine::agree($y, 'it takes over again');

done_testing();
