# Failovers in a row with asynchronous standbys: a crash restart and then a promotion, a chain of three servers, a base backup from a
# standby, and restores to moments before, between and after the two failovers.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogMixed;
use Test::More;

my $x = QlogLine::primary('x', "qlog.retention_naptime = '1s'");
my $load = QlogMixed->new($x);
my %digest_at;

$x->backup('base');
my $y = QlogLine::standby('y', $x);

sub work
{
	my ($node, $then) = @_;

	$load->start($node);
	$load->advance(80);
	$then->() if $then;
	$load->stop;
	return;
}

# Makes a restore point at which nothing is under way.
sub point
{
	my ($node, $name) = @_;
	my $try = 0;

	$node->wait_until(
		sub {
			my @before = QlogLine::digests($node) or return 0;

			return 0 if $node->sql('select unlogged_decisions from qlog_stat_log') > 0;
			$try++;

			# An entry counts in the digests before it is in the WAL. A checkpoint waits for that.
			$node->sql('select qlog_checkpoint()');
			$node->sql("select pg_create_restore_point('$name $try')");
			return "@before" eq "@{[ QlogLine::digests($node) ]}" && ($digest_at{"$name $try"} = $before[0]);
		},
		'a quiet moment');
	return;
}

# The crash of a backend loses the end of the WAL, which holds a delivery that our log has.
work($x);
my $mark = -s $x->logfile;
my $victim = QlogWire->to($x);
$x->sql("alter system set qlog.log_flush_interval = '1 min'; select pg_reload_conf()");
$x->poll_sql("select from queue_push('o', '0'); select count(*) > 0 from qlog_stat_workers where state = 'on guard'");
$x->sql('alter system reset qlog.log_flush_interval');
$x->freeze($_) foreach 'walwriter', 'qlog guard', 'qlog checkpointer', 'qlog timer', 'qlog retention';
$victim->query("select queue_pop('o', lease => '1 h')") foreach 1 .. 3;
kill 'KILL', $victim->pid;
$x->wait_until(sub { $x->log_contains('terminating any other', $mark) }, 'the crash');
$x->thaw;
$x->wait_until(sub { $x->log_contains('qlog: ready', $mark) }, 'the restart');
$x->reload;
QlogLine::same($y, $x, 'after the crash of a backend');
cmp_ok($y->sql("select leased from qlog_stat_queues where queue = 'o'"), '>=', 2, 'the standby has the deliveries');

my $z;
work($x, sub { $z = QlogLine::standby('z', $y) });
point($x, 'before');
work($x);
QlogLine::same($z, $x, 'a cascading standby, made from a standby under load');

# The link is cut, so the failover loses work.
$x->freeze('walsender');
work($x, sub { $x->kill9_everything });
$y->promote;
cmp_ok($load->check($y, 'first failover', lossy => 1), '>', 0, 'an asynchronous failover loses a suffix');
work($y, sub { $z->restart });
point($y, 'between');
work($y);
QlogLine::same($z, $y, 'on the second timeline');
work($y, sub { $y->kill9_everything });
$z->promote;
$load->check($z, 'second failover', lossy => 1);
work($z, sub { $z->kill9_everything });
$z->start;
point($z, 'after');
work($z);
$z->stop;

# The archive gets the rest of each server's own timeline.
my $timeline = 0;
foreach my $node ($x, $y, $z)
{
	$timeline++;
	system_or_bail('cp', grep({ -f } glob($node->data_dir . "/pg_wal/0000000$timeline*")), $x->archive_dir);
}
foreach my $target (sort(keys %digest_at), 'end')
{
	my $copy = QlogNode->new('restored_' . $target =~ s/ .*//r);

	$copy->init_from_backup($x, 'base', has_restoring => 1, standby => 0);
	$copy->append_conf('postgresql.conf', "archive_mode = off\n" . ($target eq 'end' ? 'hot_standby = off' : "recovery_target_name = '$target'"));
	$copy->start;
	if ($target ne 'end')
	{
		$copy->poll_sql("select pg_get_wal_replay_pause_state() = 'paused' and lag_entries = 0 and lag_bytes = 0 from qlog_stat_follower");
		is((QlogLine::digests($copy))[0], $digest_at{$target}, "restored to $target: the digests are those of that moment");
		$copy->promote;
	}
	$copy->poll_sql('select not pg_is_in_recovery()');
	$load->check($copy, "restored to $target", lossy => 1);
	$copy->stop;
}

done_testing();
