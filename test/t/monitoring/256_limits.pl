# Monitoring tells the truth. Each resource is used up in small steps until it refuses. The metric must have crossed the threshold of
# its shipped alert at an earlier step, and qlog_check_setup() must name the resource.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my %threshold = slurp_file("$ENV{TEST_INPUTS}/doc/monitoring/alerts.yml") =~ /\b(qlog_\w+_ratio) > ([\d.]+)/g;

# A checkpoint frees memory and grows the store, so none is left to the clock.
my $no_timed_checkpoints = "qlog.checkpoint_timeout = '1h'";
my $node = QlogNode->started('main', conf => [ 'qlog.state_memory = 4MB', 'qlog.max_waiters = 4', 'fsync = off', 'log_statement = none',
	"qlog.retention_naptime = '50ms'", $no_timed_checkpoints ]);
my $session = QlogWire->to($node);

sub metric
{
	my ($name, $queue) = @_;

	return $session->value("select value from qlog_metrics where metric = '$name'" . ($queue ? " and labels->>'queue' = '$queue'" : ''));
}

sub checked { return $node->sql("select status, detail from qlog_check_setup() where name = '$_[0]'") }

# fill(RESOURCE, QUEUE, SQL, REFUSAL): repeats the SQL, with the number of the step for ?, until it gives that SQLSTATE or value.
sub fill
{
	my ($resource, $queue, $sql, $refusal) = @_;
	my $name = "qlog_queue_${resource}_ratio";
	my ($outcome, @before) = '';

	while ($outcome ne $refusal && @before < 200)
	{
		push @before, metric($name, $queue);
		my $result = $session->query($sql =~ s/\?/scalar @before/ger);
		$outcome = $result->{error} // $result->{rows}[0][0];
	}
	is($outcome, $refusal, "$queue: $resource runs out at step " . @before);
	cmp_ok($before[0], '<', 0.3, "$queue: the metric began low");
	cmp_ok($before[-3], '>', $threshold{$name}, "$queue: the alert came steps earlier");
	cmp_ok(metric($name, $queue), '>', 0.8, "$queue: and the metric ends near 1");
	like(checked($resource eq 'memory' ? 'memory' : 'limits'), qr/^warning\|The resource $resource of queue "$queue" in database "postgres"/,
		"$queue: the check names it");
	return;
}

# Drops the queue, and waits until its memory is free.
sub drop
{
	$node->sql("select queue_drop('$_[0]')");
	return $node->poll_sql(q{select from qlog_checkpoint(); select ratio < 0.1 from qlog_limits where resource = 'state_memory'});
}

$node->sql(q{select queue_create('calm', '{"max_bytes": "1 GB", "retention": "1 day", "retention_bytes": "1 GB"}'), queue_push('calm', '1');
	create role guest; create role watcher in role pg_monitor});
is($node->sql(q{select string_agg(metric, ' ' order by metric collate "C") from qlog_metrics where metric ~ '_ratio$'}),
	join(' ', sort keys %threshold), 'each resource has a metric and an alert');
is($node->sql(q{select string_agg(distinct status, ' ') from qlog_check_setup() where name in ('memory', 'limits', 'damage')}), 'ok', 'at first all is well');
is($node->sql(q{set role guest; select count(*) from qlog_limits; reset role; select from queue_grant('calm', 'guest', 'push');
	set role guest; select count(*), count(queue) from qlog_limits; set role watcher; select count(*), count(queue) from qlog_limits}) =~ s/\s+/ /gr,
	'0 7|7 12|7', 'a role sees its own queues, and pg_monitor the server too');

# The three ways to fill the state memory.
$node->sql(q{select queue_create('reminders')});
fill('memory', 'reminders', q{select count(queue_push('reminders', '1', delay => '1 day')) from generate_series(1, 1000)}, '53200');
cmp_ok(metric('qlog_limit_state_memory_ratio'), '>', $threshold{qlog_limit_state_memory_ratio}, 'the alert of the server fires too');
cmp_ok(metric('qlog_queue_memory_ratio', 'calm'), '<', 0.1, 'but not that of another queue');
drop('reminders');
foreach ([ 'retries', q{, queue_nack(coalesce(min(lease_id), 0), retry_after => '1 day')} ], [ 'leases', '' ])
{
	my ($queue, $answer) = @$_;

	$node->sql(qq{select queue_create('$queue', '{"lease": "1 h"}'); select count(queue_push('$queue', '1')) from generate_series(1, 50000)});
	my $pop = "select count(*) = 0 $answer from queue_pop('$queue', 1000)";
	fill('memory', $queue, $pop, 't');

	# A checkpoint may free a little more.
	ok($node->wait_until(sub { $session->value($pop) eq 't' && metric('qlog_queue_memory_ratio', $queue) == 1 }, 'a ratio of 1'),
		"$queue: a starved queue is at 1");
	drop($queue);
}

