# The entries of a crashed primary have no barrier and no confirm. Standbys and base backups must not lose them for that reason.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', "qlog.checkpoint_timeout = '1h'");
my $y = QlogLine::standby('y', $x);

sub segments { return my @files = glob $_[0]->qlog_dir . '/replication/stash.*' }

# A missing file keeps qlog from starting, so only PostgreSQL's checkpoint follows the last entries in the WAL.
QlogLine::joint($x, 1 .. 20);
$x->kill9_everything;
my $lanes = $x->qlog_dir . '/qlog/LANES';
rename $lanes, $x->basedir . '/LANES' or die $!;
$x->start;
QlogLine::replayed($y, $x);
my $segment = slurp_file((segments($y))[-1]);
is(unpack('x40 Q<', $segment), length $segment, 'a standby syncs its stash before it replays a checkpoint record');

my $backup = QlogWire->to($x);
$backup->query("select pg_backup_start('b', true)");
rename $x->basedir . '/LANES', $lanes or die $!;
$x->reload;
$x->wait_until(sub { !defined $x->sqlstate('select count(*) from qlog_queues') }, 'the start');
ok(segments($x), 'a start leaves the stash to a running base backup');
$backup->close;
$x->wait_until(sub { !segments($x) }, 'the removal of the stash');

my $z = QlogLine::standby('z', $x);
QlogLine::same($z, $x, 'a backup from before the first checkpoint of qlog');
$z->promote;
QlogLine::agree($z, 'it has all messages after its promotion');

done_testing();
