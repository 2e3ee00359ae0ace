# The state memory at its minimum: filled up by what pushes make, it still has room for pops, answers of every kind, dead letters and
# drops; the error tells the size that would be enough; and what one kind of objects had is there for the others.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", 'qlog.debug_sleep = never', "qlog.index_memory = '1MB'" ]);

$node->sql(q{select queue_create('q', '{"retry_limit": 1, "retry_delay": "0"}'), queue_create('fill')});
$node->sql(q{select count(queue_push('q', i::text)) from generate_series(1, 200) i});
$node->sql(q{select count(queue_push('deep', '1')) from generate_series(1, 30000)});
my $made = 0;
my $state;
until (defined $state || $made >= 400)
{
	$state = $node->sqlstate("select count(queue_push('fill', '1', 'p$made-' || i)) from generate_series(1, 100) i");
	$made++;
}
is($state, '53200', 'full');

# Everything that takes away.
is($node->sql(q{select count(*) from queue_pop('q', 100, lease => '1 h')}), '100', 'a pop has room');
is($node->sql(q{select queue_ack(lease_id) from qlog_leases}), '100', 'and its acknowledgement');
is($node->sql(q{select count(*) from queue_pop('q', 50, lease => '1 h')}), '50', 'another pop');
is($node->sql(q{select queue_nack(lease_id) from qlog_leases}), '50', 'a nack');
is($node->sql(q{select count(*) from queue_pop('q', 50, lease => '1 h')}), '50', 'again, or others');
is($node->sql(q{select queue_reject(lease_id, reason => 'why') from qlog_leases}), '50', 'a reject');
is($node->sql(q{select dead from qlog_stat_queues where queue = 'q'}), '50', 'the letters are there');
is($node->sql(q{select queue_purge_dead('q')}), '50', 'and can be removed');

# Batches that do not fit get shorter, until leased messages have used up the share of pops. The checkpoint frees the
# ended leases now, and not between the last two pops.
$node->sql('select qlog_checkpoint()');
my $pop = q{count(*) from queue_pop('deep', 10000, lease => '1 h')};
my $taken = $node->sql("select $pop");
ok($taken > 0 && $taken < 10000, "a batch that does not fit is cut, to $taken");
like($node->sql("select $pop;\n" x 30), qr/\n0$/, 'with no room for one more message, a pop returns nothing');
my (undef, undef, $error) = $node->psql('postgres', "select queue_push('fill', '1', 'more' || i) from generate_series(1, 1000) i");
my ($enough) = $error =~ /is full, (\d+) kB would be enough.*HINT:  Raise "qlog.state_memory" to that size/s;
cmp_ok($enough, '>', 4096, 'the error of a push gives the size needed');

# Messages that come back keep their memory, and can still be finished.
$node->sql(q{select queue_release(lease_id) from qlog_leases where queue = 'deep'});
is($node->sql(q{select count(*) from queue_pop('deep', lease => '1 h')}), 1, 'a second delivery needs no room');
is($node->sql(q{select queue_reject(lease_id) from qlog_leases where queue = 'deep'}), 1, 'a reject has room even now');
$node->sql(q{do $$ begin loop perform from queue_pop('deep', 10000, auto_ack => true); exit when not found; commit; end loop; end $$});
is($node->sql(q{select acked from qlog_stat_queues where queue = 'deep'}), 29999, 'and the queue can be emptied');

# The room that partitions had is there for delayed messages, and the other way round.
$node->sql(q{select queue_drop('fill')});
$node->poll_sql(q{select count(queue_push('later', '1', deliver_at => now() + interval '1 day')) = 10000 from generate_series(1, 10000) i});
pass('partitions give their pages to delayed messages');
$node->sql(q{select queue_drop('later')});
$node->poll_sql("select count(queue_push('again', '1', 'p' || i)) = 3000 from generate_series(1, 3000) i");
pass('and get them back');
$node->kill9_everything;
$node->start;
is($node->sql(q{select pushed from qlog_stat_queues where queue = 'again'}), '3000', 'over a crash');
$node->stop;

done_testing();
