# queue_back_off beside a handler, a standby, a crash, a dump and a failover, and the hints of its findings.

use strict;
use warnings;

use QlogExactDump;
use QlogLine ();
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ q{qlog.max_pop_wait = '3 min'}, q{qlog.checkpoint_timeout = '1 h'} ]);
my $standby = QlogLine::standby('standby', $node);
my $refuse = q{select queue_back_off(min(lease_id), null, '1 h', 'HTTP 503') from queue_pop('calls', 20)};
my $findings = q{select string_agg(severity || ' ' || finding, ', ' order by finding)
	from qlog_health(idle => '0 s', behind => '0 s') where queue = 'calls' and finding <> 'no_consumer'};

$node->sql(q{
	create role watcher in role pg_monitor; create role manager; create role popper;
	create table done (n int);
	create function note(m qlog_message) returns void language sql as 'insert into done values (m.payload::text::int)';
	select queue_create('calls'), queue_grant('calls', 'manager', 'manage'), queue_grant('calls', 'popper', 'pop');
	select count(queue_push('calls', to_json(n))) from generate_series(1, 20) n});

# The lease keeps the handler from the batch.
my $lease = $node->sql(q{select min(lease_id) from queue_pop('calls', 20, lease => '1 h')});
$node->sql(q{select handler_set('calls', 'note')});
is($node->sql("select queue_back_off($lease, null, '1 h', 'HTTP 503')"), 20, 'a batch is refused');
$node->sql(q{select count(queue_push('calls', to_json(n))) from generate_series(21, 50) n});

subtest 'what a DBA sees' => sub {
	is($node->sql("set role watcher; $findings"), 'warning behind, warning keeps_failing, warning long_back_off', 'the findings');
	is( $node->sql(
			q{set role watcher; select reason, blocked_until - now() between '1 min' and '5 min'
			from qlog_blocked_partitions}),
		'back_off|t', 'the pause and its end');
	is($node->sql(q{set role popper; select last_error, count(*) from qlog_messages where state = 'retrying' group by 1}),
		'HTTP 503|20', 'the reason');
	unlike(
		$node->sql(q{select string_agg(hint, ' ') from qlog_health(idle => '0 s', behind => '0 s')}),
		qr/queue_pause|(Start|add) (its |or add )?consumers/,
		'no hint says to pause or to add consumers');
	is($node->sql('select count(*) from done'), 0, 'the handler obeys the pause');
};

subtest 'a standby' => sub {
	QlogLine::same($standby, $node, 'it follows');
	like($standby->sql($findings), qr/^(warning behind, )?warning keeps_failing, warning long_back_off$/, 'it knows the outage');
	unlike($standby->sql(q{select string_agg(hint, ' ') from qlog_health(idle => '0 s', behind => '0 s')}),
		qr/queue_pause|add consumers/, 'and gives no wrong advice');
};

subtest 'the hint' => sub {
	my $hint = $node->sql(q{select hint from qlog_health where finding = 'back_off'});
	my ($call) = $hint =~ /(queue_end_back_off\(.*?\))/;

	is($node->sql("set role manager; select $call"), 20, 'its call finds the refused jobs');
	ok($node->poll_sql('select count(distinct n) from done', 50), 'they run, and so do the others');
	ok($node->poll_sql($findings, ''), 'and the findings end');
};

subtest 'a deliberate pause' => sub {
	$node->sql(q{select handler_drop('calls'); select count(queue_push('calls', to_json(n))) from generate_series(1, 50) n});
	$node->sql($refuse);
	$node->sql(q{select queue_pause('calls', 'pop')});
	unlike($node->sql(q{select hint from qlog_health where finding = 'back_off'}), qr/queue_resume/, 'the hint does not end it');
	$node->sql(q{select queue_resume('calls')});
};

subtest 'a crash' => sub {
	is($node->sql($refuse), 20, 'a second batch is refused');
	$node->sql(q{select queue_push('calls', '51')});
	$node->kill9_everything;
	$node->start;
	is($node->sql(q{select count(*) from queue_pop('calls', 100)}), 11, 'it ends the pause');
	is( $node->sql(
			q{select count(*), max(attempt), min(last_error) from qlog_messages
			where state = 'retrying' and visible_at > now() + '30 min'}),
		'40|0|HTTP 503', 'but not the wait of the refused messages');
};

