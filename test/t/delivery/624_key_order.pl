# A key keeps its order when its first job is put off: in a dump, in an export, and if the job's lease also holds later ones.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off' ]);
my ($worker, $other) = map { QlogWire->to($node) } 1 .. 2;

sub copy_table
{
	return "create foreign table $_[0]_copy (payload json, partition text, deliver_at timestamptz) server queue_copy options (queue '$_[0]');";
}

# Pops until a partition has delivered so many messages, and returns their payloads.
sub delivered
{
	my ($queue, $partition, $count, $database) = @_;
	my @seen;

	$node->wait_until(
		sub {
			push @seen, split /\n/,
			  $node->safe_psql($database // 'postgres', "select payload from queue_pop('$queue', 5000, partition => '$partition', auto_ack => true)");
			return @seen >= $count;
		},
		"$count messages of $queue");
	return "@seen";
}

sub states
{
	return $node->sql("select string_agg(consumer_group || payload || ' ' || state || ' ' || attempt, ', ' order by consumer_group, payload::text)
		from qlog_messages where queue = '$_[0]'");
}

# ---- Copies. 1 is postponed and holds up 2 and 3. 4 and 5 fall due before it, and 6 after it.

$node->sql(copy_table('keyed') . q{
	select queue_push('keyed', '5', 'ann', delay => '30 min'), queue_push('keyed', '4', 'ann', delay => '29 min 59.5 s'),
		queue_push('keyed', '6', 'ann', delay => '2 h'), queue_push('keyed', '9', 'bob', delay => '10 min');
	select queue_push('keyed', i::text, 'ann') from generate_series(1, 3) i;
	select queue_push('keyed', '7', 'bob'), queue_push('keyed', '10'), queue_push('keyed', '11');
	select queue_release(lease_id, delay => '1 h') from unnest('{ann,""}'::text[]) p, queue_pop('keyed', partition => p)});
foreach my $rows (q{(select *, row_number() over () as ordinal from keyed_copy) r}, q{queue_export('keyed') r})
{
	is( $node->sql("select string_agg(payload::text, ' ' order by deliver_at nulls first, ordinal) from $rows where partition = 'ann'"),
		'1 2 3 4 5 6', "$rows: the due times keep the order of the key");
	is( $node->sql("select string_agg(r.payload::text, ' ' order by r.payload::text::int) from $rows
			join qlog_messages m on m.payload::text = r.payload::text
			where case m.state when 'delayed' then r.deliver_at is distinct from m.visible_at else r.deliver_at > clock_timestamp() end"),
		'2 3 4 5', "$rows: only what the postponed message holds up gets a later time");
}

# A long key, so that its messages do not all fall due in one step. It is restored before its time, and after it.
my $N = 3000;
my $dump = $node->basedir . '/dump.sql';
$node->sql(q{select queue_drop('keyed'); drop foreign table keyed_copy; create database early; create database late;} . copy_table('long') . "
	select count(queue_push('long', i::text, 'ann')) from generate_series(1, $N) i;
	select queue_push('long', '@{[ $N + 1 ]}', 'ann', delay => '4 s'), queue_create('imported');
	select queue_release(lease_id, delay => '5 s') from queue_pop('long');
	select count(queue_import('imported', m, null)) from queue_export('long') m");
system_or_bail('pg_dump', '-f', $dump, '-d', $node->connstr('postgres'));
$node->safe_psql('early', "\\i $dump");
my $in_order = join ' ', 1 .. $N + 1;
ok(delivered('long', 'ann', $N + 1) eq $in_order, 'the original delivers in order');
ok(delivered('imported', 'ann', $N + 1) eq $in_order, 'so does an import');
ok(delivered('long', 'ann', $N + 1, 'early') eq $in_order, 'and a restored dump');
$node->safe_psql('late', "\\i $dump");
ok(delivered('long', 'ann', $N + 1, 'late') eq $in_order, 'also if it is restored after its time');

$node->sql(copy_table('slow') . q{
	insert into slow_copy select to_json(i), 'ann', now() + '1 s' from generate_series(1, 2) i where pg_sleep((i - 1) * 1.2) is not null});
is(delivered('slow', 'ann', 2), '1 2', 'and if its time comes in the middle of the load');

# ---- A lease holds 1, 2 and 3.

# Returns the lease.
sub lease_three
{
	my ($queue, $options, $partition) = @_;

	$partition //= 'ann';
	$node->sql("select queue_create('$queue', '$options'); select queue_push('$queue', i::text, '$partition') from generate_series(1, 3) i");
	return $node->sql("select min(lease_id) from queue_pop('$queue', 3, lease => '1 h')");
}

sub ids { return "array(select message_id from qlog_messages where queue = '$_[0]' and payload::text::int in ($_[1]))" }
sub put_off { return "select queue_reschedule('$_[0]', " . ids(@_) . ", now() + '" . ($_[2] // '1 h') . "')" }

my $lease = lease_three('first', '{}');
$node->sql(put_off('first', 1));
is(states('first'), '1 delayed 0, 2 ready 0, 3 ready 0', 'a reschedule hands back the rest of the key, without an attempt');
is($node->sql("select queue_ack($lease); select count(*) from queue_pop('first')"), "0\n0", 'which nobody can finish or get before the first');
$node->stop('immediate');
$node->start;
($worker, $other) = map { QlogWire->to($node) } 1 .. 2;
is(states('first'), '1 delayed 0, 2 ready 0, 3 ready 0', 'also after a crash');
$node->sql(put_off('first', 1, '0 s'));
is(delivered('first', 'ann', 3), '1 2 3', 'then all come in order');

my $stay = '1 delayed 0, 2 leased 1, 3 leased 1';
foreach my $case (
	[ 'the middle one', '{}', 'ann', sub { put_off(@_, 2) }, '1 leased 1, 2 delayed 0, 3 ready 0' ],
	[ 'to now', '{}', 'ann', sub { put_off(@_, 1, '0 s') }, '1 ready 0, 2 ready 0, 3 ready 0' ],
	[ 'two at once', '{}', 'ann', sub { put_off(@_, '1, 2') }, '1 delayed 0, 2 delayed 0, 3 ready 0' ],
	[ 'an ordered default partition', '{"ordered": true}', '', sub { put_off(@_, 1) }, '1 delayed 0, 2 ready 0, 3 ready 0' ],
	[ 'a default partition', '{}', '', sub { put_off(@_, 1) }, $stay ],
	[ 'partition_concurrency', '{"partition_concurrency": 3}', 'ann', sub { put_off(@_, 1) }, $stay ],
	[ 'a rollback', '{}', 'ann', sub { 'savepoint s; ' . put_off(@_, 1) . '; rollback to s' }, '1 leased 1, 2 leased 1, 3 leased 1' ],
	[ 'a delete', '{}', 'ann', sub { "select queue_delete('$_[0]', " . ids(@_, 1) . ')' }, '2 leased 1, 3 leased 1' ],
	[ 'an ack of the next', '{}', 'ann', sub { put_off(@_, 1) . "; select queue_ack($lease, " . ids(@_, 2) . ')' }, '1 delayed 0, 3 ready 0' ],
	[ 'an ack that overrides', '{}', 'ann', sub { put_off(@_, 1) . "; select queue_ack($lease, " . ids(@_, 1) . ')' }, '2 leased 1, 3 leased 1' ])
{
	my ($name, $options, $partition, $sql, $expected) = @$case;

	$lease = lease_three($name, $options, $partition);
	$node->sql('begin; ' . $sql->($name) . '; commit');
	is(states($name), $expected, "rescheduling in a lease: $name");
}

lease_three('groups', '{}');
$node->sql(q{select queue_subscribe('groups', 'g', 'oldest'); select from queue_pop('groups', 3, 'g', lease => '1 h');
	update qlog_messages set visible_at = now() + '1 h' where queue = 'groups' and consumer_group = 'g' and payload::text = '1'});
is(states('groups'), '1 leased 1, 2 leased 1, 3 leased 1, g1 delayed 0, g2 ready 0, g3 ready 0', 'an UPDATE for one group leaves the other alone');

# The worker is in the transaction of its pop.
$node->sql(q{select queue_push('open', i::text, 'ann') from generate_series(1, 3) i});
$lease = $worker->value(q{begin; select min(lease_id) from queue_pop('open', 3)});
$node->sql(put_off('open', 1));
is($worker->query("select queue_ack($lease, strict => true)")->{error}, 'QL001', 'a pop whose transaction is open loses the rest too');
$worker->query('rollback');

lease_three('locked', '{}');
$other->query(q{begin; select from qlog_messages where queue = 'locked' and payload::text = '2' for update});
$worker->send_query(put_off('locked', 1));
$node->wait_until(sub { !$worker->busy || $node->sql('select count(*) from pg_locks where not granted') }, 'the reschedule');
$other->query(q{delete from qlog_messages where queue = 'locked' and payload::text = '2'; commit});
$worker->result;
is(states('locked'), '1 delayed 0, 3 ready 0', 'the COMMIT waits for a lock on a later message');
$node->stop;

done_testing();
