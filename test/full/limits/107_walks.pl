# A statement that releases the state lock between two steps gives the right result, whatever is removed in between.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('walks',
	conf => [ 'qlog.shards = 1', "qlog.retention_naptime = '20 ms'", "qlog.checkpoint_timeout = '200 ms'", 'fsync = off' ]);

$node->sql('create table results (n int, value text)');

# Stops each query at a point, runs CODE, and lets them go on. Returns the values of those that succeed.
sub disturbed
{
	my ($point, $code, @queries) = @_;
	my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
	my @sessions = map { $node->stop_at($point, "insert into results select $_, ($queries[$_])") } 0 .. $#queries;

	$code->();
	append_to_file($go_on, '');
	$_->finish foreach @sessions;
	unlink $go_on;
	return $node->sql("select string_agg(value, ' ' order by n) from results; delete from results");
}

# Only the last partition has a message. Retention removes the others while the walks stand among them.
$node->sql(q{select queue_create('q'); select count(queue_push('q', '1', 'p' || i)) from generate_series(1, 300) i;
	select queue_purge('q'); select queue_push('q', '"needle"', 'last')});
my $remove_idle = sub {
	$node->sql(q{select queue_set('q', 'partition_idle', '1 s')});
	$node->poll_sql('select count(*) = 2 from qlog_stat_partitions');
};
is( disturbed('between-partitions', $remove_idle,
		"select count(*) from qlog_stat_partitions where partition = 'last'", "select count(*) from queue_peek('q')"),
	'1 1', 'a view and a peek go on after a partition that is gone');

$node->sql("select count(queue_create('gone' || i)) from generate_series(1, 150) i; select queue_create('last')");
my $drop = sub { $node->sql("select count(queue_drop('gone' || i)) from generate_series(1, 150) i; select qlog_checkpoint()") };
is(disturbed('between-queues', $drop, "select string_agg(queue, ',' order by queue) from qlog_queues"),
	'last,q', 'the listing of queues goes on after a queue that is gone');

my $interrupt = sub {
	$node->sql("select pg_log_backend_memory_contexts(pid) from pg_stat_activity where query like 'insert into results%'");
};
is(disturbed('verify-before-file', $interrupt, "select count(*) from qlog_verify('q')"),
	'0', 'a harmless interrupt does not end a verification');

my $file = $node->log_dir(1) . '/r00000001.qlog';
QlogNode::patch($file, index(slurp_file($file), 'needle'), 'N');
my $lost = "select count(messages) from qlog_verify('q')";
is($node->sql($lost), '1', 'a damaged message is reported');
is(disturbed('verify-before-probe', sub { $node->sql("select queue_purge('q')") }, $lost),
	'0', 'but not if it is purged during its probe');
$node->stop;

done_testing();
