# The checkpointer searches a log for the start of a consumer group that begins at a time. Damage there is reported, and stops no other queue.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', conf => [ 'qlog.compression_level = 0', 'fsync = off' ]);

sub push_both { return $node->sql(join '', map { qq{select queue_push('damaged', '"$_"'); select queue_push('whole', '"$_"');} } @_) }
sub lag_query { return "select lag from qlog_stat_consumer_groups where queue = '$_[0]' and consumer_group = 'timed'" }

push_both(qw(first second middle));
my $between = $node->sql('select clock_timestamp()');
push_both(qw(fourth fifth));
my $log = $node->sql(q{select from qlog_checkpoint(); select log_id from qlog_queues where queue = 'damaged'}) =~ s/\s//gr;
my ($file) = glob $node->log_dir($log) . '/*.qlog';
$node->stop;

# A binary search reads this message first.
QlogNode::patch($file, index(slurp_file($file), '"middle"') + 1, 'r');
$node->start;
$node->sql("select queue_subscribe('damaged', 'timed', '$between')");
ok($node->wait_for_log(qr/could not look ahead for a consumer group.*checksum/s), 'the checkpointer reports the damage');
is($node->sqlstate(q{select queue_pop('damaged', 5, 'timed')}), 'XX001', 'and so does a pop');

$node->sql("select queue_subscribe('whole', 'timed', '$between')");
ok($node->poll_sql(lag_query('whole'), 2), 'the lag in another queue becomes exact');

$node->sql(q{select qlog_repair('damaged', dry_run => false)});
ok($node->poll_sql(lag_query('damaged'), 2), 'and so does that of the repaired queue');
is($node->sql(q{select string_agg(payload::text, ' ') from queue_pop('damaged', 5, 'timed')}), '"fourth" "fifth"', 'its group gets the later messages');
ok($node->poll_sql('select count(last_error) = 0 from qlog_stat_workers'), 'the report is withdrawn');
is($node->sql('select sum(restarts) from qlog_stat_workers'), 0, 'no worker has ended');
$node->stop;

done_testing();
