# QlogBadDay: a healthy queue beside a queue in trouble, which is in another database of the same server.
#
#   QlogBadDay::run(4, qw(outage reminders));    # with 4 MB of state memory; 256 is the default
#
# Each bad day is larger than the memory. The healthy queue works all through it, and again once it has stopped growing.
# Then the operator takes the way out, and the memory must come back without a restart.

package QlogBadDay;

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# One round has new and old keys, dedup ids, delays and retries. It raises an error at any count that is not the full one.
my $HEALTHY = <<'SQL';
create extension qlog;
create sequence rounds;
create table stop ();
select queue_create('orders');

create function expect(what text, actual bigint, expected bigint) returns void language plpgsql as $$
begin
	if actual is distinct from expected then raise '%: % instead of %', what, actual, expected; end if;
end $$;

create procedure await_ready(n bigint) language plpgsql as $$
begin
	while (select ready from qlog_stat_queues) < n loop perform pg_sleep(0.005); commit; end loop;
end $$;

create procedure round() language plpgsql as $$
declare
	r bigint := nextval('rounds');
	ids uuid[];
	reminders uuid[];
	popped bigint;
	lease bigint;
begin
	ids := array(select queue_push('orders', '1', case when i <= 10 then r || '-' else '' end || i, dedup_id => r || '-' || i)
		from generate_series(1, 100) i);
	reminders := array(select queue_push('orders', '2', delay => '1 day') from generate_series(1, 100));
	commit;
	perform expect('duplicates', count(*), 10) from generate_series(1, 10) i
		where queue_push('orders', '1', r || '-' || i, dedup_id => r || '-' || i) = ids[i];
	select count(*), min(lease_id) into popped, lease from queue_pop('orders', 100, lease => '1 h', max_partitions => 100);
	perform expect('first deliveries', popped, 100);
	commit;
	perform expect('late retries', queue_nack(lease, ids[1:10], retry_after => '1 h'), 10);
	perform expect('early retries', queue_nack(lease, retry_after => '10 ms'), 90);
	perform queue_push('orders', '3', delay => '10 ms') from generate_series(1, 10);
	commit;
	call await_ready(100);
	perform expect('retries and delayed messages', count(*), 100) from queue_pop('orders', 200, auto_ack => true, max_partitions => 200);
	commit;
	perform expect('cancelled', count(*), 10) from unnest(ids[1:10]) id where queue_cancel('orders', id);
	perform expect('cancelled reminders', queue_cancel_delayed('orders'), 100);
end $$;
SQL

# The SQL that runs a statement for batches of 1000 in a row, each in its own transaction. `k` is the batch's first number.
sub batches
{
	my ($n, $statement) = @_;

	return "do \$\$ begin for k in 0 .. $n - 1 by 1000 loop perform $statement from generate_series(k, k + 999) i; commit; end loop; end \$\$;";
}

# The SQL of a consumer that gives each batch the same answer, until it gets none.
sub consumer
{
	my ($answer) = @_;

	return "do \$\$ declare l int8; begin loop select min(lease_id) into l from queue_pop('bad', 1000, lease => '1 h', max_partitions => 1000);
		exit when l is null; commit; $answer commit; end loop; end \$\$;";
}

