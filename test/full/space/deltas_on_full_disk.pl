# Most keys sleep and the store has deltas when another program fills the disk, and the server is killed.
# It must start, fold so that further partitions can be roused, deliver everything, and accept pushes again.

use strict;
use warnings;

use QlogSmallDisk '80m';
use QlogNode;
use Test::More;

my $KEYS = 30_000;    # about 8,000 fit
my $node = QlogNode->started('main',
	conf => [ "qlog.data_directory = '" . QlogSmallDisk::directory() . "/qlog'", 'qlog.state_memory = 4MB', 'qlog.disk_reserve = 8MB',
		'qlog.segment_size = 4MB', 'qlog.reclaim_naptime = 200ms', 'log_statement = none' ]);

$node->sql(qq{do \$\$ begin for low in 1 .. $KEYS by 1000 loop
	perform queue_push('q', '1', 'key' || i) from generate_series(low, low + 999) i; commit; end loop; end \$\$});
$node->restart;
$node->sql("select count(queue_push('q', '2', 'key' || 1 + (i * 997 + $_) % $KEYS)) from generate_series(1, 200) i; select qlog_checkpoint()")
  foreach 1 .. 15;

# Otherwise redo would need room for the stash.
$node->sql('checkpoint');
QlogSmallDisk::ballast('ballast', 'rest');
$node->kill9_everything;
like(($node->qlog_dump('--summary', QlogSmallDisk::directory() . '/qlog'))[1], qr/ deltas=\d\d/, 'the store has deltas');
$node->start;

my $delivered = 0;
while (my $n = $node->sql(q{select count(*) from queue_pop('q', 1000, auto_ack => true)})) { $delivered += $n }
is($delivered, $KEYS + 15 * 200, 'all messages are delivered on the full disk');
$node->sql(q{select queue_drop('q')});
ok($node->poll_sql(q{select queue_push('other', '1') is not null}), 'pushes are accepted again');
$node->stop;
done_testing();
