# The example of doc/examples/citus_worker_queues.sql runs on a real Citus, under seeded work of several tenants. Each node is killed, a worker is added,
# shards move, and a worker is removed. The table orders is the twin of the queue: each of its rows must become one invoice, in the tenant's order.

use strict;
use warnings;

use JSON::PP;
use List::Util qw(shuffle sum);
use PostgreSQL::Test::Utils;
use QlogCitus;
use QlogSize;
use Test::More;
use Time::HiRes 'sleep';

my ($coordinator, @workers) = QlogCitus->cluster;
my $seed = $ENV{QLOG_SEED} // 984;
my @tenants = 1 .. 12;

$seed = int rand 1e9 if $seed eq 'draw';
note "seed $seed";
srand $seed;

# For each tenant, the orders in the sequence in which they must be billed, and the last id that the application has had confirmed.
my %expected = (1 => [1], 2 => [1]);
my %last_id = (1 => 1, 2 => 1);
my $application;

sub next_call { return sprintf 'select place_order(%d, %d, 10)', $_[0], ($last_id{ $_[0] } // 0) + ($_[1] // 1) }
sub confirm { return push @{ $expected{ $_[0] } }, ++$last_id{ $_[0] } }

# The errors after which the page says to repeat a call.
sub has_met_move { return ($_[0]{error} // '') eq '40001' || ($_[0]{message} // '') =~ /^cannot execute a distributed query/ }

# Places a tenant's next order in one of the ways of an application, and repeats the call as the page says.
sub order
{
	my ($tenant) = @_;
	my $way = int rand 4;
	my $result;

	$application //= $coordinator->session(user => 'app');
	do
	{
		$application->query("begin; select place_order($tenant, -1, 10)") if $way == 0;
		$application->query('rollback') if $way == 0 || $result;
		$result =
		    $way == 1 ? $application->execute('select place_order($1, $2, $3)', [], $tenant, ($last_id{$tenant} // 0) + 1, 10)
		  : $way == 2 ? $application->query('begin; ' . next_call($tenant) . '; commit')
		  : $application->query(next_call($tenant));
	} while has_met_move($result);
	die "an order of tenant $tenant has failed: $result->{error} $result->{message}" if $result->{error};
	return confirm($tenant);
}

sub work { order($tenants[ rand @tenants ]) foreach 1 .. $_[0]; return }
sub slow_work { work(1); return sleep 0.05 }

# Whatever is neither dead nor far in the future has been done.
sub await_jobs
{
	my $due = q{state <> 'dead' and (position is not null or visible_at < now() + '10 min')};

	$_->poll_sql("select count(*) = 0 from qlog_messages where queue = 'billing' and $due") foreach grep { $_->postmaster_pid } @workers;
	$_->poll_sql('select count(*) = 0 from pg_prepared_xacts') foreach grep { $_->postmaster_pid } @workers;
	return;
}

sub invoices_of { return $coordinator->sql("select string_agg(order_id::text, ' ' order by number) from invoices where tenant = $_[0]") }

# The ids from 9000 on are those of special messages, which have no order.
sub twin_ok
{
	my ($when) = @_;

	await_jobs();
	is( $coordinator->sql('select tenant, order_id from invoices where order_id < 9000 order by tenant, number'),
		$coordinator->sql('select tenant, id from orders order by tenant, id'),
		"$when, the invoices are those of the twin table");
	is_deeply({ map { $_ => invoices_of($_) } @tenants }, { map { $_ => "@{ $expected{$_} }" } @tenants }, '... and of the confirmed calls');
	return;
}

# What the page's query says of each node, by its port: its state, or undef if it is down.
sub watch
{
	my $rows = $coordinator->session->query(QlogCitus::statements('Watch all nodes'))->{rows};

	return { map { $_->[1] => $_->[2] eq 't' ? decode_json($_->[3]) : undef } @$rows };
}

sub is_paused { return scalar grep { /paused billing/ } @{ watch()->{ $_[0]->port }{health} // [] } }

# The test's own additions to set_up_worker: the grant that the page asks for, and quick retries. Their number stays that of the page.
sub adjust
{
	return $_[0]->sql(
		q{select queue_grant('billing', 'app', 'push'),
		         queue_set('billing', 'retry_delay', '200 ms'), queue_set('billing', 'retry_delay_max', '200 ms')});
}

# Pushes a special message on the tenant's worker, and returns that worker.
sub push_special
{
	my ($tenant, $id, $delay) = @_;
	my $worker = $coordinator->worker_of($tenant);

	$worker->sql(qq{select queue_push('billing', '{"tenant": $tenant, "order": $id}', partition => '$tenant', delay => '$delay')});
	return $worker;
}

sub refuse_invoice { return $coordinator->sql("alter table invoices add constraint refused check (order_id <> $_[0])") }
sub accept_invoices { return $coordinator->sql('alter table invoices drop constraint refused') }
my $make_due = q{update qlog_messages set visible_at = now() where queue = 'billing' and state = 'delayed'};

$coordinator->section_ok($_) foreach 'Consume on each worker', "Push with a tenant's rows", 'Tick once for the cluster';
$coordinator->sql('create role app login; grant select, insert on orders to app; create extension qlog_jobs schema qlog');
adjust($_) foreach @workers[ 0, 1 ];
order($_) foreach @tenants;
work(40);
$coordinator->sql('select place_order(1, 1, 20)');
twin_ok('after plain work and a repeated call');
is($workers[0]->sql('select pushed > 0 from qlog_stat_queues') . $workers[1]->sql('select pushed > 0 from qlog_stat_queues'), 'tt', 'both workers had jobs');

is($coordinator->sqlstate('select place_order(t, 8000, 1) from generate_series(1, 1) t'), '42704', 'a call that Citus does not delegate fails');
is($coordinator->sqlstate('select place_order(1, 8000, random()::numeric)'), '42704', '... also for its arguments');

subtest 'the query for all nodes' => sub {
	my $worker = $coordinator->worker_of(1);

	$worker->sql(q{select queue_pause('billing', 'pop')});
	order(1) foreach 1 .. 3;
	is_deeply(
		{ map { $_ => watch()->{$_}{depth} } keys %{ watch() } },
		{ $coordinator->port => { reminders => 0 }, map { $_->port => { billing => $_ == $worker ? 3 : 0 } } @workers[ 0, 1 ] },
		'it has the depth of each node');
	ok(is_paused($worker), 'it has the findings');
	$worker->sql(q{select queue_resume('billing', 'pop')});
};

# Each kill falls into streams of calls. The application does not know which of the failed calls have committed, and repeats them all.
$coordinator->sql(
	q{select queue_set('reminders', 'retry_delay', '200 ms'), queue_set('reminders', 'retry_delay_max', '200 ms'), queue_set('reminders', 'retry_limit', '-1');
	  select schedule_set('reminders', 'weekly', '1 second'), schedule_run('reminders', 'weekly')});
foreach my $victim (map { shuffle($coordinator, @workers[ 0, 1 ]) } 1 .. sized(1, 5))
{
	my %streams = map { $_ => $coordinator->session(user => 'app') } map { $coordinator->tenant_on($_, 1 + int rand 4) } @workers[ 0, 1, 0, 1 ];
	my $calls = 30;

	foreach my $tenant (keys %streams)
	{
		$streams{$tenant}->send_query(next_call($tenant, $_)) foreach 1 .. $calls;
	}
	my $early = 1 + int rand 10;
	foreach my $tenant (sort keys %streams)
	{
		$streams{$tenant}->result foreach 1 .. $early;
	}
	$victim->kill9_everything;
	foreach my $stream (values %streams)
	{
		$stream->result while $stream->{pending};
	}
	if ($victim != $coordinator)
	{
		my $nodes = watch();
		is_deeply([ grep { !$nodes->{$_} } keys %$nodes ], [ $victim->port ], 'the query shows that ' . $victim->name . ' is down');
	}
	$victim->revive;
	undef $application;

	# A confirmed call is never repeated, so its loss would show.
	foreach my $tenant (sort keys %streams)
	{
		confirm($tenant) foreach 1 .. $early;
		order($tenant) foreach $early + 1 .. $calls;
	}
	twin_ok('after a kill of ' . $victim->name);
}

$coordinator->poll_sql(q{select pushed > 2 from qlog_stat_queues where queue = 'reminders'});
$coordinator->sql(q{select schedule_set('reminders', 'weekly', paused => true)});
$coordinator->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'reminders'});
await_jobs();
is( $coordinator->sql('select distinct reminders from invoices where number = 1'),
	$coordinator->sql(q{select pushed from qlog_stat_queues where queue = 'reminders'}),
	'each tick has reached each tenant once');

QlogCitus::start_third_worker();
$coordinator->section_ok('Add a worker');
adjust($workers[2]);

# Tenant 1 moves with a dead letter, a delayed message, a long job, and a retry that holds up further jobs.
my ($old, $new) = ($coordinator->worker_of(1), $workers[2]);
my ($procedure, $move) = map { QlogCitus::statements($_) } 'Define the procedures', 'Move a shard';
my $retry_limit = $old->sql(q{select options->>'retry_limit' from qlog_queues where queue = 'billing'});

refuse_invoice(9001);
$old->sql(q{select queue_set('billing', 'retry_limit', '0')});
push_special(1, 9001, '0 s');
$old->poll_sql(q{select dead = 1 from qlog_stat_queues where queue = 'billing'});
$old->sql("select queue_set('billing', 'retry_limit', '$retry_limit')");
accept_invoices();
push_special(1, 9002, '1 h');

my $long_job = $old->sql(q{select queue_create('reviews'); select queue_push('reviews', '1', partition => '1')}) =~ s/.*\n//r;
my $held = $old->sql(q{select lease_id from queue_pop('reviews')}) . ", '$long_job'";
$old->sql("select job_step($held, 'ask'); select job_wait_for($held, 'approved'); select job_suspend($held, 'approved')");
is($old->sql(q{select position is not null from qlog_messages where queue = 'reviews'}), 't', 'a sleeping job stays in line in its partition');

refuse_invoice(9003);
push_special(1, 9003, '0 s');
my $billed = "@{ $expected{1} }";
push @{ $expected{1} }, 9003;
order(1) foreach 1 .. 3;

subtest 'a move' => sub {
	my ($writer, $mover) = ($old->session, $coordinator->session);
	my $waiters = q{select count(*) from pg_stat_activity where wait_event = 'advisory' and query ~ '%s'};

	# A writer delays the switch, so that a call reaches the old worker just before the shard leaves it.
	$coordinator->sql($procedure);
	$writer->value('begin; delete from orders where tenant = 1 and id = -1');
	$mover->send_query($move);
	$old->poll_sql(sprintf($waiters, 'lock_shard_metadata'), 1);
	my @late = map { $coordinator->session(user => 'app') } 1, 2;
	$late[0]->send_query(next_call(1));
	$late[1]->send_query('begin; ' . next_call(1));
	$old->wait_until(sub { sum(map { $_->sql(sprintf $waiters, 'place_order') } $old, $coordinator) == 2 }, 'both calls');
	$writer->value('commit');
	ok(has_met_move($_->result), 'a call that meets the switch is to be repeated') foreach @late;
	$_->close foreach @late;

	$coordinator->wait_until(sub { $coordinator->worker_of(1) == $new }, 'the switch');
	order(1) foreach 1 .. 3;
	is(watch()->{ $new->port }{depth}{billing}, 3, 'pushes go on, to the new worker');
	ok($mover->busy(1), 'the procedure waits for the retry');

	$old->kill9_everything;
	is($mover->result->{error}, 'P0001', 'it fails if the old worker is killed');
	ok(is_paused($new), 'the new worker stays paused');
	$old->revive;
	undef $application;
	$mover->send_query($move);
	is(invoices_of(1), $billed, 'no job has overtaken the retry');
	accept_invoices();
	is($mover->result->{message}, undef, 'the repeated call ends, in spite of the dead letter and the delayed message');
	ok(!is_paused($new), 'the new worker goes on');
};
twin_ok('after the move');

$old->sql(q{select queue_redrive('billing')});
push @{ $expected{1} }, 9001;
twin_ok('after a redrive on the old worker');

$old->kill_in_remote_commit($new, sub { $old->sql($make_due) });
undef $application;
push @{ $expected{1} }, 9002;
twin_ok('after a crash of the old worker in the commit of the delayed job');

is($old->sql("select job_send('reviews', '$long_job', 'approved')"), 'sent', 'the long job gets its event on the old worker');
$held = $old->sql(q{select lease_id from queue_pop('reviews')}) . ", '$long_job'";
is($old->sql("select string_agg(name || ' ' || state, ', ') from job_records($held)"), 'ask done, approved done', '... and has its steps');
$coordinator->sql('grant select, insert on invoices to app');
$old->sql(qq{begin; set local role app; select bill('{"tenant": 1, "order": 9004}'); reset role; select job_ack($held); commit});
push @{ $expected{1} }, 9004;

subtest 'a move that fails by a mistake' => sub {
	my $back = "call move_shard(get_shard_id_for_distribution_column('orders', 1), '127.0.0.1', " . $old->port . ')';

	is($coordinator->sqlstate("begin; $back"), '2D000', 'a call inside BEGIN fails');
	like($coordinator->script($back =~ s/\d+\)$/${\ $coordinator->port})/r), qr/is not a worker/, 'so does a move to a node that is no worker');
	ok(!is_paused($old), '... before the pause');

	$coordinator->sql(q{create table keyless (tenant int); select create_distributed_table('keyless', 'tenant', colocate_with => 'orders')});
	like($coordinator->script($back), qr/cannot use logical replication/, 'a table without a primary key does not move');
	ok(is_paused($old), '... and the pause has begun');

	$new->sql(q{select queue_pause('billing', 'pop'); select queue_push('billing', '{}', partition => 'x')});
	like($coordinator->script('call finish_move()'), qr/invalid input syntax for type integer/, 'a partition that is no tenant is reported');
	$new->sql(q{delete from qlog_messages where partition = 'x'});
	$coordinator->sql('call finish_move()');
	ok(!is_paused($old), 'finish_move ends the pause');
	ok(is_paused($new), '... but not that of another worker');
	$new->sql(q{select queue_resume('billing', 'pop')});
	$coordinator->sql('drop table keyless');
};

# With a rate limit, each move finds jobs in line on the old worker.
sub limit_rate { $_->sql("select queue_set('billing', 'rate_limit', '$_[0]')") foreach @workers; return }
sub placements { return $coordinator->sql(q{select count(*) from pg_dist_shard_placement join pg_dist_shard using (shardid)
	where logicalrelid = 'orders'::regclass group by nodeport order by 1}) =~ tr/\n/ /r }

# The plan has one move. Its tenant has two jobs on the worker that it leaves, and then one on the new worker.
subtest 'a rebalance in which nodes fail' => sub {
	my ($from) = grep { $_ != $old } @workers[ 0, 1 ];
	my ($rebalance) = QlogCitus::statements('Rebalance');
	my $tenant = $coordinator->sql(
		q{select min(t) from generate_series(1, 12) t, get_rebalance_table_shards_plan('orders')
		  where shardid = get_shard_id_for_distribution_column('orders', t)});
	my $cancel = q{select pg_cancel_backend(pid) from pg_stat_activity where query ~ '^CALL move_shard' and wait_event = 'PgSleep'};
	my $waits = q{select count(*) = 1 from pg_stat_activity where wait_event = 'transactionid' and query ~ 'two_phase'};

	await_jobs();
	$from->sql(q{select queue_pause('billing', 'pop')});
	order($tenant) foreach 1, 2;
	like($coordinator->script($rebalance, sub { $coordinator->sql($cancel); sleep 0.2 }), qr/canceling statement/, 'the block is interrupted');
	is(placements(), '2 2 2', '... after its last shard has moved');
	order($tenant);

	$old->kill9_everything;
	$from->sql(q{select queue_resume('billing', 'pop')});
	$from->poll_sql(q{select max(attempt) > 12 or bool_or(state = 'dead') from qlog_messages});
	$from->sql(q{select queue_pause('billing', 'pop')});
	$from->poll_sql(q{select count(*) = 0 from qlog_messages where state = 'leased'});
	is($from->sql(q{select count(*) from qlog_messages where state <> 'dead'}), 2, 'the old jobs outlast the outage of a third worker');
	$old->revive;

	# The third worker delays a job's commit, and the new worker is killed once it has prepared the rows. Only the test finishes that commit.
	my $gate = $old->session;
	my $leave_prepared = sub {
		my ($work, $jobs_left) = @_;

		$gate->value('select pg_advisory_lock(1)');
		$from->sql($work);
		$new->poll_sql('select count(*) from pg_prepared_xacts', 1);
		$new->kill9_everything;
		$new->revive;
		$gate->value('select pg_advisory_unlock(1)');
		$from->poll_sql('select count(*) from qlog_messages', $jobs_left);
	};
	$coordinator->sql('create constraint trigger at_gate after update on two_phase initially deferred for each row execute function at_gate()');
	$from->sql('alter system set citus.recover_2pc_interval = -1; select pg_reload_conf()');

	$leave_prepared->(q{select queue_resume('billing', 'pop')}, 1);
	$new->poll_sql(q{select count(*) > 0 from pg_stat_activity where wait_event = 'transactionid'});
	is($new->sql($waits), 't', 'the second job waits before it reads, while the rows of the first are only prepared');
	$leave_prepared->('select recover_prepared_transactions()', 0);

	my $waited;
	my $recover = sub {
		return sleep 0.1 if $waited || $new->sql($waits) ne 't';
		$waited = $new->sql(q{select paused from qlog_queues where queue = 'billing'});
		$from->sql('select recover_prepared_transactions()');
	};
	$new->sql(q{begin; prepare transaction 'unrelated'});
	is($coordinator->script($rebalance, $recover), '', 'the repeated block ends, in spite of an unrelated prepared transaction');
	is($waited, 'pop', 'the pause has lasted while the rows of the last job were only prepared');
	ok(!is_paused($new), 'the new worker goes on');

	$new->sql(q{rollback prepared 'unrelated'});
	$from->sql('alter system reset citus.recover_2pc_interval; select pg_reload_conf()');
	$coordinator->poll_sql('drop trigger at_gate on two_phase', '');
	undef $application;
};
twin_ok('after the rebalance');

my ($drain, $drain_others, $remove) = map { QlogCitus::statements($_) } 'Move the shards of orders', 'Move the other shards', 'Remove the worker';
my ($leaving, $heir) = @workers;
my $tenant = $coordinator->tenant_on($leaving, 1);

$coordinator->sql(q{create table notes (id int primary key); select create_distributed_table('notes', 'id', shard_count => 3)});
$coordinator->sql("select citus_set_node_property('127.0.0.1', ${\ $leaving->port}, 'shouldhaveshards', false); $drain_others");
is(placements(), '2 2 2', 'the statement for other tables does not move orders');
push_special($tenant, 9005, '1 h');
limit_rate(10);
work(60);
is($coordinator->script($drain . $drain_others, \&slow_work), '', 'the shards leave a worker');
is(placements(), '3 3', '... for the two others');
is($coordinator->sql(q{select count(*) from citus_shards where table_name = 'notes'::regclass and nodeport = } . $leaving->port), 0, '... also those of another table');
limit_rate(0);
like($coordinator->script($remove), qr/the worker still has messages/, 'a worker with a delayed message is not removed');

$leaving->sql(q{select queue_pause('billing', 'both')});
my $exported = $leaving->sql(q{select quote_literal(m) from queue_export('billing') m});
$heir->sql("select queue_import('billing', ${exported}::qlog_export_row, null)");
$leaving->sql(q{select queue_drop('billing')});
is($coordinator->script($remove), '', 'it is removed once the message has moved');
$leaving->stop;
is_deeply([ sort keys %{ watch() } ], [ sort map { $_->port } $coordinator, @workers[ 1, 2 ] ], 'the query shows the remaining nodes');
work(20);
await_jobs();
$heir->sql($make_due);
push @{ $expected{$tenant} }, 9005;
twin_ok('after the removal');

# The control: Citus's own move, without the procedure, lets a job overtake older ones.
$tenant = $coordinator->tenant_on($heir, 100);
$heir->sql(q{select queue_pause('billing', 'pop')});
$coordinator->sql("select place_order($tenant, $_, 1)") foreach 301, 302;
$coordinator->sql(
	sprintf "select citus_move_shard_placement(get_shard_id_for_distribution_column('orders', %d), '127.0.0.1', %d, '127.0.0.1', %d, 'block_writes')",
	$tenant, $heir->port, $new->port);
$coordinator->sql("select place_order($tenant, 303, 1)");
$coordinator->poll_sql("select count(*) from invoices where tenant = $tenant", 1);
$heir->sql(q{select queue_resume('billing', 'pop')});
await_jobs();
is(invoices_of($tenant), '303 301 302', 'a move without the procedure loses no job, but reorders them');

$_->stop foreach $coordinator, @workers[ 1, 2 ];
done_testing();
