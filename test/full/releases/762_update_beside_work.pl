# ALTER EXTENSION ... UPDATE succeeds from each release while other sessions lock the extension's relations in any order,
# and none of them fails.

use strict;
use warnings;

use IPC::Run;
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $last = (QlogRelease::names())[-1];

sub waits_for_lock
{
	my ($name) = @_;

	return $node->poll_sql("select count(*) = 1 from pg_stat_activity where application_name = '$name' and cardinality(pg_blocking_pids(pid)) > 0");
}

sub session
{
	my ($name) = @_;
	my $session = QlogWire->to($node);

	$session->query("set application_name = '$name'");
	return $session;
}

# A transaction reads `first`, and reads `second` once the update waits for it. One of the two orders is against that of the update.
# The application would find a deadlock first, since the update's own timeout is long.
sub update_beside
{
	my ($update, $first, $second) = @_;
	my ($app, $admin) = map { session($_) } qw(app admin);

	$admin->query(q{set deadlock_timeout = '1h'; begin});
	$app->query("begin; select from $first limit 0");
	$admin->send_query($update);
	waits_for_lock('admin');
	my $errors = $app->query("select from $second limit 0")->{error} // '';
	$app->query('commit');
	$errors .= $admin->result->{error} // '';
	$admin->query('rollback');
	$_->close foreach $app, $admin;
	return $errors;
}

foreach my $case (
	[ { qlog => '1.0' }, qw(qlog_metrics qlog_dumped_queues) ],
	[ { qlog => '1.1' }, qw(qlog_messages qlog_leases) ],
	[ { qlog => '1.2' }, qw(qlog_metrics qlog_leases) ],
	[ { qlog => '1.3', qlog_jobs => '1.3' }, qw(_qlog_jobs.flows _qlog_jobs.known_queues) ],
	[ { qlog => '1.4', qlog_jobs => '1.4' }, qw(_qlog_jobs.outcomes _qlog_jobs.notes) ],
	[ { qlog => '1.8', qlog_jobs => '1.8' }, qw(_qlog_jobs.flows qlog_metrics) ],
	[ { qlog => $last }, qw(qlog_messages qlog_stat_consumer_groups) ],
	[ { qlog => $last, qlog_jobs => $last }, qw(job_outcomes _qlog_jobs.notes) ],
	[ { qlog => $last, qlog_jobs => $last }, qw(job_flows qlog_leases) ],
	[ { qlog => '1.2', pgmq => '1.12.0' }, qw(pgmq.meta pgmq.topic_bindings) ])
{
	my ($versions, @relations) = @$case;
	my @extensions = sort { ($b eq 'qlog') <=> ($a eq 'qlog') } keys %$versions;
	my $update = join '; ', map { "alter extension $_ update" } @extensions;
	my $from = join ' and ', map { "$_ $versions->{$_}" } @extensions;

	$node->sql(join '; ', 'drop extension if exists qlog cascade', 'drop schema if exists pgmq',
		map { $_ eq 'qlog_jobs' ? old_jobs($node, $versions->{$_}) : "create extension $_ version '$versions->{$_}'" } @extensions);
	is(update_beside($update, @$_), '', "from $from, beside a reader of @$_") foreach [@relations], [ reverse @relations ];
}

my $reader = session('reader');
$reader->query('begin; select from pgmq.meta');
like(($node->psql('postgres', q{set lock_timeout = '10ms'; alter extension pgmq update}))[2],
	qr/canceling the update of extension "pgmq" due to lock timeout.*using "meta".*HINT:  End the long/s,
	'lock_timeout ends the wait, with a hint');
is($node->sqlstate(q{set lock_timeout = '10ms'; alter extension pgmq update to '1.12.0'}), undef, 'an update that changes nothing locks nothing');
is($node->sqlstate(q{set lock_timeout = '10ms'; alter extension qlog update}), undef, 'an update on its own locks only its own extension');
$reader->close;

