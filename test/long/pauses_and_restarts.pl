# Ten minutes of random pauses (QlogPauses), with restarts of the server and of qlog's workers, beside a standby that pauses too.
# Between the bursts, QlogMixed adds seeks, purges, delays and leases that expire.

use strict;
use warnings;

use QlogLine ();
use QlogMixed;
use QlogPauses;
use Test::More;

my $work = QlogPauses->new;
my $primary = $work->node;
my $mixed = QlogMixed->new($primary);
my $standby = QlogNode->new('standby');

$primary->backup('base');
$standby->init_from_backup($primary, 'base', has_streaming => 1);
$standby->start;

my @troubles = (
	sub { $work->restart('fast') },
	sub { $work->restart('immediate') },
	sub { kill 'TERM', $primary->pids_named(qr/postgres:.*qlog (?:guard|timer|retention|reclaim)/) },
	sub { $standby->stop('immediate'); $standby->start });
my $end = time + ($ENV{QLOG_SECONDS} // 600);

for (my $turn = 0; $turn < @troubles || time < $end; $turn++)
{
	$troubles[ $turn % @troubles ]->();
	$work->round foreach 1 .. 4;
	$mixed->start($primary);
	$work->round;
	$mixed->stop;
	QlogLine::same($standby, $primary, "turn $turn");
}
$mixed->check($primary, 'at the end');
$mixed->drain($primary);
$work->lock_order_ok;
$work->messages_ok;
$_->stop foreach $primary, $standby;

done_testing();
