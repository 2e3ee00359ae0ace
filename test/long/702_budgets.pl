# The bounded walks of the background duties and of the checks, each at ten times its bound (doc/internals/budgets.md).

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'synchronous_commit = off', 'log_statement = none', 'autovacuum = off',
	map { "qlog.$_" } 'segment_size = 1MB', 'preallocate = 64kB', 'compression_level = 0', 'state_memory = 64MB', 'scrub_interval = 0', 'scrub_rate = 1GB',
	'retention_naptime = 200ms', 'reclaim_naptime = 200ms', 'checkpoint_timeout = 200ms', 'sweep_naptime = 1s', 'seal_age = 1s' ]);

# Runs the statements for i from 1 to a number, and commits after each round.
sub repeat
{
	my ($times, $statements) = @_;

	return $node->sql("do \$\$ begin for i in 1 .. $times loop $statements; commit; end loop; end \$\$");
}

sub files { return my @files = glob $node->qlog_dir . "/qlog/q[1-9]*$_[0]"; }

# Logs.
repeat(2560, q{perform queue_create('q' || i, '{"retention_bytes": "1 kB"}')});
repeat(2560, q{perform queue_push('q' || i, to_json(repeat('x', 140000)))});
ok($node->poll_sql('select sum(removed_unread) = 2560 from qlog_stat_queues'), 'retention_bytes cuts each of 2,560 queues');
ok($node->wait_until(sub { files('/r00000001.qlog') == 0 }, 'the first files to go'), 'reclaim closes and deletes the first file of each');
$node->restart;
$node->scrub;
is($node->sql('select count(*) from qlog_damage'), 0, 'a start and the scrub get through all logs');
repeat(2560, q{perform queue_drop('q' || i)});
ok($node->wait_until(sub { files('') == 0 }, 'the logs to go'), 'the logs of all dropped queues are removed');

# Messages.
$node->sql(q{select queue_create('dying', '{"retry_limit": 0}'); select count(queue_push('dying', '1')) from generate_series(1, 2560)});
repeat(2560, q{perform queue_pop('dying', lease => '1 s')});
ok($node->poll_sql(q{select dead = 2560 from qlog_stat_queues where queue = 'dying'}), '2,560 leases expire, and their messages become dead letters');
$node->sql(q{select count(queue_push('brief', '1', ttl => '1 ms')) from generate_series(1, 2560); select queue_push('brief', '2'), pg_sleep(0.01)});
is($node->sql(q{select payload from queue_pop('brief')}), 2, 'one pop passes 2,560 expired messages');
$node->sql('create table t (i int)');
repeat(10_240, q{insert into t values (i); perform queue_push('joint', '1')});
ok($node->poll_sql('select unlogged_decisions = 0 from qlog_stat_log'), 'the decisions of 10,240 joint commits are logged');

# The first file has one message of each key.
$node->sql(q{select count(queue_push('torn', '1', 'key ' || i)) from generate_series(1, 5120) i});
repeat(6, q{perform queue_push('torn', to_json(repeat('x', 400000)))});
$node->sql('select qlog_checkpoint(true)') foreach 1 .. 2;
my $log = $node->log_dir($node->sql(q{select log_id from qlog_queues where queue = 'torn'}));
$node->stop;
unlink glob "$log/r00000001.*";
$node->start;
is($node->sql(q{select count(distinct partition) from qlog_verify('torn', true) where partition like 'key %'}), 5120, 'qlog_verify names all of 5,120 lost messages');
$node->scrub;
ok($node->poll_sql(q{select count(*) > 0 from qlog_damage where queue = 'torn'}), 'the scrub names their queue');
$node->sql(q{select count(*) from qlog_repair('torn', false)});
is($node->sql(q{select count(*) from qlog_verify('torn', true)}), 0, 'one repair gives all of them up');

# Roles that go while the library is not loaded.
repeat(11, q{perform queue_create('granted ' || i)});
repeat(10_240, q{execute format('create role r%s', i); perform queue_grant('granted ' || 1 + i % 11, ('r' || i)::regrole, 'push')});
$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->restart;
repeat(10_240, q{execute format('drop role r%s', i)});
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'qlog'");
$node->restart;
ok($node->poll_sql(q{select bool_and(coalesce(cardinality(acl), 0) <= 1) from qlog_queues}), 'the sweeper removes the grants of 10,240 dropped roles');
$node->stop;

done_testing();
