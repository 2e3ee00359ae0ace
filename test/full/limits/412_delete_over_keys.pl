# One statement deletes from half of more keys than fit into memory. The sizes are a 32nd of a million keys and of the default memory.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $keys = 31_250;
my $node = QlogNode->started('small', conf => [ 'fsync = off', "qlog.state_memory = '8MB'" ]);
my $half = q{delete from qlog_messages where queue = 'q' and payload::text::int % 2 = 0};
my $healthy = q{select count(queue_push('healthy', '1')) from generate_series(1, 100); select count(*) from queue_pop('healthy', 100, auto_ack => true)};
my $objects = q{select sum(objects) from qlog_stat_memory where kind in};

$node->sql(qq{select queue_create('healthy'), queue_create('q'); do \$\$ begin for low in 1 .. $keys by 1250 loop
	perform queue_push('q', i::text, 'k' || i) from generate_series(low, low + 1249) i; commit; end loop; end \$\$});

is($node->sqlstate(q{delete from qlog_messages where queue = 'q'}), '53200', 'all keys are too many');
is($node->sql("$objects ('pending')"), 0, 'and nothing stays locked');

my $session = $node->background_psql('postgres');
$session->query_safe("begin; $half");
is($node->sql("$objects ('pending')"), $keys / 2, 'each lock is one object');
is($node->sql(q{select count(*) from queue_pop('q', partition => 'k2')}), 0, 'a locked message is not delivered, even if its partition slept');
is($node->sql(q{select count(*) from qlog_messages where queue = 'q'}), $keys, 'a scan sees all messages');
is($node->sql(q{select count(*) from queue_pop('q', partition => 'k2')}), 0, 'and the pop stays stopped');
$session->query_safe('rollback');
is($node->sql(q{select count(*) from queue_peek('q', partition => 'k2')}), 1, 'a rollback keeps the message');

# The commit needs most memory once all its entries are logged.
$session->quit;
my $stopped = $node->stop_at('commit-event-after-decision', $half);
cmp_ok($node->sql("$objects ('pending', 'unsettled_item')"), '<=', $keys, 'a key needs two small objects, its lock and its change');
cmp_ok($node->sql(q{select ratio from qlog_limits where resource = 'state_memory' and queue is null}), '<', 1, 'the reserve is untouched');
is($node->sql($healthy), "100\n100", 'another queue works');
$node->sql('select qlog_checkpoint()');
$node->kill9_everything;
$stopped->finish;
$node->start;
is($node->sql(q{select count(*), count(*) filter (where payload::text::int % 2 = 0) from qlog_messages where queue = 'q'}),
	$keys / 2 . '|0', 'after a crash among its decisions, the whole delete has happened');
$node->sql(q{delete from qlog_messages where queue = 'q'});
is($node->sql(q{select depth from qlog_stat_queues where queue = 'q'}), 0, 'another statement deletes the other half');
$node->stop;

done_testing();
