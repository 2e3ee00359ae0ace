# The longest hold of the state lock does not grow with the number of messages, leases or partitions.
#
# Each scene runs some work and then reads the meter of the debug build, which covers the workers too. The limits are in steps and
# are the same at every size. CPU times are only reported.
#
# QLOG_HOLDS (20000; a multiple of 10000) is the number of objects. A million takes about ten minutes and 1 GB of memory.
# QLOG_HOLDS_OF picks some of the kinds: batches, flights, leases, partitions, dead, delayed, ranges.

use strict;
use warnings;

use List::Util qw(max min sum);
use QlogNode;
use Test::More;
use Time::HiRes qw(time);

my $n = $ENV{QLOG_HOLDS} || 20_000;
my $batch = 500;
my $node = QlogNode->started('holds',
	conf => [ 'qlog.state_memory = ' . (32_768 + int($n * 0.7)), 'qlog.index_memory = 128MB', 'qlog.segment_size = 256MB',
		'qlog.checkpoint_timeout = ' . ($n / 1000), 'qlog.recovery_wait = 300s',
		'synchronous_commit = off', 'fsync = off', 'log_statement = none' ]);

# Steps of a hold that changes a slice of objects, and of one that only reads a slice.
my $slice = 40_000;
my $look = 10_000;

$node->sql(qq{
	create procedure fill(q text, n int, part text default null) language sql as \$\$
		select queue_create(q, '{"retry_limit": -1, "lease": "1h"}');
		select count(queue_push(q, i::text, part)) from generate_series(1, n) i \$\$;
	create function take(q text, n int, batch int default $batch, grp text default null, lease interval default null)
		returns setof bigint language sql as \$\$
		select (select min(lease_id) from queue_pop(q, batch + 0 * i, grp, lease => lease)) from generate_series(1, n / batch) i \$\$});

