# A record that was overwritten with zeros looks like the end of its file. The records behind it are found all the same.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started('main', conf => [ 'qlog.compression_level = 0', 'qlog.scrub_interval = 0' ]);

$node->sql(q{select queue_create('q', '{"replication": "none"}')});
my (@ids, @ends, $file);

foreach my $n (0 .. 4)
{
	push @ids, $node->sql(qq{select queue_push('q', '"message $n"', 'key $n', dedup_id => 'id $n')});
	($file) = grep { slurp_file($_) =~ /message 0/ } glob $node->qlog_dir . '/qlog/q*/*.qlog';
	push @ends, length(slurp_file($file) =~ s/\0+\z//r);
}
$node->sql('select qlog_checkpoint()');
$node->kill9_everything;
QlogNode::patch($file, $ends[0], "\0" x ($ends[1] - $ends[0]));
$node->start;

is($node->sql(q{select queue_push('q', '"again"', 'key 4', dedup_id => 'id 4')}), $ids[4], 'a start finds the dedup ids behind it');
is($node->sql(q{select payload from queue_peek('q', 'key 3')}), '"message 3"', 'a message behind it is read');
is($node->sqlstate(qq{select payload from qlog_messages where queue = 'q' and message_id = '$ids[$_]'}), 'XX001', "a search for id $_ reports it") foreach 1, 3;
is($node->sqlstate(q{select queue_set('q', 'replication', 'wal')}), 'XX001', 'and no copy of the queue drops it');
$node->stop;

done_testing();
