# A standby is killed at every step of its start, of folding, of trimming the stash and of its promotion.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogMixed;
use Test::More;

my $x = QlogLine::primary('x', "qlog.retention_naptime = '1s'", 'archive_mode = off');
my $y = QlogLine::standby('y', $x);
my $load = QlogMixed->new($x, pause => 0.03);

# Starts the standby, does something, and kills it at the point.
sub kill_at
{
	my ($point, $action) = @_;
	my $mark = -s $y->logfile;

	$y->append_conf('postgresql.conf', "qlog.debug_stop = '$point'");
	$y->start;
	$load->stop if $point eq 'follow-after-fold';
	$action->() if $action;
	$y->wait_until(sub { $y->log_contains("stopped at \"$point\"", $mark) }, $point);
	$y->kill9_everything;
	$y->append_conf('postgresql.conf', "qlog.debug_stop = ''");
	return;
}

$x->sql(q{select queue_create('bulk', '{"compression_level": 0}');
	select queue_push('bulk', repeat('x', 900000)::bytea) from generate_series(1, 20)});
$y->kill9_everything;
$load->start($x);
kill_at($_) foreach map("recovery-$_", qw(stash end replay judge retire cut settle sync)), qw(follow-before-fold follow-after-fold);

# The load has stopped, and an earlier start may have written all of it. These steps need something new.
kill_at($_, sub { $x->sql("select queue_push('o', '0')") })
  foreach qw(after-write-before-sync after-sync checkpoint-before-apply checkpoint-after-apply follow-before-trim follow-after-trim);
$y->start;
QlogLine::same($y, $x, 'after a kill at every step');
$y->wait_until(sub { 1 == (() = glob $y->qlog_dir . '/replication/stash.*') }, 'the removal of all folded segments');
is($y->sql('select * from qlog_verify(deep => true)'), '', 'its logs are sound');

$y->sql("select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'qlog checkpointer'");
QlogLine::joint($x, 1 .. 3);
QlogLine::same($y, $x, 'after its worker was ended');

# If the disk has no room for a second store, a base backup of the standby pauses the follower.
# The checkpointer must not make that store before the fault is set, nor finish a step with its old settings.
my $backup = QlogWire->to($y);
$y->freeze('qlog checkpointer');
$backup->query("select pg_backup_start('b', true)");
$y->fault('store=ENOSPC');
$y->thaw;
QlogLine::joint($x, 4);
$y->poll_sql("select state = 'paused' from qlog_stat_follower");
QlogLine::joint($x, 5);
$y->poll_sql("select lag_entries > 0 and lag_bytes > 0 and lag > '0' from qlog_stat_follower");
my $behind = q{select severity from qlog_health(behind => '0') where finding = 'follower_behind'};
is($y->sql($behind), 'warning', 'a follower that is behind is a finding');
$y->fault('');
$backup->close;
QlogLine::same($y, $x, 'after a pause for a base backup');
ok($y->poll_sql("select not exists ($behind)"), 'until it has caught up');

$x->stop;
$y->stop;
kill_at('recovery-before-stash-removal', sub { $y->promote });
kill_at('recovery-after-stash-removal');
$y->start;
QlogLine::agree($y, 'promoted over two kills');
$load->check($y, 'promoted over two kills');
$load->drain($y);

done_testing();