subtest 'a batch of several keys' => sub {
	my $pop = q{queue_pop('mixed', 9, max_partitions => 9)};
	my $refuse_batch = qq{select queue_back_off(min(lease_id), null, '1 h') from $pop};

	# Two keys are no outage, and three are one. queue_resume ends only the pause of the group.
	foreach my $case ([ 2, 1, 0, 'its first refusal holds them' ], [ 2, 2, 2, 'its second does not' ], [ 3, 2, 0, 'except in an outage' ])
	{
		my ($keys, $refusals, $served, $what) = @$case;
		my $push = qq{select count(queue_push('mixed', '1', 'key ' || n)) from generate_series(1, $keys) n};

		$node->sql(qq{select queue_create('mixed', '{"partition_concurrency": 5}'); $push});
		$node->sql(qq{select queue_end_back_off('mixed'); $refuse_batch}) foreach 1 .. $refusals;
		$node->sql(qq{select queue_resume('mixed'); $push});
		is($node->sql("select count(*) from $pop"), $served, $what);
		$node->sql(q{select queue_drop('mixed')});
	}
};

# Each queue has the keys a, b and c with three jobs each. The first job of a is refused, and the second of b is paused.
my @keyed = qw(concurrent ordered);
my $blocked = q{select queue, partition, reason, messages from qlog_blocked_partitions where queue <> 'calls' order by 1, 2};
my $held = join "\n", map { ("$_|a|back_off|3", "$_|b|pause|3") } @keyed;

sub served
{
	my ($server, $database) = @_;

	return join ' ', map {
		$server->safe_psql($database, "select string_agg(partition || payload, ',' order by partition, position)
			from queue_pop('$_', 9, max_partitions => 9, auto_ack => true)")
	} @keyed;
}

# The keys must wait, and go on in order when their jobs are made due.
sub holds_ok
{
	my ($server, $database, $what) = @_;

	is($server->safe_psql($database, $blocked), $held, "$what: the keys are held");
	is(served($server, $database), 'c1,c2,c3 c1,c2,c3', "$what: the other key goes on");
	$server->safe_psql($database, q{update qlog_messages set visible_at = now() where queue <> 'calls' and state = 'retrying'});
	is(served($server, $database), 'a1,a2,a3 a1,a2,a3', "$what: the end of the back-offs spares the pause");
	$server->safe_psql($database, q{update qlog_messages set visible_at = now() where queue <> 'calls' and partition = 'b'});
	is(served($server, $database), 'b1,b2,b3 b1,b2,b3', "$what: the paused key goes on in order");
	return;
}

subtest 'held keys' => sub {
	$node->sql(q{select queue_create('ordered'), queue_create('concurrent', '{"partition_concurrency": 5}')});
	$node->sql(qq{
		select queue_push('$_', to_json(n), key) from generate_series(1, 3) n, unnest('{a,b,c}'::text[]) key order by n;
		select queue_back_off(lease_id, retry_after => '1 h') from queue_pop('$_', partition => 'a');
		update qlog_messages set visible_at = 'infinity' where queue = '$_' and partition = 'b' and payload::text = '2'})
	  foreach @keyed;
	is($node->sql($blocked), $held, 'a refusal and a pause hold their keys');
	$node->kill9_everything;
	$node->start;
	is($node->sql($blocked), $held, 'also after a crash');
	$node->restart;
	is($node->sql($blocked), $held, 'and after a restart');

	my $dump = run_tool($node, qw(pg_dump postgres));
	is($dump->{status}, 0, 'a dump succeeds') or diag $dump->{errors};
	$node->sql('create database restored');
	my $restore = run_tool($node, qw(psql -Xq -1 -v ON_ERROR_STOP=1 -f - restored), \$dump->{output});
	is($restore->{status}, 0, 'so does its restore') or diag $restore->{errors};
	holds_ok($node, 'restored', 'restored');

	QlogLine::same($standby, $node, 'the standby follows');
	$node->stop;
	$standby->promote;
	holds_ok($standby, 'postgres', 'promoted');
};
$standby->stop;

done_testing();
