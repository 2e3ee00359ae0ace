# The files of doc/monitoring with the real programs: both exporters, Prometheus, the dashboard's queries and the alert rules.
#
# Needs: prometheus prometheus-postgres-exporter prometheus-sql-exporter

use strict;
use warnings;

use HTTP::Tiny;
use IPC::Run ();
use JSON::PP;
use List::Util qw(pairs uniq);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPrometheus;
use Test::More;

my $shipped = "$ENV{TEST_INPUTS}/doc/monitoring";
my $dir = PostgreSQL::Test::Utils::tempdir;
my $http = HTTP::Tiny->new;
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['qlog.max_waiters = 10']);

$node->sql('create database shop; create role prometheus login in role pg_monitor');
$node->safe_psql('shop', 'create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog; alter role current_user set search_path = qlog');
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$node->sql("select pg_create_physical_replication_slot('second', true)");
$standby->append_conf('postgresql.conf', 'primary_slot_name = second');
$standby->start;
$node->safe_psql('shop', q{
	select queue_create('orders', '{"max_bytes": "1 GB", "retention": "1 day", "retention_bytes": "1 GB"}');
	select queue_subscribe('orders', 'audit'), queue_create('an "odd" \ name');
	select count(queue_push('orders', '1')) from generate_series(1, 10);
	select count(*) from queue_pop('orders', 3, auto_ack => true);
	select queue_reject(lease_id) from queue_pop('orders');
	select flow_open('an "odd" \ name'), queue_pause('an "odd" \ name', 'both');
	call job_upkeep();
	create function public.idle(jsonb) returns void language sql as '';
	select handler_set('orders', 'public.idle', 'audit', workers => 0), schedule_set('orders', 'far', '1000 days');
	select qlog_checkpoint()});
$node->wait_for_catchup($standby);

my $rules = slurp_file("$shipped/alerts.yml");
my %targets = (
	9187 => [ map { postgres_exporter($_, 'shop') } $node, $standby ],
	9237 => [ map { sql_exporter($_, 'shop', '1s') } $node, $standby ]);

start_prometheus('3s', $rules);