# For each day, given the megabytes of state memory: the trouble, the error that ends it if any, a query that must be true
# afterwards, and the way out.
my %DAYS = (
	deploy => sub {
		my $n = 5000 * shift;

		return (
			trouble => batches($n, "queue_push('bad', '1', 'k' || i)") . consumer('perform queue_reject(l);'),
			check => "select dead = $n from qlog_stat_queues",

			# Until a checkpoint has let the keys sleep, the redrive may move only some letters, and warns of that.
			way_out => "set client_min_messages = error; select queue_redrive('bad', batch => 1000); select queue_purge_dead('bad'); select queue_purge('bad')");
	},
	outage => sub {
		my $n = 6000 * shift;

		return (
			trouble => batches($n, "queue_push('bad', '1')") . consumer("perform queue_nack(l, retry_after => '1 h');"),
			check => "select delayed between $n / 2 and $n - 1000 and depth = $n from qlog_stat_queues",
			way_out => "select queue_pause('bad', 'pop'); select queue_seek('bad', '', to_position => 0)");
	},
	keyed_outage => sub {
		my $n = 4000 * shift;

		return (
			trouble => batches($n, "queue_push('bad', '1', 'k' || i)") . consumer("perform queue_nack(l, retry_after => '1 h');")
			  . batches($n, "queue_push('bad', '1', 'later' || i)"),
			check => "select delayed between $n / 32 and $n and depth = 2 * $n from qlog_stat_queues",
			way_out => "select queue_purge('bad')");
	},
	reminders => sub {
		my $n = 12_000 * shift;

		return (
			trouble => 'set role pusher;' . batches($n, "queue_push('bad', '1', delay => '7 days')"),
			error => qr/state_memory is full.*queue "bad" has reached its share/,
			check => "select delayed > $n / 2 from qlog_stat_queues",
			way_out => "select queue_cancel_delayed('bad')");
	},
	dedup_ids => sub {
		my $n = 8000 * shift;

		return (
			trouble => 'set role pusher;' . batches($n, "queue_push('bad', '1', dedup_id => 'd' || i)")
			  . batches(1000, "queue_push('bad', '1', dedup_id => 'd' || i * ($n / 1000))"),
			check => "select depth = $n from qlog_stat_queues",
			way_out => "select queue_purge('bad')");
	},
	keys => sub {
		my $n = 8000 * shift;

		return (
			trouble => 'set role pusher;' . batches($n, "queue_push('bad', '1', 'k' || i, delay => case when i % 100 = 0 then '7 days' end)"),
			check => "select delayed = $n / 100 and partitions > $n from qlog_stat_queues join qlog_queues using (queue)",
			way_out => "select queue_cancel_delayed('bad'); select queue_purge('bad')");
	},
	forgotten_group => sub {
		my $n = 5000 * shift;

		return (
			trouble => "select queue_subscribe('bad', 'forgotten');" . batches($n, "queue_push('bad', '1', 'k' || i)") . consumer('perform queue_ack(l);'),
			check => "select array_agg(lag order by consumer_group nulls first) = '{0, $n}' from qlog_stat_consumer_groups",
			way_out => "select queue_unsubscribe('bad', 'forgotten', force => true)");
	},
	no_answers => sub {
		my $n = 6000 * shift;

		return (
			trouble => batches($n, "queue_push('bad', '1')") . consumer(''),
			check => "select leased between $n / 2 and $n - 1000 from qlog_stat_queues",
			way_out => 'select queue_ack_all(array_agg(lease_id)) from qlog_leases');
	});

sub days { my @names = sort keys %DAYS; return @names }

# Run one day in a new queue.
sub day
{
	my ($node, $name, $megabytes) = @_;
	my %day = $DAYS{$name}->($megabytes);
	my ($out, $failure, $error) = ('', '', '');

	$node->sql("select queue_create('bad'), queue_grant('bad', 'pusher', 'push')");
	$node->safe_psql('healthy', 'delete from stop');
	my $beside = IPC::Run::start(
		[ 'psql', '-XAtq', '-d', $node->connstr('healthy'),
			'-c', 'do $$ begin loop call round(); commit; exit when exists (select from stop); end loop; end $$' ],
		'>', \$out, '2>', \$failure, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));

	$node->psql('postgres', $day{trouble}, stderr => \$error);
	$node->safe_psql('healthy', 'insert into stop default values');
	$beside->finish;
	is($failure, '', "$name: the healthy queue has no error and no short batch meanwhile");
	like($error, $day{error} // qr/^$/, "$name: " . ($day{error} ? 'the error names the queue at fault' : 'no call fails'));
	is($node->sql($day{check}), 't', "$name: the trouble has its full size")
	  or diag($node->sql('select depth, delayed, leased, dead from qlog_stat_queues'));
	$node->psql('healthy', 'call round();' x 3, stderr => \$failure);
	is($failure, '', "$name: nor afterwards");
	is($node->sqlstate("select queue_push('bad', '1')"), undef, "$name: the queue itself takes plain pushes");

	$node->psql('postgres', $day{way_out}, stderr => \$error);
	is($error, '', "$name: the way out works");
	$node->poll_sql("select sum(objects) < 500 from qlog_stat_memory where kind in ('flight', 'timer', 'side_item')");
	$node->sql("select queue_drop('bad')");
	$node->poll_sql("select sum(objects) = 1 from qlog_stat_memory where kind = 'queue'");
	return;
}

sub run
{
	my ($megabytes, @days) = @_;
	my $node = QlogNode->started('main',
		conf => [ "qlog.state_memory = '${megabytes}MB'", "qlog.retention_naptime = '1s'", map { "qlog.${_}_memory = '" . 256 * $megabytes . "kB'" } qw(dedup index) ]);

	$node->sql('create role pusher; create database healthy');
	$node->safe_psql('healthy', $HEALTHY);
	day($node, $_, $megabytes) foreach @days;
	$node->stop;
	return;
}

1;
