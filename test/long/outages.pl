# Broken and healthy queues before Prometheus and both exporters. Each broken queue raises its alert, which ends with its
# cause. The queues of QlogHealthy raise none of the alerts for findings and shares. All thresholds are scaled down.
#
# Needs: prometheus prometheus-postgres-exporter prometheus-sql-exporter

use strict;
use warnings;

use List::Util qw(all pairs);
use PostgreSQL::Test::Utils;
use QlogHealthy;
use QlogHints qw(:DEFAULT $QUEUE);
use QlogLine;
use QlogPrometheus;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep time);

my $MINUTE = 3;    # the seconds that stand for a minute

QlogNode::plain_layout();

my $node = hints_server(@QlogHints::PRIMARY, "qlog.retention_naptime = '500ms'", 'synchronous_commit = local',
	'max_connections = 50');
my $app = QlogWire->to($node, user => 'app');
my $manual = slurp_file("$ENV{TEST_INPUTS}/doc/operations/monitoring.md");

# ---- Scaling

# The exporters read the findings through these two views, so their files need no change.
sub scale_findings
{
	my $arguments = sprintf q{idle => '%d s', behind => '%d s'}, 5 * $MINUTE, 15 * $MINUTE;

	foreach my $view (qw(qlog_health qlog_metrics))
	{
		my $query = $node->sql("select pg_get_viewdef('$view')");

		$query =~ s/\bqlog_health\(\)/qlog_health($arguments)/g or die "$view does not call qlog_health()";
		$node->sql("create or replace view $view as $query");
	}
	return;
}