# Two relations are never free: each has two readers, whose transactions overlap and take longer than the update waits at first.
{
	my @readers;

	$node->sql('create table finished ()');
	foreach my $table (qw(meta meta topic_bindings topic_bindings))
	{
		my $seconds = 0.2 + 0.03 * @readers;

		push @readers, session('steady');
		$readers[-1]->send_query(qq{do \$\$ begin
			while not exists (table finished) loop
				perform from pgmq.$table;
				perform pg_sleep($seconds);
				commit;
			end loop; end \$\$});
	}
	$node->poll_sql(q{select count(*) = 4 from pg_stat_activity where wait_event = 'PgSleep'}) or die 'the readers do not run';
	is($node->sqlstate('begin; alter extension pgmq update; rollback'), undef, 'an update gets past steady readers of two relations');
	$node->sql('insert into finished default values');
	is(join('', map { $_->result->{error} // '' } @readers), '', 'none of which fails');
	$_->close foreach @readers;
}

# Each session keeps using two relations, in its own order and in transactions that overlap with those of the others.
sub update_beside_busy
{
	my (@options) = @_;
	my $script = PostgreSQL::Test::Utils::tempdir() . '/busy.sql';
	my $output = '';

	append_to_file($script, <<'EOF');
\set order random(0, 1)
\set pause random(20, 60)
begin;
\if :order
select from pgmq.meta;
\sleep :pause ms
select from pgmq.topic_bindings;
\else
select from pgmq.topic_bindings;
\sleep :pause ms
select from pgmq.meta;
\endif
\sleep :pause ms
commit;
EOF
	my $server = $node->connstr('postgres') . ' application_name=pgbench';
	my @pgbench = (qw(pgbench -n -c16 -T600 --random-seed=1), @options, '-f', $script, $server);
	my $busy = IPC::Run::start(\@pgbench, '>&', \$output);
	my $sessions = q{from pg_stat_activity where application_name = 'pgbench'};
	my $offset = -s $node->logfile;

	$node->poll_sql("select count(*) > 8 $sessions and query ~ 'pgmq'") or die 'the sessions do not run';
	is($node->sqlstate(q{set lock_timeout = '2min'; begin; alter extension pgmq update; rollback}), undef, 'updated');
	unlike(slurp_file($node->logfile, $offset), qr/ERROR/, 'no session has failed');
	$busy->kill_kill;
	$node->poll_sql("select count(*) = 0 $sessions");
	return;
}

subtest 'an update ends beside many busy sessions' => sub { update_beside_busy() };
subtest 'also if they connect for each transaction' => sub { update_beside_busy('--connect') };

subtest 'behind a long transaction, the update holds back nobody for good' => sub {
	my ($admin, $long, $other) = map { session($_) } qw(admin long other);

	$long->value('begin; select from pgmq.topic_bindings');
	$other->value('begin; select from pgmq.topic_bindings');
	$admin->send_query('begin; alter extension pgmq update; rollback');
	waits_for_lock('admin');
	$node->poll_sql(q{select count(*) = 0 from pg_locks where locktype = 'object' and objsubid = 1});
	is($other->query('commit; begin; select from pg_class; commit')->{error}, undef, 'other work goes on');
	ok($admin->busy, 'while the update waits');
	$long->value('commit');
	is($admin->result->{error}, undef, 'until that transaction ends');
	$_->close foreach $admin, $long, $other;
};

# A call that waits for the update goes on with the new version.
$node->sql(old_jobs($node, $last) . q{; select queue_create('parts'), queue_create('after')});
my ($admin, $app) = map { session($_) } qw(admin app);
my $work = q{select job_ack(lease_id, message_id, '1') from queue_pop('parts')};
$app->query(q{select flow_push(flow_open('after'), 'parts', '1') from generate_series(1, 2)});
$app->query($work);
$admin->query('begin; alter extension qlog_jobs update');
$app->send_query($work);
waits_for_lock('app');
$admin->query('commit');
is($app->result->{error}, undef, 'a call that was under way succeeds after the update');
$_->close foreach $admin, $app;
is($node->sql(q{call job_upkeep(); select count(*) from queue_peek('after')}), 2, 'and both flows finish');
$node->stop;

done_testing();
