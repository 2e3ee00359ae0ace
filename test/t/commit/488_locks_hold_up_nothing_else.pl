# A lock holds up only those who want its message, and the views name it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'autovacuum = off', 'fsync = off', "qlog.retention_naptime = '100ms'" ]);
my ($holder, $two, $three) = map { QlogWire->to($node) } 1 .. 3;
my $pid = $holder->pid;
my $serial = 0;
my $q;

# The rows of a result, or its SQLSTATE.
sub shown
{
	my ($result) = @_;
	return $result->{error} // join ' ', map { join '|', map { $_ // 'null' } @$_ } @{ $result->{rows} };
}

# QUEUE stands for the name of the current queue, and ROWS for its rows.
sub expand { return $_[0] =~ s/ROWS/qlog_messages where queue = QUEUE/gr =~ s/QUEUE/'$q'/gr }
sub run { return shown($_[0]->query(expand($_[1]))) }
sub await_lock { return $node->poll_sql("select cardinality(pg_blocking_pids($_[0])) > 0") }

# Send a statement, and return once it waits for a lock of PostgreSQL.
sub blocks
{
	my ($wire, $sql) = @_;

	$wire->send_query(expand($sql));
	await_lock($wire->pid);
	return;
}

sub fresh
{
	my ($sql) = @_;

	$q = 'q' . ++$serial;
	$two->value(expand("select queue_create(QUEUE); $sql"));
	return;
}

# Lock the rows while they are delayed, and so shortly before they fall due. A slow machine needs several tries.
sub lock_until_due
{
	my ($push, $n) = @_;

	for (my $ms = 200;; $ms *= 2)
	{
		fresh($push =~ s/DELAY/delay => '$ms ms'/r);
		return $ms if run($holder, "begin; select count(*) from (select from ROWS and state = 'delayed' for update) l") == $n;
		run($holder, 'rollback');
	}
}

my $blocked = 'select partition, reason, messages from qlog_blocked_partitions where queue = QUEUE order by 1';

