# Planned switchovers to and fro under mixed load, without rewinding anything: the old primary follows the new one and takes over
# again. QLOG_ROUNDS is their number.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogMixed;
use QlogSize;
use Test::More;

my $x = QlogLine::primary('x', "qlog.retention_naptime = '1s'", 'archive_mode = off');
my $y = QlogLine::standby('y', $x);
my $load = QlogMixed->new($x);

# A shutdown hands its WAL only to a standby that is connected.
$x->wait_for_catchup($y);
foreach my $round (1 .. $ENV{QLOG_ROUNDS} || sized(2, 3))
{
	$load->start($x);
	$load->advance(150);
	$x->stop;
	$load->stop;
	$y->promote;
	($x, $y) = ($y, $x);
	$load->check($x, "switchover $round");
	QlogLine::follow($y, $x);
	QlogLine::same($y, $x, "switchover $round");
	is($y->sql("select depth from qlog_stat_queues where queue = 'local'"), 0, "switchover $round: the old primary has emptied its local queue");
}
$x->kill9_everything;
$x->start;
$load->drain($x);
QlogLine::same($y, $x, 'after a crash');

done_testing();