# Each ack frees a little room, so the refused pushes leave remainders of many sizes.
$node->sql(q{select count(queue_push('edge', '1')) from generate_series(1, 1000)});
my @acks = split /\n/, $node->sql(q{select format('select queue_ack(%s, %L)', lease_id, array[message_id]) from queue_pop('edge', 1000, lease => '1 h')});
my $remind = q{select count(queue_push('edge', '1', delay => '1 day')) from generate_series(1, %d)};
my $in_force = q{select ratio = 1 from qlog_limits where queue = 'edge' and resource = 'memory'};
my $shown = 0;
1 until $session->query(sprintf $remind, 256)->{error};
foreach my $ack (@acks[ 0 .. 99 ])
{
	# A checkpoint may free memory right after a refusal, so the view is read before it too.
	my $before;
	do { $before = $session->value($in_force) } until $session->query(sprintf $remind, 1)->{error};
	$shown++ if $before eq 't' || $session->value($in_force) eq 't';
	$session->value($ack);
}
is($shown, 100, 'a queue that refuses a single delayed push is at 1');
drop('edge');

# Partitions that can sleep fill the memory without harm.
$node->sql("select count(queue_push('keys', '1', $_ || '-' || i)) from generate_series(1, 1000) i") foreach 1 .. 30;
cmp_ok($node->sql(q{select max(ratio) from qlog_limits where resource ~ 'memory'}), '<', 0.7, 'more keys than fit raise no alert');
drop('keys');

$node->sql(q{select queue_create('small', '{"max_bytes": "20 kB"}')});
fill('max_bytes', 'small', q{select queue_push('small', to_json(repeat('x', 500)))}, '53400');
drop('small');

$node->sql(q{select queue_create('groups')});
fill('consumer_groups', 'groups', q{select queue_subscribe('groups', 'g?')}, '54000');
drop('groups');

$node->sql(q{select queue_create('shared'); select format('create role r%s', i) from generate_series(0, 1100) i \gexec});
fill('grants', 'shared', q{select count(queue_grant('shared', 'r' || 50 * ? - i, 'push')) from generate_series(1, 50) i}, '54000');
drop('shared');

# Retention: the ratio warns, and last_removal tells of the loss after the backlog has gone.
$node->sql(q{select queue_create('brief', '{"retention_bytes": "100 kB", "retention": "1 day"}')});
my $loss = q{select count(*) from qlog_limits where queue = 'brief' and last_removal between now() - interval '1 h' and clock_timestamp()};
my $push = q{select count(queue_push('brief', to_json(repeat('x', 1000)))) from generate_series(1, 80)};
$node->sql("set qlog.compression_level = 0; $push");
cmp_ok(metric('qlog_queue_retention_bytes_ratio', 'brief'), '>', $threshold{qlog_queue_retention_bytes_ratio}, 'the alert of retention_bytes fires');
is($node->sql($loss), 0, 'before anything is removed');
$node->poll_sql(q{select used >= 1 and capacity = 86400 from qlog_limits where queue = 'brief' and resource = 'retention'});
$node->sql(q{select queue_set('brief', 'retention', '1 s')});
$node->poll_sql(q{select removed_unread from qlog_stat_queues where queue = 'brief'}, 80);
is($node->sql($loss), 2, 'a removal of unread messages is noted');
like((run_command([ 'qlog_report', '--output=-', $node->connstr('postgres') ]))[0], qr/"finding":"unread_removed","queue":"brief"/, 'and reaches the report');
drop('brief');

