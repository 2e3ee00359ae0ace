# Priorities where it takes a second session or a server of its own: old snapshots, waiting pops, sleeping partitions, and progress.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();
my $node = QlogNode->started('main');
my $session = QlogWire->to($node);

sub priority { return qq{headers => '{"qlog_priority": $_[0]}'} }
sub push_keys { return "select count(queue_push('$_[0]', '0', n::text, " . priority($_[2]) . ")) from generate_series(1, $_[1]) n" }

# One choice of a pop passes over at most 1,000 partitions.
$node->sql(q{select queue_push('old', '1'), queue_push('old', '2', 'ann', } . priority(-1) . ')');
$session->value('begin isolation level repeatable read; select 1');
$node->sql(push_keys('old', 2500, 1));
is($session->value(q{select string_agg(payload::text, ' ') from queue_pop('old', 5, auto_ack => true)}), '1 2',
	'urgent partitions that a snapshot misses hide no older job');
is($session->value(q{select count(*) from queue_pop('old')}), 0, '... and are not delivered');
$session->value('commit');

foreach my $partition ('null', q{''})
{
	$node->sql(q{select queue_push('waiting', '0'); select queue_pop('waiting', auto_ack => true)});
	$session->send_query("select payload from queue_pop('waiting', partition => ${partition}::text, wait => '1 h', auto_ack => true)");
	$node->poll_sql(q{select waiting = 1 from qlog_stat_queues where queue = 'waiting'});
	$node->sql(q{select queue_push('waiting', '7', } . priority(3) . ')');
	is($session->result->{rows}[0][0], 7, "a job with a priority wakes a pop with the partition $partition");
}

$node->sql(q{select queue_drop('old'); select queue_push('sleepy', '1', 'starved', } . priority(-1) . ')');
$node->advance_clock('1 h');
$node->sql(push_keys('sleepy', 100, 1) . q{; select queue_push('sleepy', '9', 'urgent', } . priority(9) . ')');
$node->sleep_mode('always');
$node->poll_sql(q{select qlog_checkpoint() > 0 and (select objects = 102 from qlog_stat_memory where kind = 'sleeping_partition')});
$node->sleep_mode('never');
is($node->sql(q{select payload from queue_pop('sleepy', auto_ack => true)}), 9, 'the most urgent sleeper goes first');
is($node->sql(q{select behind >= '1 h' from qlog_stat_backlog where queue = 'sleepy'}), 't', 'a job that starves in its sleep counts for behind');

# Both jobs have the first position of their band.
$node->sql(q{create extension qlog_jobs; select queue_push('report', '1', } . priority(1) . q{), queue_push('report', '2', } . priority(2) . ')');
my %leases = map { split /\|/ } map { $node->sql(q{select message_id, lease_id from queue_pop('report', lease => '1 h')}) } 1 .. 2;
my ($first, $second) = sort keys %leases;
$node->sql("select job_report('report', '$_', '50')") foreach $first, $second;
$node->sql("select queue_ack($leases{$second})");
is($node->sql('select message_id from job_progress'), $first, 'a report belongs to the lease of its own job');

$session->close;
$node->stop;

done_testing();
