# The other users of a queue while its replication is switched on: they go on, wait, or get an error that can be retried.

use strict;
use warnings;

use IPC::Run;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'qlog.default_replication = none', 'qlog.dedup_memory = 64', "qlog.max_pop_wait = '10 min'" ]);
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

# Run statements in the background. The result is a function that waits for them and returns their output and SQLSTATEs.
sub background
{
	my ($name, @sql) = @_;
	my $out = '';
	my $handle = IPC::Run::start(
		[ 'psql', '-XAtq', '-v', 'VERBOSITY=sqlstate', '-d', $node->connstr('postgres') . " application_name=$name", map { ('-c', $_) } @sql ],
		'<', \undef, '>', \$out, '2>&1');

	return sub { $handle->finish; return $out =~ s/^\s+|\s+$//gr };
}

sub await_wait
{
	my ($name, $type) = @_;

	return $node->poll_sql("select wait_event_type from pg_stat_activity where application_name = '$name'", $type);
}

sub switch { return "select queue_set('$_[0]', 'replication', 'wal')" }
sub replicated { return $node->sql("select replicated from qlog_queues where queue = '$_[0]'") }

# until_step(n) lets a session stand until the test has inserted that step.
$node->sql(q{
	create table steps (n int);
	create function until_step(step int) returns void language plpgsql as
		$$ begin while not exists (select from steps where n = step) loop perform pg_sleep(0.01); end loop; end $$;
	select queue_push('q', g::text, dedup_id => g::text) from generate_series(1, 3) g});

is($node->sqlstate('begin; ' . switch('q') . q{; select queue_push('q', '0'); commit}), '25001', 'a push in the same transaction is refused');
my $lease = $node->sql(q{select lease_id from queue_pop('q', lease => '1 h')});
is($node->sqlstate('set lock_timeout = 20; ' . switch('q')), '55P03', 'the wait for a lease has a limit');
is($node->sql(q{select payload from queue_pop('q', auto_ack => true)}), 2, '... after which the queue delivers again');

my @open = map { background("open$_", 'begin', q{select from queue_push('q', '0')}, "select until_step($_)", 'commit') } 1, 2;
my $cached = background('cached', q{select from queue_peek('q')}, 'select until_step(1)', q{select from queue_push('q', '5')});
await_wait($_, 'Timeout') for qw(open1 open2 cached);
my $switch = background('switch', "set qlog.debug_stop = 'copy-before-side-queues'", switch('q'));
await_wait('switch', 'Extension');
is($node->sql(q{select from queue_push('q', '4'); select count(*) from queue_pop('q')}), 0, 'while leases end, pushes work and pops find nothing');
my $pop = background('pop', q{select count(*) from queue_pop('q', wait => '10 min')});
my $wait = background('wait', q{call queue_wait('q', '10 min')});
$node->poll_sql(q{select waiting from qlog_stat_queues where queue = 'q'}, 2);
is($node->sql("select queue_ack($lease)"), 1, '... and the consumer can answer');
$node->wait_until(sub { $node->log_contains('stopped at "copy-before') }, 'the copy');
$node->sql('insert into steps values (1)');
is($open[0]->(), 'ERROR:  40001', 'an earlier push cannot commit during the copy');
await_wait('cached', 'Lock');
PostgreSQL::Test::Utils::append_to_file($go_on, '');
is($switch->() . $cached->() . $wait->() . $pop->(), '0', 'a new push waits, and sleeping consumers return without an error');
unlink $go_on;
$node->sql('select qlog_checkpoint(); insert into steps values (2)');
is($open[1]->(), 'ERROR:  40001', 'an earlier push cannot commit after the copy');
is($node->sql("select queue_ack($lease)"), 1, 'an ack can still be repeated');
is($node->sql(q{select from queue_push('q', '0', dedup_id => '1'); select payload from queue_pop('q', 10)}), "3\n4\n5", 'exactly the committed work is there');

# An open change of the groups is waited for, and copied.
$node->sql(q{select queue_push('s', '1')});
my $subscribe = background('subscribe', 'begin', q{select queue_subscribe('s', 'g', 'oldest')}, 'select until_step(3)', 'commit');
await_wait('subscribe', 'Timeout');
$switch = background('switch', switch('s'));
await_wait('switch', 'Lock');
$node->sql('insert into steps values (3)');
is($subscribe->() . $switch->() . $node->sql(q{select payload from queue_pop('s', 1, 'g')}), 't1', 'a concurrent subscription is kept');

# A cancel during the copy, while a delayed message comes due.
$node->sql(q{select queue_push('c', '1'), queue_push('c', '2', delay => '500 ms')});
my $session = $node->stop_at('copy-before-side-queues', switch('c'));
$node->sql(q{select pg_sleep(0.5); select pg_cancel_backend(pid) from pg_stat_activity where query like 'select queue_set%'});
PostgreSQL::Test::Utils::append_to_file($go_on, '');
$session->finish;
is(replicated('c'), 'f', 'the copy can be cancelled');
is($node->sql(q{select payload from queue_pop('c', wait => '1 min', auto_ack => true);} x 2), "1\n2", '... and the queue goes on');

$node->sql(q{select queue_push('d', '1', dedup_id => g::text) from generate_series(1, 5000) g});
$node->sql(switch('d'));
is($node->sql(q{select from queue_push('d', '1', dedup_id => '7'); select ready from qlog_stat_queues where queue = 'd'}),
	5000, 'the copy has more dedup ids than the memory holds');

# A damaged message is not left out silently.
$node->sql(q{select queue_push('bad', '"needle"'); select qlog_checkpoint()});
my ($file) = glob $node->log_dir($node->sql(q{select log_id from qlog_queues where queue = 'bad'})) . '/*.qlog';
my $at = index PostgreSQL::Test::Utils::slurp_file($file), 'needle';
QlogNode::patch($file, $at, 'N');
is($node->sqlstate(switch('bad')), 'XX001', 'damage stops the copy');
QlogNode::patch($file, $at, 'n');

$node->sql('begin; savepoint s; ' . switch('c') . '; rollback to s; commit');
is(replicated('c'), 'f', 'a savepoint undoes the switch');

# Several queues at once: one is renamed, one has no default group, and one is reset to "auto" on a server that does not replicate.
$node->sql(q{
	select queue_push(q, '7') from unnest('{e,f}'::text[]) q;
	select queue_subscribe('e', 'g', 'oldest'), queue_unsubscribe('e', '', force => true)});
unlink $go_on;
$session = $node->stop_at('commit-event-before-settle', q{
	select queue_set('e', 'replication', 'wal'), queue_rename('e', 'e2'), queue_reset('f', 'replication')});
$node->kill9_everything;
$session->finish;
$node->start;
is($node->sql(q{select queue, options, replicated, consumer_group, lag from qlog_queues join qlog_stat_consumer_groups using (queue) where queue ~ '^[ef]' order by 1}),
	qq{e2|{"replication": "wal", "retry_limit": 12}|t|g|1\nf|{"retry_limit": 12}|f||1}, 'several switches in one transaction survive a crash right after its commit record');

done_testing();