# Waiting sessions.
my @waiters = map { QlogWire->to($node) } 1 .. 4;
$node->sql(q{select queue_create('empty')});
foreach my $i (1 .. 4)
{
	$waiters[ $i - 1 ]->send_query(q{call queue_wait('empty', '10 min')});
	$node->poll_sql(q{select value from qlog_metrics where metric = 'qlog_limit_waiters_ratio'}, $i / 4);
}
is($node->sqlstate(q{call queue_wait('empty', '1 s')}), '53400', 'at 1 a wait is refused');
like(checked('limits'), qr/^warning\|The resource waiters of the server is the fullest, at 100%/, 'the check names the waiters');
$_->abandon foreach @waiters;

$node->sql('alter system set qlog.disk_high_pct = 99');
$node->fault('measure=ENOSPC');
$node->poll_sql(q{select pushes_refused and ratio = 1 and used > capacity from qlog_stat_log, qlog_limits where resource = 'disk'});
is($node->sqlstate(q{select queue_push('calm', '1')}), '53100', 'at 1 the disk refuses pushes');
is($node->sql(q{select severity from qlog_health where finding = 'pushes_refused'}), 'critical', 'which is a finding');
$node->sql('alter system reset qlog.disk_high_pct');
$node->fault('');

# Damage in a message that is still needed.
$node->poll_sql('select not pushes_refused from qlog_stat_log');
$node->sql(q{set qlog.compression_level = 0; select queue_push('hurt', '"intact"'); select queue_push('hurt', '1')});
$node->stop;
foreach my $file (glob $node->log_dir('*') . '/r*.qlog')
{
	my $at = index slurp_file($file), 'intact';
	QlogNode::patch($file, $at, 'broken') if $at >= 0;
}
$node->append_conf('postgresql.conf', 'qlog.max_leases_per_cursor = 1000');
$node->start;
$session = QlogWire->to($node);
$node->scrub;
is(checked('damage'), 'error|Damaged places that hold unfinished messages: 1.', 'the check finds damage');
drop('hurt');
$node->scrub;
like(checked('damage'), qr/^ok/, 'until it is gone');

$node->sql(q{select count(queue_push('held', '1')) from generate_series(1, 2000)});
fill('leases', 'held', q{select count(*) from queue_pop('held', 50, lease => '1 h')}, 0);
drop('held');
$node->stop;

# Dedup ids refuse nothing, but outgrow their filter.
$node = QlogNode->started('store', conf => [ 'qlog.checkpoint_max_size = 2MB', 'qlog.dedup_memory = 64kB', 'fsync = off', 'log_statement = none',
	$no_timed_checkpoints ]);
$session = QlogWire->to($node);
is(metric('qlog_limit_dedup_memory_ratio'), 0, 'dedup ids: the metric begins at 0');
my $rounds = 0;
$session->value(q{select count(queue_push('ids', '1', dedup_id => gen_random_uuid()::text)) from generate_series(1, 2000)})
  until metric('qlog_limit_dedup_memory_ratio') > 0.02 || ++$rounds > 200;
ok($node->poll_sql(q{select ratio > 0.02 and abs(ratio - objects / (pages * 65536.0)) < 0.015 from qlog_limits, qlog_stat_memory
	where resource = 'dedup_memory' and kind = 'dedup_filter'}), 'and is 1 at a byte of the filter for each id');

# The checkpoint store.
my @ratios;
until (@ratios == 200 || $session->query("select count(queue_push('q', '1', '${\ scalar @ratios}-' || i)) from generate_series(1, 300) i")->{error}
	|| $session->query('select qlog_checkpoint()')->{error})
{
	push @ratios, metric('qlog_limit_checkpoint_store_ratio');
}

# The checkpointer reports its failure just before it begins to refuse.
$node->wait_until(sub { metric('qlog_limit_checkpoint_store_ratio') == 1 }, 'the store to count as full');
is($node->sqlstate(q{select queue_push('q', '1')}), '53100', 'a full checkpoint store refuses pushes');
ok($ratios[0] < 0.3 && $ratios[-3] > $threshold{qlog_limit_checkpoint_store_ratio}, 'the alert came steps earlier') or diag("@ratios");
is(metric('qlog_limit_checkpoint_store_ratio'), 1, 'and the metric is at 1');
$node->stop('immediate');

done_testing();
