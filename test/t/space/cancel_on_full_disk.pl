# queue_cancel_delayed is a way out of a full disk.

use strict;
use warnings;

use QlogSmallDisk '160m';
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $directory = QlogSmallDisk::directory() . '/qlog';
my $node = QlogNode->started('main',
	conf => [ "qlog.data_directory = '$directory'", 'qlog.disk_high_pct = 85', 'qlog.retention_naptime = 200ms', 'qlog.reclaim_naptime = 200ms',
		'qlog.disk_reserve = 8MB', 'qlog.preallocate = 0' ]);
my $push = q{select queue_push('q', '1')};

$node->sql(q{set qlog.compression_level = 0;
	select count(queue_push('q', to_json(repeat('x', 1500)), chr(97 + n % 2), n::text, delay => '1 day')) from generate_series(1, 30000) n;
	select qlog_checkpoint()});
QlogSmallDisk::ballast('ballast', 'rest');
$node->poll_sql('select pushes_refused from qlog_stat_log');
is($node->sqlstate($push), '53100', 'the disk is full');
is($node->sql(q{begin; select queue_cancel_delayed('q'); rollback}), 30000, 'a cancel can be rolled back');
is($node->sql(q{select queue_cancel_delayed('q', 'a')}), 15000, 'every other message is cancelled');
is($node->sql(q{select queue_cancel_delayed('q')}), 15000, 'and then the rest');
is($node->sql(q{select delayed from qlog_stat_queues}), 0, 'none is left');
$node->poll_sql('select not pushes_refused from qlog_stat_log');
is($node->sqlstate($push), undef, 'the disk has room again');
$node->stop;
done_testing();