# Delayed messages.
my $ms = lock_until_due("select count(queue_push(QUEUE, '1', 'k' || n, DELAY)) from generate_series(1, 300) n", 300);
run($two, "select count(queue_push(QUEUE, '2', 'k' || n, delay => '$ms ms')) from generate_series(1, 301) n;
	select queue_push('elsewhere', '3', 'k1', delay => '$ms ms')");
is(run($two, "select payload from queue_pop('elsewhere', wait => '170 s')"), 3, 'many locks stop no key of another queue');
is(run($two, "select partition from queue_pop(QUEUE, 1000, max_partitions => 1000, auto_ack => true, wait => '170 s')"), 'k301', 'nor another key of their own');
is(run($two, "select count(*) from ROWS and state = 'delayed'"), 600, 'but each stops its own key');
is(run($two, "$blocked limit 1"), "k1|lock by pid $pid|2", 'qlog_blocked_partitions names the lock of a due message');
run($holder, 'commit');
$node->poll_sql(expand("select count(*) = 600 from ROWS and state = 'ready'"));
is(run($two, 'select count(*) from ROWS and position = payload::text::int - 1'), 600, 'each key enters in order');

# Retention.
foreach my $option ("'retention', '1 ms'", "'retention_bytes', '1MB'")
{
	fresh("select count(queue_push(QUEUE, to_json(n))) from generate_series(1, 3) n");
	run($holder, "begin; select from ROWS and payload::text = '2' for update");
	run($two, "select queue_set(QUEUE, 'compression_level', '0'), queue_set(QUEUE, $option)");
	run($two, "select queue_push(QUEUE, to_json(repeat('x', 300000)))") foreach 1 .. 6;
	my $old = expand('select coalesce(string_agg(position::text, \' \'), \'\') from ROWS and position < 5');
	ok($node->poll_sql($old, '1'), "$option removes what lies behind a locked message");
	run($holder, 'commit');
	ok($node->poll_sql($old, ''), 'and that message once it is free');
}

# Purges and seeks.
my $keys = "select count(queue_push(QUEUE, '1', key)) from unnest('{a,a,b,c,d}'::text[]) key; select queue_push(QUEUE, '1', delay => '1 day')";
my $lock_a = "begin; select from ROWS and partition = 'a' and position = 0 for update";
foreach my $call ('queue_purge(QUEUE, KEY)', "queue_seek(QUEUE, '', KEY, to_end => true)")
{
	fresh($keys);
	run($holder, $lock_a);
	run($two, 'select ' . $call =~ s/KEY/'b'/r);
	is(run($two, "select count(*) from ROWS and partition = 'b'"), 0, "$call passes the lock on another key");
	foreach my $form ($call =~ s/KEY/'a'/r, $call =~ s/, KEY//r)
	{
		run($two, "begin; select $form");
		is(run($two, "set local statement_timeout = '50ms'; commit"), '57014', "with $form its COMMIT waits, until statement_timeout");
	}
	blocks($two, 'select ' . $call =~ s/, KEY//r);
	is(run($three, "delete from ROWS and partition = 'c' returning partition"), 'c', 'its wait holds up no DELETE');
	run($holder, 'commit');
	is($two->result->{error}, undef, 'it commits after the lock');
	is(run($two, 'select state from ROWS'), 'delayed', 'and has done its work');
}
fresh($keys);
run($holder, "begin; select from ROWS and state = 'delayed' for update");
is(run($two, 'select queue_purge(QUEUE)'), 5, 'a purge passes the lock on a message that it leaves');
run($holder, 'commit');

# A lock that comes just before the cordon.
fresh($keys);
my $purge = $node->stop_at('before-cordon', expand("select queue_purge(QUEUE, 'a')"));
run($holder, $lock_a);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
await_lock("(select pid from pg_stat_activity where query ~ '^select queue_purge' and state = 'active')");
my $second = "select position from ROWS and partition = 'a' and position = 1 for update";
is(run($two, "$second nowait"), '55P03', 'a cordon keeps new lockers out');
is(run($two, "delete from ROWS and partition = 'b' returning partition"), 'b', 'but only of its partition');
is(run($holder, $second), 1, 'and lets those go on for whom it waits');
run($holder, 'commit');
$purge->finish;
is(run($two, "select count(*) from ROWS and partition = 'a'"), 0, 'then the purge commits');

# Dead letters that are named by their ids.
foreach my $call (qw(queue_redrive queue_purge_dead))
{
	fresh("select count(queue_push(QUEUE, to_json(n))) from generate_series(1, 3) n");
	run($two, 'select queue_reject(min(lease_id)) from queue_pop(QUEUE, 3)');
	my @take = map { "select $call(QUEUE, message_ids => '{$_}')" } split / /, run($two, 'select message_id from ROWS order by payload::text');
	run($holder, "begin; delete from ROWS and payload::text = '1'");
	is(run($two, "begin; $take[1]"), 1, "$call passes the lock on another letter");
	is(run($three, "select payload from ROWS for update skip locked"), 3, 'and locks only its own');
	blocks($three, $take[1]);
	run($two, 'commit');
	is(shown($three->result), 0, 'which a second call does not take again');
	blocks($two, $take[0]);
	run($holder, 'rollback');
	is(shown($two->result), 1, 'it waits for the lock on a letter that it names');
}

# A lease whose answer waits. Its time is made short only then, and a lease of another queue shows that it is over.
sub outwait
{
	run($three, "select queue_renew($_, '10 ms')") foreach @_;
	run($three, "select queue_push('clock', '1'); commit; select from queue_pop('clock', lease => '50 ms'); commit");
	$node->poll_sql("select count(*) = 0 from qlog_leases where queue = 'clock'");
	run($three, "select queue_renew($_, '1 hour')") foreach @_;
	return;
}
foreach my $case (
	[ 'an ack', 'select', 'select queue_ack(FIRST); select queue_ack(SECOND)', 1 ],
	[ 'queue_ack_all', 'select', 'select queue_ack_all(array[FIRST, SECOND])', 2 ],
	[ 'the COMMIT of acks', 'begin; select queue_ack(FIRST), queue_ack(SECOND)', 'commit', 2 ])
{
	my ($name, $before, $waits, $held) = @$case;

	fresh("select queue_subscribe(QUEUE, 'audit'); commit; select count(queue_push(QUEUE, to_json(n))) from generate_series(1, 2) n");
	my @leases = map { run($two, "select lease_id from queue_pop(QUEUE, lease => '1 hour')") } 1 .. 2;
	s/FIRST/$leases[0]/, s/SECOND/$leases[1]/ foreach $before, $waits;
	run($two, $before);
	run($holder, "begin; delete from ROWS and consumer_group = 'audit' and position = 0");
	blocks($two, $waits);
	outwait(@leases[ 0 .. $held - 1 ]);
	run($holder, 'commit');
	is($two->result->{error}, undef, "$name waits for the lock of another group");
	is(run($two, "select count(*) from ROWS and consumer_group = ''"), 0, 'and counts, as its leases have not run out');
}
foreach my $work ("queue_push('side', '2', dedup_id => 'id', on_duplicate => 'replace')", "queue_purge('side')")
{
	fresh("select queue_push(QUEUE, '1'), queue_push('side', '1', dedup_id => 'id', on_duplicate => 'replace')");
	my $lease = run($two, "select lease_id from queue_pop(QUEUE, lease => '1 hour')");
	run($two, "begin; select queue_ack($lease), $work");
	run($holder, "begin; select from qlog_messages where queue = 'side' for update");
	blocks($two, 'commit');
	outwait($lease);
	run($holder, 'commit');
	is($two->result->{error}, undef, "the COMMIT of an ack and of $work waits for a lock");
	is(run($two, 'select count(*) from ROWS'), 0, 'and the ack counts');
}
foreach my $end (qw(pg_cancel_backend pg_terminate_backend))
{
	my $worker = QlogWire->to($node);

	fresh("select queue_push(QUEUE, '1')");
	my $lease = run($worker, "select lease_id from queue_pop(QUEUE, lease => '1 hour')");
	run($holder, 'begin; select from ROWS for update');
	blocks($worker, "select queue_ack($lease)");
	run($three, "select queue_renew($lease, '10 ms'), $end(" . $worker->pid . ')');
	ok($node->poll_sql(expand('select count(*) = 0 from qlog_leases where queue = QUEUE')), "the lease runs out after $end");
	run($holder, 'commit');
}

# The views.
fresh("select count(queue_push(QUEUE, '1', key)) from unnest(array['a', 'a', 'b', 'b', '', '']) key");
run($holder, "begin; select from ROWS and (partition, position) in (('a', 0), ('b', 1), ('', 0)) for update");
is(run($two, $blocked), "a|lock by pid $pid|2", 'a partition is blocked if a pop finds nothing in it');
is(run($two, 'select count(*) from queue_pop(QUEUE, 10, max_partitions => 10, auto_ack => true)'), 2, 'a pop takes the rest');
is(run($two, $blocked), "|lock by pid $pid|1 a|lock by pid $pid|2 b|lock by pid $pid|1", 'and then all are');
my $health = "select severity, detail from qlog_health(%s) where queue = QUEUE and finding = 'lock_held'";
like(run($two, sprintf $health, "idle => '0'"), qr/^warning\|The transaction of pid $pid has held a lock for \d+ s, on 3 messages\.$/, 'qlog_health warns of an old lock');
ok($node->poll_sql(expand("select severity from qlog_health where queue = QUEUE and finding = 'lock_held'"), 'info'), 'and mentions a younger one');
run($holder, 'commit');
is(run($two, $blocked) . run($two, sprintf $health, "idle => '0'"), '', 'both forget it at its end');

$node->stop;
done_testing();
