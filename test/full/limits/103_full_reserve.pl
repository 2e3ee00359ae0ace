# One consumer group fills the state memory with leases and waiting retries. Other groups can still pop and answer, and queues can
# still be dropped, also after a restart. No pop fails, and no answer.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", "qlog.index_memory = '1MB'" ]);

$node->sql(q{select queue_create('hog', '{"retry_delay": "1 h"}'), queue_create('calm'), queue_create('unused');
	select count(queue_push('hog', '1')) from generate_series(1, 70000);
	select count(queue_push('calm', i::text, 'p')) from generate_series(1, 100) i});

# Pop and answer until nothing comes, and return the reason that the view gives. Workers free some memory
# later, so this is repeated if there is room again.
sub exhaust
{
	my ($queue, $batch, $answer) = @_;
	my $reason;

	$node->wait_until(sub {
		$reason = $node->sql(qq{do \$\$ declare l int8; begin perform qlog_checkpoint(); loop
			select min(lease_id) into l from queue_pop('$queue', $batch, lease => '1 h'); exit when l is null; $answer commit; end loop; end \$\$;
			select reason from qlog_blocked_partitions where queue = '$queue' and memory_needed > 4096 * 1024});
	}, "$queue to be held back");
	return $reason;
}

sub hog { return exhaust('hog', $_[0], '') }

# The other queue delivers its next messages, with each kind of answer. The hog cannot take the room in between.
my $next = 1;

sub others_work
{
	my ($when) = @_;

	foreach my $answer (qw(release nack ack reject))
	{
		is(hog(1000), 'memory', "$when: the hog is held back");
		is(eval { $node->sql("select payload, queue_$answer(lease_id) from queue_pop('calm')") },
			"$next|1", "$when: another group can pop and $answer");
		$next++ if $answer =~ /^(ack|reject)/;
	}
	return;
}

others_work('leases');
ok($node->wait_until(sub { hog(1000) && $node->sql(q{select ready, blocked + leased from qlog_stat_consumer_groups where queue = 'hog'}) eq '0|70000' },
	'its messages to count as blocked'), 'its messages count as blocked');
$node->wait_for_log(qr/pops of queue "hog" are held back.*HINT: .* at least \d+ kB/s);
is(scalar(() = slurp_file($node->logfile) =~ /are held back/g), 1, 'the server log says so once');

# Waiting consumers sleep through a push, and are served after an answer.
foreach my $wait ("select count(*) from queue_pop('hog', lease => '1 h', wait => '1 h')", "call queue_wait('hog', '1 h')")
{
	hog(1000);
	my $out = '';
	my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres') . ' application_name=sleeper',
		'-c', "set qlog.max_pop_wait = '1h'", '-c', $wait ], '>', \$out, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));

	$node->poll_sql("select count(*) = 1 from pg_stat_activity where application_name = 'sleeper' and wait_event_type = 'Extension'");
	$node->lock_holds;
	$node->sql("select queue_push('hog', '1'); select pg_sleep(0.2)");
	is(scalar(grep { join(' ', values %$_) =~ /\b(pop|wait)_/ } $node->lock_holds), 0, "$wait: sleeps");
	$node->sql('select queue_ack(lease_id) from (select lease_id from qlog_leases order by messages desc limit 2) l');
	ok($session->finish && $out ne "0\n", "$wait: is served");
}
hog(1000);

# Each waiting retry needs a timer, which lies in the room for its answer.
my $nacked = $node->sql(q{select sum(queue_nack(lease_id)) from qlog_leases});
cmp_ok($nacked, '>', 10000, 'the hog can give everything back');
is($node->sql(q{select delayed from qlog_stat_queues where queue = 'hog'}), $nacked, 'and no retry comes early');
others_work('retries');
is($node->sql(q{select queue_drop('unused')}), 't', 'a drop has room');

$node->restart;
others_work('after a restart');
$node->kill9_everything;
$node->start;
others_work('after a crash');

$node->sql(q{select queue_drop('hog')});
$node->poll_sql(q{select sum(objects) < 1000 from qlog_stat_memory where kind ilike 'flight%'});
is($node->sql(q{select count(*) from queue_pop('calm', 50)}), 50, 'without the hog, batches are full again');

# A consumer rejects the largest batches that it can get. Each reject has room.
$node->sql(q{select count(queue_push('bad', '1')) from generate_series(1, 50000)});
$node->poll_sql(q{do $$ declare l int8; begin loop
	select min(lease_id) into l from queue_pop('bad', 10000); exit when l is null; perform queue_reject(l); commit; end loop; end $$;
	select dead = 50000 from qlog_stat_queues where queue = 'bad'});
$node->sql(q{select queue_release(lease_id) from qlog_leases where queue = 'calm'});
is($node->sql(q{select queue_reject(lease_id) from queue_pop('calm')}), 1, 'another group can still reject');
is($node->sql(q{select queue_purge_dead('bad')}), 50000, 'the letters can be purged');

# With no room for a flight, a pop finds the due retries behind many partitions with new messages, and takes them in one batch.
$node->sql(q{select count(queue_push('wide', '0', 'p' || i)) from generate_series(1, 200) i;
	select count(queue_push('wide', '1')) from generate_series(1, 50000)});
my $first = $node->sql(q{select min(lease_id) from queue_pop('wide', 30, lease => '1 h')});
exhaust('wide', 1000, '');
$node->sql(q{select count(queue_push('calm', '1', delay => '1 day')) from generate_series(1, 1000)});
is($node->sql(q{select count(*) from queue_pop('wide')}), 0, 'a group beyond the share gets no new message');
is($node->sql("select from queue_release($first); select count(*) from queue_pop('wide', 1000)"), 30, 'but it gets its retries');
is($node->sqlstate($_), undef, $_)
  foreach "select queue_renew(lease_id, '1 h') from qlog_leases", "select queue_purge('bad')", "select queue_unsubscribe('calm', '', force => true)",
  'select queue_ack_all(array_agg(lease_id)) from qlog_leases', 'drop extension qlog';

# One transaction can answer all the messages that pops have delivered, in the most costly ways.
$node->append_conf('postgresql.conf', "qlog.state_memory = '6MB'");
$node->restart;
$node->sql('create extension qlog');
foreach my $answer (qw(ack reject))
{
	$node->sql(qq{select count(queue_push('$answer', '1')) from generate_series(1, 80000);
		create table $answer as select lease_id, message_id from generate_series(1, 80) i, queue_pop('$answer', 1000 + 0 * i, lease => '1 h')});
	my $held = $node->sql("select count(*) from $answer");

	ok($held > 20000 && $held < 80000, "$held leased messages fill the memory");
	is(eval { $node->sql("select sum(queue_$answer(lease_id, array[message_id])) from $answer") }, $held, "one transaction can $answer them all");
	$node->sql("select queue_drop('$answer'); select qlog_checkpoint()");
}
$node->stop;

done_testing();