# One line for a series, with its value unless that changes by itself.
sub series
{
	my ($name, $labels, $value) = @_;

	# Prometheus 3 writes the bound of a bucket as 1.0 instead of 1.
	$labels = { %$labels, le => $labels->{le} =~ s/\.0$//r } if defined $labels->{le};
	my @own = grep { !/^(?:__name__|instance|job|server|sql_job)$/ && $labels->{$_} ne '' } sort keys %$labels;

	return if $value eq 'NaN' || $name =~ /last_pass/;

	# Other programs fill the disk.
	return if ($labels->{finding} // '') eq 'limit_disk';
	return join ' ', $name, (map { "$_=$labels->{$_}" } @own), $name =~ /^qlog_(?:queue|group)_/ && $name !~ /age_|behind_|bytes|memory|retention/ ? 0 + $value : ();
}

$node->wait_until(sub { 4 == (() = ask('count_over_time(qlog_server_up[5m]) > 3')) }, 'four scrapes of each exporter');

my @findings = map { "qlog_health_findings database=shop $_ severity=warning" }
  'finding=paused queue=an "odd" \ name', 'finding=dead_letters_growing queue=orders';

foreach my $i (0, 1)
{
	my $server = ($node, $standby)[$i];
	my $rows = decode_json($server->safe_psql('shop', 'select json_agg(m) from qlog_metrics m'));
	my @expected = sort 'qlog_flows_held cause=follow-up database=shop queue=an "odd" \ name', @findings, map { series(@$_{qw(metric labels value)}) } @$rows;

	foreach my $port (sort keys %targets)
	{
		my @found = map { series($_->{metric}{__name__}, $_->{metric}, $_->{value}[1]) } ask(qq[{__name__=~"qlog_.+", instance="$targets{$port}[$i]"}]);
		is_deeply([ sort @found ], \@expected, $server->name . ": the exporter of port $port delivers the " . @expected . ' series of the view');
	}
}
is(join(' ', grep { !(() = ask("$_ or ${_}_count")) } slurp_file("$ENV{TEST_INPUTS}/test/docs/metrics.txt") =~ /^(\w+)\t/mg),
	'', 'every documented metric arrives');
is(scalar(() = ask('pg_exporter_last_scrape_error > 0 or sql_exporter_last_scrape_failed > 0')), 0, 'no exporter reports an error');

my $exposed = join '', grep { /^(?:# \w+ )?qlog_/ } split /^/, $http->get("http://$targets{9187}[0]/metrics")->{content};
like($exposed, qr/^# TYPE qlog_queue_wait_seconds histogram$/m, 'histograms have their type');
ok(IPC::Run::run([qw(promtool check metrics)], '<', \$exposed), 'promtool approves of the names, types and help texts');

foreach my $panel (pairs panel_queries())
{
	my ($title, $queries) = @$panel;

	is(join(' ', grep { !ask($_) } @$queries), '', "the panel $title has data");
}

# For each alert: the series that raises it within 70 minutes. Everything else stays healthy, and no other alert may fire.
my %healthy = (
	server_up => '1x70', server_standby => '0x70', log_pushes_refused => '0x70', log_damaged_places => '0x70',
	log_disk_free_bytes => '10000-1x70', limit_disk_ratio => '0.85x70',
	(map { ("${_}_ratio" => '0.6x70') } qw(limit_state_memory limit_dedup_memory limit_checkpoint_store limit_waiters queue_memory
		queue_max_bytes queue_retention queue_retention_bytes queue_leases queue_consumer_groups queue_grants)),
	worker_failing => '0x65 1x4', log_durable_seq => '5+9x70', log_checkpoint_seq => '0+9x70', trace_dropped_total => '7x70',
	'log_sync_seconds_bucket{le="0.1"}' => '0+9x70', 'log_sync_seconds_bucket{le="1"}' => '0+9x70', 'log_sync_seconds_bucket{le="+Inf"}' => '0+9x70',
	group_no_consumer => '0x70', group_only_failures => '0x69 1', group_lease_held_long => '0x70',
	group_behind_seconds => '60x70', queue_expired_total => '0+1x70',
	queue_nacked_total => '0+15x70', queue_dropped_total => '0+4x70', queue_depth => '0x70',
	group_redelivered_total => '0+15x70', group_acked_total => '0+85x70',
	queue_popped_total => '0+100x70', queue_dead => '9x60 3x9', queue_removed_unread_total => '4x70', flows_held => '0x65 1x4',
	replication_slot_lost => '0x70', replication_away => '0x65 1x4', replication_flush_lag_bytes => '9000x70', follower_lag_seconds => '1x70');

sub finding { return qq[health_findings{finding="$_[0]", severity="${\ ($_[1] // 'warning')}"}] => '1x70' }

my %half_fail = (queue_nacked_total => '0+50x70', group_redelivered_total => '0+50x70', group_acked_total => '0+50x70');
my @cases = (
	'' => {},
	'' => { server_up => '0x70', server_standby => '1x70', group_no_consumer => '1x70', queue_dead => '0+1x70' },
	QlogDown => { server_up => '1x60 0x9' },
	QlogMetricsMissing => { server_up => '1x50' },
	QlogPushesRefused => { log_pushes_refused => '1x70' },
	QlogDamage => { log_damaged_places => '1x70' },
	QlogDiskFilling => { log_disk_free_bytes => '10000-20x70' },
	QlogDiskHigh => { limit_disk_ratio => '0.95x70' },
	QlogQueueStarved => { queue_memory_ratio => '1x70' },
	(map { $_->[0] => { "$_->[1]_ratio" => '0.6x69 0.75' } } pairs qw(QlogStateMemoryHigh limit_state_memory QlogDedupMemoryHigh limit_dedup_memory
		QlogCheckpointStoreHigh limit_checkpoint_store QlogWaitersHigh limit_waiters QlogQueueMemoryHigh queue_memory QlogQueueNearlyFull queue_max_bytes
		QlogRetentionNear queue_retention QlogRetentionNear queue_retention_bytes QlogManyLeases queue_leases
		QlogManyGroupsOrGrants queue_consumer_groups QlogManyGroupsOrGrants queue_grants)),
	QlogDutyFailing => { worker_failing => '1x70' },
	QlogCheckpointStalled => { log_checkpoint_seq => '0x70' },
	QlogSlowSyncs => { 'log_sync_seconds_bucket{le="0.1"}' => '0+8x70' },
	QlogTracesDropped => { trace_dropped_total => '0+1x70' },
	QlogStandbySlotLost => { replication_slot_lost => '1x70' },
	QlogStandbyAway => { replication_away => '1x70' },
	QlogStandbyBehind => { replication_flush_lag_bytes => '99000000x70' },
	QlogFollowerBehind => { follower_lag_seconds => '0+60x70' },
	QlogConsumersStopped => { group_no_consumer => '1x70' },
	QlogConsumersFailing => { group_only_failures => '1x70' },
	QlogLeaseHeldLong => { group_lease_held_long => '1x70' },
	QlogConsumersBehind => { group_behind_seconds => '0+60x70' },
	QlogLeasesExpiring => { queue_expired_total => '0+10x70' },
	QlogFlowsHeld => { flows_held => '1x70' },
	QlogHandlerHeld => { handler_held => '1x70' },
	QlogSchedulesHeld => { schedule_held => '2x70' },
	QlogSchedulesLate => { schedule_late_seconds => '0+60x70' },
	QlogTickDead => { schedule_dead => '1x70' },
	QlogTickUnconsumed => { schedule_unconsumed => '1x70' },
	QlogTicksMissed => { schedule_missed => '0x60 1x9' },
	(map { $_->[0] => { finding($_->[1]) } } pairs qw(QlogQueuePaused paused QlogQueueFull queue_full
		QlogQueueWithoutGroups no_groups QlogCommitWaiting commit_waiting QlogDeliveriesFailing many_retries
		QlogPopTransactionStuck idle_in_transaction QlogPopTransactionStuck blocked_in_transaction
		QlogLockHeldLong lock_held QlogFinding schedule_invalid QlogFinding jobs_held QlogServerFinding backups_fail)),
	'' => { finding('lock_held', 'info'), finding('behind'), finding('no_consumer') },
	'' => { server_up => '0x70', server_standby => '1x70', finding('paused'), %half_fail },
	QlogServerFinding => { server_up => '0x70', server_standby => '1x70', finding('standby_lacks_queues', 'critical') },
	QlogDeliveriesFailing => { %half_fail, finding('many_retries') },
	QlogDeliveriesFailing => { queue_nacked_total => '0+50x70' },
	QlogDeliveriesFailing => { group_redelivered_total => '0+50x70' },
	QlogConsumersFailing => { %half_fail, group_only_failures => '1x70' },
	QlogLeasesExpiring => { %half_fail, queue_expired_total => '0+50x70' },
	QlogLongBackOff => { %half_fail, finding('long_back_off') },
	'' => { queue_nacked_total => '0x53 0+900x3 2700x12' },                      # a short outage
	'' => { queue_nacked_total => '0+0.5x70', queue_popped_total => '0+1x70',    # a quiet queue
		queue_expired_total => '0x70', queue_dropped_total => '0x60 1x9' },
	QlogMessagesDropped => { queue_dropped_total => '0+10x70' },
	QlogMessagesDropped => { queue_dropped_total => '0x60 900x9' },
	QlogNewDeadLetters => { queue_dead => '0x60 1x9' },
	QlogUnreadMessagesRemoved => { queue_removed_unread_total => '0x60 1x9' });

# Gives a series about a queue the name of that queue.
sub labelled
{
	my ($series) = @_;

	return $series unless $series =~ /^(?:queue|group|flows|handler|schedule|health)_/;
	return $series =~ s/\}$/, queue="nightly"}/r if $series =~ /\{/;
	return $series . '{queue="nightly"}';
}

sub rule_test
{
	my ($alert, $changes) = @_;
	my %series = (%healthy, %$changes);

	return { name => $alert, interval => '1m',
		input_series => [ map { { series => 'qlog_' . labelled($_), values => $series{$_} } } keys %series ],
		promql_expr_test => [ { expr => 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time => '70m',
			exp_samples => [ $alert ? { labels => qq[{alertname="$alert"}], value => 1 } : () ] } ] };
}
append_to_file("$dir/cases.yml", encode_json({ rule_files => ["$shipped/alerts.yml"], tests => [ map { rule_test(@$_) } pairs @cases ] }));
command_ok([ qw(promtool test rules), "$dir/cases.yml" ], 'each alert fires for its fault alone');

my ($exemption) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/monitoring.md") =~ /^(unless on .*)/m;
my ($about_queues) = $rules =~ /^(  - name: qlog-queues\n.*?)^  - name/ms;
my @exempted = map { rule_test('', $_->[1]) } grep { $about_queues =~ /alert: $_->[0]$/m } pairs @cases;

append_to_file("$dir/exempt.yml", "groups:\n" . $about_queues =~ s/(expr: >-\n(?: {10}.*\n)+)/$1          $exemption\n/gr);
append_to_file("$dir/exempted.yml", encode_json({ rule_files => ["$dir/exempt.yml"], tests => \@exempted }));
command_ok([ qw(promtool test rules), "$dir/exempted.yml" ], "the manual's line exempts a queue in " . @exempted . ' cases');

is_deeply([ sort $rules =~ /alert: (\w+)/g ], [ uniq sort grep { /^Qlog/ } @cases ], 'each alert has a case');
is(join(' ', grep { !(() = ask($_)) } uniq $rules =~ s/(?:description:|# ).*//gr =~ /\bqlog_\w+/g), '', 'the alerts use metrics that exist');

done_testing();
