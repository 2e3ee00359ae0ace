# A clock that was wrong for one push is outlived: ten years ahead, or ten years behind, and set right. Afterwards times are right, retries come
# back, messages go by their age and not before, dedup ids are forgotten after their window, also after a restart, with the checkpoint.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogClock qw(set_clock start_shifted);
use QlogNode;
use Test::More;
use Time::HiRes qw(usleep);

my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', "$_\n") foreach "qlog.retention_naptime = '200ms'", "qlog.segment_size = '1MB'", 'autovacuum = off';

sub start { return start_shifted($node) }

start();
$node->sql('create extension qlog');

foreach my $wrong ('ahead', 'behind')
{
	my $years = ($wrong eq 'ahead' ? 1 : -1) * 315_360_000;

	$node->sql(q{select queue_drop(queue) from qlog_queues});
	$node->sql(q{select queue_create('q', '{"retry_delay": "1 s", "retry_limit": -1}'), queue_create('kept', '{"retention": "1 h"}'),
		queue_create('brief', '{"retention": "3 s"}'), queue_create('once', '{"dedup_window": "3 s"}')});
	$node->sql(q{select queue_push('kept', '"before"')});
	set_clock($years);
	$node->sql(q{select queue_push('q', '"wrong"'), queue_push('kept', '"wrong"'), queue_push('brief', '"wrong"'),
		queue_push('once', '"wrong"', null, 'id')});
	is($node->sql(q{select extract(year from pushed_at) - extract(year from now()) from queue_peek('q')}), 0, "$wrong: what the clock said");
	$node->sql(q{select queue_nack(lease_id) from queue_pop('q', 1)});
	$node->sql('select qlog_checkpoint()');
	set_clock(0);
	$node->sql(q{select queue_push('q', '"right"'), queue_push('brief', '"right"')});
	is($node->sql(q{select abs(extract(epoch from now() - pushed_at)) < 60 from queue_peek('q', batch => 10) where payload::text = '"right"'}),
		't', "$wrong: times are right again");
	is($node->sql(q{select count(*) from queue_peek('kept')}), 2, "$wrong: nothing goes for an age that it does not have");
	$node->poll_sql(q{select ready = 2 from qlog_stat_queues where queue = 'q'});
	is($node->sql(q{select count(queue_nack(lease_id, retry_after => '1 s')) from queue_pop('q', 10)}), 2, "$wrong: a retry comes back");
	$node->poll_sql(q{select count(*) = 0 from queue_peek('brief')});
	pass("$wrong: retention goes on");
	usleep(3_100_000);
	is($node->sql(q{select payload from queue_pop('once', auto_ack => true)}), '"wrong"', "$wrong: the first message is finished");
	$node->sql(q{select queue_push('once', '"again"', null, 'id')});
	is($node->sql(q{select ready from qlog_stat_queues where queue = 'once'}), 1, "$wrong: a dedup id is forgotten after its window");

	# With the checkpoint, and with a retry that was reckoned from the wrong clock.
	$node->sql(q{select queue_push('brief', '"last"')});
	$node->sql('select qlog_checkpoint()');
	$node->restart_shifted;
	is($node->sql(q{select count(*) from queue_peek('kept')}), 2, "$wrong: after a restart nothing has gone either");
	$node->poll_sql(q{select count(*) = 0 from queue_peek('brief')});
	$node->poll_sql(q{select ready = 2 from qlog_stat_queues where queue = 'q'});
	is($node->sql(q{select count(*) from queue_pop('q', 10)}), 2, "$wrong: after a restart retries come back and retention goes on");
	$node->sql(q{select queue_push('q', '"last"')});
	is($node->sql(q{select abs(extract(epoch from now() - pushed_at)) < 60 from queue_peek('q', batch => 10) where payload::text = '"last"'}),
		't', "$wrong: after a restart times are right");
}

# The clock is set while the server is down, and a retry that it reckoned waits.
$node->sql(q{select queue_drop(queue) from qlog_queues});
set_clock(315_360_000);
$node->sql(q{select queue_create('q'); select queue_push('q', '1'); select queue_nack(lease_id, retry_after => '2 s') from queue_pop('q')});
$node->stop;
set_clock(0);
start();
$node->poll_sql(q{select count(*) = 1 from queue_pop('q')});
pass('set while down: a retry comes back');
$node->sql(q{select queue_push('q', '2')});
is($node->sql(q{select abs(extract(epoch from now() - pushed_at)) < 60 from queue_peek('q') where payload::text = '2'}), 't', 'set while down: times are right');

# Waits for a whole pass of retention that begins after the call.
sub await_retention
{
	my $passes = $node->sql(q{select passes from qlog_stat_workers where role = 'retention'});

	return $node->poll_sql("select passes > $passes + 1 from qlog_stat_workers where role = 'retention'");
}

# retention_bytes is enforced as a time, which must not outlast the clock that it came from.
$node->sql(q{select queue_drop(queue) from qlog_queues});
set_clock(7200);
$node->sql(q{select queue_create('small', '{"retention_bytes": "10 kB"}')});
$node->sql(q{set qlog.compression_level = 0; select queue_push('small', to_json(repeat('x', 20000)))});
$node->poll_sql(q{select count(*) = 0 from queue_peek('small')});
set_clock(0);
$node->sql(q{select queue_push('small', '1')});
await_retention();
is($node->sql(q{select count(*) from queue_peek('small')}), 1, 'set back: a message within retention_bytes stays');

# After a jump forward, all earlier messages count as equally old. Here the excess ends with the first file, and the second one fits.
$node->sql(q{select queue_drop(queue) from qlog_queues});
$node->sql(q{select queue_create('files', '{"compression_level": 0}')});
$node->sql(q{select queue_push('files', to_json(repeat('x', 400000)))}) foreach 1 .. 3;
set_clock(7200);
$node->sql(q{select queue_set('files', 'retention_bytes', '500 kB')});
await_retention() foreach 1 .. 2;
is($node->sql(q{select max("position") from queue_peek('files')}), 2, 'set forward: a message within retention_bytes stays');
set_clock(0);

# The clock is set back between retention's look and its entry.
$node->sql(q{select queue_drop(queue) from qlog_queues});
$node->sql(q{select queue_create('hour', '{"retention": "1 h"}'); select queue_push('hour', '1')});
$node->stop;
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'retention-after-look'\n");
set_clock(7200);
start();
$node->wait_until(sub { $node->log_contains('stopped at "retention-after-look"') }, 'retention to stop');
set_clock(0);
$node->sql(q{select queue_push('hour', '2')});
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
await_retention();
is($node->sql(q{select count(*) from queue_peek('hour')}), 2, 'set back within a step of retention: nothing goes');

sub QlogNode::restart_shifted
{
	my ($self) = @_;

	$self->stop;
	start();
	return;
}

done_testing();
