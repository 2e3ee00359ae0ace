# QlogLetters: a bad deploy that rejects every message of a keyed queue, and the way out of it, at any size.

package QlogLetters;

use strict;
use warnings;

use QlogNode;
use Test::More;
use Time::HiRes qw(time);

# Checks the answer, and tells the time that it took.
sub step
{
	my ($node, $what, $sql, $expected) = @_;
	my $began = time;

	is($node->sql("set client_min_messages = error; $sql"), $expected, $what);
	note(sprintf('%s: %.1f s', $what, time - $began));
	return;
}

# bad_deploy(LETTERS, SETTINGS...): the number is a multiple of 1,000. Message i has the key 'k' || i.
# The standby is promoted at the end, when it has all letters, and there they are purged.
sub bad_deploy
{
	my ($n, @conf) = @_;
	my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => [ 'max_connections = 20', @conf ]);
	my $standby = QlogNode->new('standby');
	my $sum = $n / 2 * ($n + 1);
	my $list = q{select count(*), sum(payload::text::int) from qlog_dead_letters
		where partition = 'k' || payload::text and attempts = 1 and reason = 'bad deploy' and position is not null};
	my $healthy = q{select count(queue_push('healthy', '1', gen_random_uuid()::text)) from generate_series(1, 100);
		select count(*) from queue_pop('healthy', 100, auto_ack => true, max_partitions => 100)};

	$primary->backup('empty');
	$standby->init_from_backup($primary, 'empty', has_streaming => 1);
	$primary->sql(q{select pg_create_physical_replication_slot('standby', true), queue_create('w'), queue_create('healthy')});
	$standby->append_conf('postgresql.conf', "primary_slot_name = standby\n");
	$standby->start;

	step($primary, 'every message is rejected', qq{do \$\$ declare l int8; begin for low in 1 .. $n by 1000 loop
		perform queue_push('w', i::text, 'k' || i) from generate_series(low, low + 999) i; commit;
		loop
			select min(lease_id) into l from queue_pop('w', 1000, max_partitions => 1000); exit when l is null;
			perform queue_reject(l, reason => 'bad deploy'); commit;
		end loop; end loop; end \$\$;
		select depth, dead from qlog_stat_queues where queue = 'w'}, "0|$n");
	step($primary, 'the letters have no objects, and their partitions sleep', qq{select coalesce(sum(objects) filter (where kind = 'side_item'), 0),
		sum(objects) filter (where kind = 'sleeping_partition') > $n / 4 from qlog_stat_memory}, '0|t');
	step($primary, 'another queue works', $healthy, "100\n100");

	$primary->wait_for_catchup($standby);
	$standby->promote;
	step($standby, 'the promoted standby lists them', $list, "$n|$sum");
	step($standby, 'a purge can be rolled back', q{begin; select queue_purge_dead('w'); select count(*) from qlog_dead_letters; rollback}, "$n\n0");
	step($standby, 'one call purges them', q{select queue_purge_dead('w')}, $n);
	step($standby, 'none is left', q{select dead from qlog_stat_queues where queue = 'w'}, 0);
	$standby->teardown_node;
	$standby->clean_node;
	$primary->poll_sql('select not active from pg_replication_slots');
	$primary->sql(q{select pg_drop_replication_slot('standby')});

	$primary->kill9_everything;
	$primary->start;
	step($primary, 'a start after a kill has them', q{select dead from qlog_stat_queues where queue = 'w'}, $n);
	step($primary, 'they can be listed', $list, "$n|$sum");
	step($primary, 'a redrive moves as many as fit, again and again', q{create table moved(n int8); do $$ begin loop
		insert into moved select m from queue_redrive('w') m where m > 0; exit when not found; commit; end loop; end $$;
		select sum(n), count(*) > 1 from moved}, "$n|t");
	step($primary, 'the other queue still works', $healthy, "100\n100");
	step($primary, 'each message arrives once, with its key', q{create table taken(n int8, total numeric); do $$ begin loop
		insert into taken select count(*), sum(payload::text::int) from queue_pop('w', 1000, auto_ack => true, max_partitions => 1000)
			where partition = 'k' || payload::text having count(*) > 0;
		exit when not found; commit; end loop; end $$;
		select sum(n), sum(total), (select dead from qlog_stat_queues where queue = 'w') from taken}, "$n|$sum|0");
	$primary->stop;
	return;
}

1;