# Checks the holds since the previous check against a limit, and returns them. A limit below $slice does not apply to the workers,
# which may still be busy with the previous scene.
sub check_holds
{
	my ($name, $limit, $began) = @_;
	my @holds = $node->lock_holds;
	my @slowest = grep { $_ } (sort { $b->{cpu_us} <=> $a->{cpu_us} } @holds)[ 0 .. 2 ];
	my @over = grep { $_->{steps} > ($_->{caller} =~ m{/worker/} ? max($limit, $slice) : $limit) } @holds;

	ok($holds[0]{steps} > 0 && !@over, "$name: holds are short") or diag(map { "$_->{caller}: $_->{steps} steps\n" } @over);
	diag(sprintf('%s: %.1f s; %d steps in %s; %d of %d holds above 1 ms; %s',
			$name, time - $began, $holds[0]{steps}, $holds[0]{caller} =~ s/.*://r, sum(map { $_->{slow_holds} } @holds),
			sum(map { $_->{holds} } @holds),
			join(', ', map { "$_->{cpu_us} us ($_->{steps} steps, $_->{faults} faults) in " . $_->{caller} =~ s/.*://r } @slowest)))
	  if $ENV{QLOG_HOLDS};
	return @holds;
}

# scene(NAME, SQL, OUTPUT, limit => STEPS, until => SQL): runs the SQL, waits until the workers have made the condition true, and
# checks the output and the holds.
sub scene
{
	my ($name, $sql, $output, %params) = @_;

	# The guard logs decisions through the same functions as a backend, so let it finish first.
	$node->poll_sql(objects('unsettled', 0)) if ($params{limit} || $slice) < $slice;
	$node->lock_holds;
	my $began = time;
	is($node->sql($sql) =~ s/^\s+|\s+$//gr, $output, $name);
	$node->poll_sql($params{until}) if $params{until};
	return check_holds($name, $params{limit} || $slice, $began);
}

sub stat_of { return "select $_[0] from qlog_stat_queues where queue = 'q'"; }
sub objects { return "select objects = $_[1] from qlog_stat_memory where kind = '$_[0]'"; }

# Runs SQL that changes little in a large cursor or partition. The next checkpoint must not go through all of it.
sub checkpoint_scene
{
	my ($name, $sql, $output) = @_;
	my @holds = scene($name, "$sql; select from qlog_checkpoint()", $output);

	cmp_ok(max(map { $_->{steps} } grep { $_->{caller} =~ m{worker/checkpoint} } @holds), '<', 15_000, "$name: the checkpoint is short");
	return;
}

# Drops all queues and waits until their objects are freed.
sub drop_scene
{
	scene("drop with $_[0]", 'select bool_and(queue_drop(queue)) from qlog_queues', 't', until => objects('queue', 0));
	return;
}

sub wanted { return !$ENV{QLOG_HOLDS_OF} || $ENV{QLOG_HOLDS_OF} =~ /\b$_[0]\b/; }

my $rewind = "select queue_seek('q', '', '', 0)";

# One lease of the largest size.
if (wanted('batches'))
{
	$node->sql("call fill('q', 10000, 'p')");
	scene('an ordered batch of 10000 is delivered again',
		"select queue_nack(l) from take('q', 10000, 10000) l; select count(*), max(attempt) from queue_pop('q', 10000)", "10000\n10000|2");
	$node->sql("call fill('r', 10000)");
	scene('nack of every second id of 10000',
		"select queue_nack(min(lease_id), array_agg(message_id)) from queue_pop('r', 10000) where position % 2 = 1", 5000);
	$node->sql("call fill('s', 10000)");
	my @acks = scene('acks one by one', "select sum(queue_ack(lease_id, array[message_id])) from queue_pop('s', 10000)", 10000);
	cmp_ok(max(map { $_->{steps} } grep { $_->{caller} =~ m{lease_look_at} } @acks), '<', 400, 'an ack looks only at the message that it names');
	$node->sql("call fill('t', 1200)");
	my @others = scene('nacks, releases, rejections and renewals one by one', "select count(queue_renew(lease_id)), sum(case position % 3
		when 0 then queue_nack(lease_id, array[message_id]) when 1 then queue_release(lease_id, array[message_id])
		else queue_reject(lease_id, array[message_id]) end) from queue_pop('t', 1200)", '1200|1200');
	cmp_ok(max(map { $_->{steps} } grep { $_->{caller} =~ m{lease_look_at} } @others), '<', 400, 'so does every other answer');
	$node->sql("call fill('u', 10000); call fill('v', 10000, 'p')");
	scene('rollback of a lease of 10000', "begin; select count(*) from queue_pop('u', 10000); rollback", 10000);
	scene('expiry of a lease of 10000', "select count(*) from queue_pop('v', 10000, lease => '1s')", 10000,
		until => "select expired = 10000 from qlog_stat_queues where queue = 'v'");
	drop_scene('large leases');
}

# Many slots of one cursor.
if (wanted('flights'))
{
	my $take = "select count(l) * $batch from take('q', $n) l";
	my $retry = "select sum(queue_nack(l, retry_after => '1h')) from take('q', $n) l";

	$node->sql("call fill('q', $n)");
	scene('seek of a partition with leased messages', "$take; $rewind;" . stat_of('ready, leased'), "$n\n\n$n|0");
	scene('seek of a group with leased messages', "$take; select queue_seek('q', '', to_position => 0)", $n, until => objects('flight', 0));
	scene('unsubscribe with leased messages',
		"select queue_subscribe('q', 'g', 'oldest'); select count(l) * $batch from take('q', $n, grp => 'g') l; select queue_unsubscribe('q', 'g', force => true)",
		"t\n$n\nt", until => objects('flight', 0));
	scene('rollback of pops', "begin; $take; rollback;" . stat_of('ready, leased'), "$n\n$n|0");
	$node->sql($rewind);
	scene('expiry', "select count(l) * $batch from take('q', $n, lease => '1s') l", $n, until => stat_of("expired = $n"));
	$node->sql($rewind);
	scene('acks in one transaction', "select sum(queue_ack(l)) from take('q', $n) l;" . stat_of('ready, leased'), "$n\n0|0");
	$node->sql($rewind);
	scene('acks of a part of each lease', "select sum((select queue_ack(min(lease_id), array_agg(message_id)) from queue_pop('q', $batch + 0 * i)
		where position % 10 > 0)) from generate_series(1, $n / $batch) i", $n * 0.9);
	$node->sql($rewind);
	scene('nacks', $retry, $n);
	scene('peek at the last slot', "select position + 1 from queue_peek('q', '', $n - 1)", $n, limit => $look);
	$node->sql('select qlog_checkpoint()');
	checkpoint_scene('one more flight', "select count(queue_push('q', '0')); select queue_ack(lease_id) from queue_pop('q')", "1\n1");
	scene('a change of the option ordered', "select queue_set('q', 'ordered', '$_')", '', limit => $look) for qw(true false);
	scene('purge of waiting retries', "select queue_purge('q'); select count(*) from queue_pop('q', partition => '');" . objects('flight', 0), "$n\n0\nt");
	$node->sql("select count(queue_push('q', i::text)) from generate_series(1, $n) i; $take");
	scene('purge that leaves leased messages', "select queue_purge('q', '');" . stat_of('leased'), "0\n$n", limit => $look);
	drop_scene('slots');
}

# Many leases.
if (wanted('leases'))
{
	$node->sql("call fill('q', $n)");
	scene('leases of one message', "select count(l) from take('q', $n, 1) l", $n);
	scene('qlog_leases', 'select count(*) from qlog_leases', $n, limit => $look);
	scene('acks of half the leases', "select sum(queue_ack(lease_id)) from (select * from qlog_leases limit $n / 2) l;" . stat_of('leased'),
		$n / 2 . "\n" . $n / 2);
	scene('seek that empties the leases', "$rewind;" . stat_of('leased'), 0);
	drop_scene('leases');
}

# Many partitions.
if (wanted('partitions'))
{
	$node->sql("select queue_create('q')");
	scene('push to new partitions', "select count(queue_push('q', '1', i::text)) from generate_series(1, $n) i", $n);
	scene('views of partitions', 'select sum(ready) from qlog_stat_partitions; select lag from qlog_stat_consumer_groups', "$n\n$n");
	scene('a push to many partitions that also purges', "begin; select count(queue_push('q', '2', (i::bigint * 7919 % $n + 1)::text))
		from generate_series(1, $n) i; select queue_purge('q'); commit;" . stat_of('ready'), "$n\n$n\n$n");
	my @cold = scene('a new session pops scattered partitions', "select queue_nack(min(lease_id)), min(payload::text) from queue_pop('q', 1000)", '1000|2');
	cmp_ok(max(map { $_->{faults} } grep { $_->{caller} !~ m{/worker/} } @cold), '<', 30, 'its page faults happen outside the lock');
	scene('a push to scattered partitions', "select count(queue_push('q', '3', (i * 7919 % $n + 1)::text)) from generate_series(1, 1000) i", 1000);
	scene('an ack of scattered partitions', "select queue_ack(min(lease_id)) from queue_pop('q', 1000)", 1000);
	scene('seek and purge of partitions', "select queue_seek('q', '', to_position => 0); select queue_purge('q') >= $n", 't', until => objects('group', 1));
	drop_scene('partitions');
}

# Many dead letters.
if (wanted('dead'))
{
	my $reject = "select sum(queue_reject(l)) from take('q', $n) l";

	$node->sql("call fill('q', $n)");
	scene('rejections in one transaction', $reject, $n);
	scene('qlog_dead_letters', 'select count(*) from qlog_dead_letters', $n, limit => $look);
	scene('redrive', "select queue_redrive('q', batch => $n);" . stat_of('ready, dead'), "$n\n$n|0");
	$node->sql($reject);
	scene('purge of dead letters', "select queue_purge_dead('q');" . stat_of('dead'), "$n\n0");
	drop_scene('an emptied lane');
}

# Many delayed messages.
if (wanted('delayed'))
{
	my $all_due = "select sum(ready) = $n from qlog_stat_queues";

	$node->sql("select queue_create('q')");
	$node->freeze('qlog checkpointer');
	scene('commit of delayed messages', "select count(queue_push('q', '1', deliver_at => now() + '1 day')) from generate_series(1, $n)", $n);
	$node->thaw;
	my $began = time;
	$node->sql('select qlog_checkpoint();' . stat_of('delayed'));
	my ($dump) = grep { $_->{caller} =~ m{worker/checkpoint} } check_holds('checkpoint of delayed messages', $slice, $began);
	cmp_ok($dump->{steps}, '<', 20_000, 'the checkpoint copies the rows in slices');
	drop_scene('delayed messages');

	# On a slow machine the last messages may be due when they are pushed. The checks hold all the same.
	my $soon = "now() + interval '1 s' * (1 + $n / 100000)";

	$node->sql("select queue_create('q' || i) from generate_series(0, 3) i");
	scene('delayed messages of four queues, due at one moment',
		"select count(queue_push('q' || i % 4, '1', deliver_at => $soon)) from generate_series(1, $n) i", $n, until => $all_due);
	drop_scene('four queues');

	# Each message is a record of its own, and they fall due in a scattered order while the server is down.
	$node->sql("select queue_create('q')");
	my $wait = 2 + $n / 20_000;
	my $due = time + $wait;
	$node->sql(qq{do \$\$ begin for i in 1 .. $n loop
		perform queue_push('q', '1', deliver_at => to_timestamp($due) + i::bigint * 7919 % $n * interval '1 us'); commit; end loop; end \$\$});
	$node->stop;
	$node->wait_until(sub { time > $due + $n / 1e6 }, 'the due times');
	$node->start;
	$began = time;
	$node->sql(stat_of('ready'));
	check_holds('start with overdue messages', $slice, $began);
	$node->poll_sql($all_due);
	check_holds('overdue messages', $slice, $began);
	drop_scene('records in the memory index');
}

# Undone ranges. PostgreSQL refuses these tables at COMMIT, after qlog has given the push its position.
if (wanted('ranges'))
{
	my $ranges = min($n / 50, 1500);

	$node->sql("select queue_create('q')");
	$node->psql('postgres', q{
		begin; select queue_push('q', '0');
		create temp table a(i int primary key) on commit delete rows; create temp table b(i int references a); commit;
		select queue_push('q', '1');} x $ranges, on_error_stop => 0, stdout => \my $out, stderr => \my $err);
	scene('a seek over undone ranges', "select queue_seek('q', '', '', 2 * $ranges - 2)", '');
	scene('a pop behind undone ranges', "select position + 1 from queue_pop('q')", 2 * $ranges, limit => 250);
	scene('a seek counts undone ranges', "$rewind;" . stat_of('ready'), $ranges, limit => $look);
	$node->sql("alter system set qlog.retention_naptime = '100ms'; select pg_reload_conf()");
	scene('a purge of undone ranges', "select queue_purge('q', '')", $ranges, until => objects('pending', 0));

	my $spray = "select count(queue_push('q', '0', i::text)) from generate_series(1, 1000) i;";
	$node->psql('postgres', "begin; $spray create temp table a(i int primary key) on commit delete rows;
		create temp table b(i int references a); commit; $spray" x ($n / 1000), on_error_stop => 0, stdout => \$out, stderr => \$err);
	check_holds('undone ranges in many partitions', $slice, time);

	# Retention may have freed the first range of each partition.
	scene('a pop between these ranges', "select objects >= $n - 1000 from qlog_stat_memory where kind = 'pending';
		select queue_ack(min(lease_id)) from queue_pop('q', 1000)", "t\n1000");
	scene('a purge of these ranges', "select queue_purge('q')", $n - 1000, until => objects('pending', 0));
}

$node->stop;
diag(PostgreSQL::Test::Utils::slurp_file($node->logfile) =~ /^slow hold .*\n/mg) if $ENV{QLOG_HOLDS};

done_testing();