sub scaled_rules
{
	my $rules = slurp_file(shipped('alerts.yml'));
	my %minutes_of = (m => 1, h => 60, d => 1440);
	my ($exemption) = $manual =~ /^(unless on .*)/m;

	$rules =~ s/(for: |offset |\[)(\d+)([mhd])\b/$1 . $2 * $minutes_of{$3} * $MINUTE . 's'/ge;
	$rules =~ s/(_seconds > )(\d+)$/$1 . $2 * $MINUTE \/ 60/gem;
	$rules =~ s/(alert: QlogMessagesDropped\n.*?)(?=^ +for:)/$1          $exemption\n/ms;
	return $rules;
}

# ---- The broken queues

my $ACK = 'perform queue_ack(m.lease_id); commit';
my $FAIL = 'perform queue_fail(m.lease_id); commit';

# Pushes the numbers from 1 to 4, with further arguments.
sub feed
{
	my $arguments = join ', ', $QUEUE, 'to_json(n)', @_;

	return $app->query("select queue_push($arguments) from generate_series(1, 4) n");
}

# Pops up to so many messages one by one, and runs statements that see each as m, and its payload as n.
sub serve
{
	my ($statements, $most) = @_;

	return $app->value(
		"do \$\$ declare m record; n int; begin for i in 1 .. ${\ ($most // 1000)} loop
			select * into m from queue_pop($QUEUE); exit when not found; n := m.payload; $statements;
		end loop; end \$\$");
}

sub serve_badly { return serve("if $_[0] then $_[1]; else $ACK; end if") }
sub work_well { feed(); return serve($ACK) }
sub retry_now { return $app->value("update qlog_messages set visible_at = now() where queue = $QUEUE") }

# Returns a new session that has run these statements, beside a new message.
sub session_after
{
	my $session = QlogWire->to($node, user => 'app');

	push_many(1);
	$session->value($_) foreach @_;
	return $session;
}

sub set_synchronous_standby
{
	# The checkpointer publishes the setting.
	return $node->sql("alter system set synchronous_standby_names = '$_[0]'; select pg_reload_conf(); checkpoint");
}

my $expiring = { work => sub { feed("ttl => '$MINUTE s'"); serve($ACK, 1) } };

# For each queue: its alert, its options, how it breaks, its work meanwhile, and how it is mended.
# What "break" returns is kept for "mend". Once a queue is mended, it works well.
my %broken = (
	paused => {
		alert => 'QlogQueuePaused',
		break => sub {
			$app->value("select queue_pause($QUEUE, 'both')");
			is(feed()->{error}, '55000', 'a pause fails the transactions that push');
		},
		mend => sub { $app->value("select queue_resume($QUEUE)") } },
	half_fail => {
		alert => 'QlogDeliveriesFailing',
		options => '{"retry_delay": "1 s"}',
		work => sub { feed(); serve_badly('m.attempt = 1', $FAIL) } },
	half_roll_back => {
		alert => 'QlogDeliveriesFailing',
		work => sub { feed(); serve_badly('m.attempt = 1', 'rollback') } },
	half_fail_with_long_backoff => {
		alert => 'QlogDeliveriesFailing',
		options => '{"retry_delay": "1 h"}',
		work => sub { feed(); serve_badly('n % 2 = 1', $FAIL) },
		mend => \&retry_now },
	many_retries_wait => {
		alert => 'QlogDeliveriesFailing',
		options => '{"retry_delay": "1 h"}',
		break => sub { push_many(100); serve_badly('n % 2 = 1', $FAIL) },
		mend => \&retry_now },
	all_fail => {
		alert => 'QlogConsumersFailing',
		options => '{"retry_delay": "1 h"}',
		work => sub { feed(); serve($FAIL) },
		mend => \&retry_now },
	half_crash => {
		alert => 'QlogLeasesExpiring',
		options => '{"lease": "2 s"}',
		work => sub { feed(); serve_badly('m.attempt = 1', 'commit') } },
	service_down => {
		alert => 'QlogLongBackOff',
		work => sub { feed(); serve(q{perform queue_back_off(m.lease_id, retry_after => '1 s'); commit}) },
		mend => \&retry_now },
	some_die => {
		alert => 'QlogNewDeadLetters',
		work => sub { feed(); serve_badly('n = 1', 'perform queue_reject(m.lease_id); commit') } },
	most_expire => { %$expiring, alert => 'QlogMessagesDropped' },
	lost_without_dead_letters => {
		alert => 'QlogMessagesDropped',
		options => '{"dead_letters": false}',
		work => sub { feed(); serve_badly('n = 1', 'perform queue_reject(m.lease_id); commit') } },
	no_worker => { alert => 'QlogConsumersStopped', work => \&feed },
	idle_in_pop => {
		alert => 'QlogPopTransactionStuck',
		break => sub { session_after("begin; select queue_pop($QUEUE)") },
		work => \&work_well,
		mend => sub { $_[0]->close } },
	blocked_in_pop => {
		alert => 'QlogPopTransactionStuck',
		break => sub {
			$node->sql('create table account as select 1 as n; grant all on account to app');

			my @sessions = map { session_after($_) } 'begin; update account set n = 2', "begin; select queue_pop($QUEUE)";

			$sessions[1]->send_query('update account set n = 3');
			return \@sessions;
		},
		work => \&work_well,
		mend => sub { $_->close foreach @{ $_[0] } } },
	locked => {
		alert => 'QlogLockHeldLong',
		break => sub { lock_first_message($node) },
		mend => sub { $_[0]->close } },
	batches_too_large => {
		alert => 'QlogQueueFull',
		options => '{"max_bytes": "10 kB"}',
		work => sub { $app->query("select queue_push($QUEUE, to_json(gen_random_uuid())) from generate_series(1, 900)") } },
	no_groups => {
		alert => 'QlogQueueWithoutGroups',
		break => sub { $app->value("select queue_unsubscribe($QUEUE, '', force => true)") },
		work => \&feed,
		mend => sub { $app->value("select queue_subscribe($QUEUE, '', 'oldest')") } },
	failed_batch => {
		alert => 'QlogFinding',
		break => sub { push_many(30); $app->value("begin; select queue_pop($QUEUE, 30); rollback"); push_many(1) } },
	standby_absent => {
		alert => 'QlogCommitWaiting',
		break => sub {
			my @sessions = map { session_after('set synchronous_commit = on') } 1 .. 3;

			set_synchronous_standby('absent');
			$_->send_query("select queue_push($QUEUE, '1')") foreach @sessions;
			return \@sessions;
		},
		mend => sub { set_synchronous_standby(''); $_->result foreach @{ $_[0] } } });

# The manual's example exempts this queue from the alert that "most_expire" raises.
my %exempt = (nightly => $expiring);

# ---- Watching

my (%fired, %firing);    # by exporter and queue, the names of the alerts

sub look
{
	%firing = ();
	foreach my $labels (map { $_->{metric} } ask('ALERTS{alertstate="firing"}'))
	{
		my ($instance, $queue, $alert) = ($labels->{instance}, $labels->{queue} // '', $labels->{alertname});

		$_->{$instance}{$queue}{$alert} = 1 foreach \%fired, \%firing;
	}
	return;
}

# Runs a function for a queue.
sub on
{
	my ($queue, $code, @arguments) = @_;

	$QUEUE = "'$queue'";
	return $code ? $code->(@arguments) : undef;
}

# Runs a round of work three times a minute, until a condition holds or so many minutes have passed.
sub work_until
{
	my ($minutes, $round, $condition) = @_;
	my $end = time + $minutes * $MINUTE;

	until (time > $end || $condition->())
	{
		$round->();
		look();
		sleep $MINUTE / 3;
	}
	return;
}

$node->sql('create role prometheus login in role pg_monitor');
scale_findings();

my $standby = QlogLine::standby('standby', $node);
my %exporters = (
	postgres_exporter => postgres_exporter($node, 'postgres'),
	sql_exporter => sql_exporter($node, 'postgres', "${MINUTE}s"));
my $of_standby = sql_exporter($standby, 'postgres', "${MINUTE}s");
my $rules = scaled_rules();

# The alerts that must not repeat another, nor fire for a healthy queue.
my %is_strict = map { /^(\w+)/ => 1 } grep { /^ +expr: .*\bqlog_(?:health_findings|queue_dropped_total)/ms }
  map { s/annotations:.*//sr } split /- alert: /, $rules;

sub strict_alerts { return join ' ', grep { $is_strict{$_} } sort keys %{ $fired{ $_[0] }{ $_[1] } } }
sub at_both { my ($code) = @_; return all { $code->($_) } values %exporters }

start_prometheus("${MINUTE}s", $rules);
$node->wait_until(sub { ask('qlog_server_up') == 3 }, 'a scrape of each exporter');

my (%healthy, %kept);

foreach my $case (pairs @HEALTHY)
{
	$healthy{ $case->[0] } = on($case->[0], $case->[1], $node);
}
foreach my $queue (sort keys %broken, keys %exempt)
{
	my $case = $broken{$queue} // $exempt{$queue};

	on($queue, \&stage, $case->{options});
	$kept{$queue} = on($queue, $case->{break});
}

# The outages for which the manual has rules of the reader's own.
$app->value(q{select queue_push('exports', '1'), queue_push('reports', '1')});
$app->value(q{select queue_pop('exports', lease => '2 h'), queue_pop('reports', auto_ack => true)});

my $lost_and_found = $node->qlog_dir . '/lost+found';

mkdir $lost_and_found, 0 or die "$lost_and_found: $!";

sub work_badly
{
	my %cases = (%broken, %exempt);

	on($_, $cases{$_}{work}) foreach sort keys %cases;
	return;
}

sub have_all_fired
{
	return at_both(sub { my ($exporter) = @_; all { $fired{$exporter}{$_}{ $broken{$_}{alert} } } keys %broken });
}

work_until(35, sub { work_badly(); on($_, $healthy{$_}{again}) foreach sort keys %healthy }, sub { 0 });
on($_, $healthy{$_}{end}) foreach sort keys %healthy;
work_until(200, \&work_badly, \&have_all_fired);

foreach my $exporter (sort keys %exporters)
{
	my $instance = $exporters{$exporter};

	foreach my $queue (sort keys %broken)
	{
		my $alert = $broken{$queue}{alert};

		ok($fired{$instance}{$queue}{$alert}, "$exporter: $queue raises $alert");
		is(strict_alerts($instance, $queue), $is_strict{$alert} ? $alert : '', "$exporter: no alert repeats that");
	}
	is(join(', ', grep { !ask(qq[qlog_queue_depth{instance="$instance", queue="$_"}]) } keys %healthy, keys %exempt),
		'', "$exporter: the other queues are watched");
	is(strict_alerts($instance, $_), '', "$exporter: no alert for $_") foreach sort keys %healthy;
	is(strict_alerts($instance, $_), '', "$exporter: $_ is exempt") foreach keys %exempt;
	is(strict_alerts($instance, ''), 'QlogServerFinding', "$exporter: base backups that fail raise an alert");
}
is(join(', ', grep { $_ ne '' } sort keys %{ $fired{$of_standby} }), '', 'the standby repeats no alert about a queue');

# ---- Mending

sub still_firing
{
	my $alerts_of = $firing{ $_[0] };

	return (grep { $is_strict{$_} } keys %{ $alerts_of->{''} }),
	  map { my $queue = $_; map { "$queue: $_" } sort keys %{ $alerts_of->{$queue} } } sort keys %broken;
}

rmdir $lost_and_found or die "$lost_and_found: $!";
on($_, $broken{$_}{mend}, $kept{$_}) foreach sort keys %broken;
work_until(100, sub { on($_, \&work_well) foreach sort keys %broken }, sub { at_both(sub { !still_firing(@_) }) });
is(join(', ', still_firing($exporters{$_})), '', "$_: the alerts end with their causes") foreach sort keys %exporters;
is(scalar ask('qlog_server_up == 1'), 2, 'and not because the exporters have stopped');

# ---- The rules of the reader's own

my ($own_rules) = $manual =~ /^\| outage \| what to watch \|\n(.*?)\n\n/ms;
my @watched = map { s/> [^>]*$/> 60 and on (instance) qlog_server_up == 1/r } $own_rules =~ /\| `(.*)` \|$/mg;

is(scalar @watched, 3, 'the manual has three rules');
$standby->sql('select pg_wal_replay_pause()');
$standby->poll_sql('select pg_get_wal_replay_pause_state()', 'paused');
$app->value('insert into orders select generate_series(1, 1000)');
foreach my $rule (@watched)
{
	$node->wait_until(sub { ask($rule) == 2 }, $rule);
	pass("$rule finds its outage through both exporters");
}
$standby->sql('select pg_wal_replay_resume()');

# ---- The dashboard after a failover

my %queries_of = panel_queries();

sub shows
{
	my ($panel, $value, $name) = @_;

	$node->wait_until(sub { ask("($queries_of{$panel}[0]) == $value") }, $name);
	return pass($name);
}

shows('Serving', 1, 'the primary serves');
$node->stop('immediate');
shows('Serving', 0, 'a dead primary does not serve');
is(scalar ask(qq[qlog_server_up{instance="$exporters{sql_exporter}"} == 1]), 1, 'although sql_exporter repeats that it does');
$standby->promote;
$standby->sql(q{select count(queue_drop(queue, true)) from qlog_queues; select queue_push('last', '1')});
shows('Serving', 1, 'the promoted standby serves');
shows('Depth', 1, 'only its messages are counted');
$standby->stop;

done_testing();
