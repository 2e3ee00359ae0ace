# The primary is killed under mixed load, its synchronous standby is promoted, and the old primary is rewound while the load and
# reclaim go on. QLOG_ROUNDS is the number of kills.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogMixed;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', "qlog.segment_size = '1MB'", "qlog.retention_naptime = '200ms'",
	"qlog.reclaim_naptime = '200ms'");
my $y = QlogLine::standby('y', $x);
my $load = QlogMixed->new($x);

# Makes the standby synchronous, or lets the primary work without one.
sub synchronous
{
	my ($node, $names) = @_;

	$node->sql("alter system set synchronous_standby_names = '$names'; select pg_reload_conf()");
	$node->poll_sql("select count(*) = 1 from pg_stat_replication where sync_state = 'sync'") if $names;

	# The checkpointer publishes the setting.
	$node->sql('checkpoint');
	return;
}

$x->sql("select queue_create('bulk', '{\"retention\": \"100 ms\", \"compression_level\": 0}')");
foreach my $round (1 .. $ENV{QLOG_ROUNDS} || 2)
{
	synchronous($x, '*');
	$load->start($x);
	$load->advance(100 + rand 200);
	$x->kill9_everything;
	$load->stop;
	$y->promote;
	($x, $y) = ($y, $x);
	$load->check($x, "kill $round");
	is($x->sql("select depth from qlog_stat_queues where queue = 'local'"), 0, "kill $round: the queue that does not travel is empty");

	synchronous($x, '');
	my $churn = QlogWire->to($x);
	$churn->send_query(q{do $$ begin loop
		perform queue_push('bulk', repeat('x', 200000)::bytea); commit; perform pg_sleep(0.1); end loop; end $$});
	$load->start($x);
	$load->advance(50);
	QlogLine::rewind($y, $x);
	$x->sql('select pg_terminate_backend(' . $churn->pid . ')');
	$load->stop;
	QlogLine::same($y, $x, "rewind $round");
}
$load->drain($x);
is($_->sql('select * from qlog_verify(deep => true)'), '', 'the logs of ' . $_->name . ' are sound') foreach $x, $y;

done_testing();
