# DROP EXTENSION qlog_jobs does not deadlock with the server's upkeep, whose last query locks the same tables in another order.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'autovacuum = off' ]);
my ($holder, $dropper) = map { QlogWire->to($node) } 1, 2;

# A lock stops that query at its first table. The steps before it wait too, but only for 20 ms.
$node->sql(q{select handler_set('q', 'md5(text)'); create extension qlog_jobs});
$holder->query('begin; lock _qlog_jobs.flows');
$node->sql(q{select queue_create('calls upkeep')});
$node->poll_sql(q{select exists (select from pg_locks where waitstart < clock_timestamp() - interval '100 ms')});

# The drop would begin with the other tables.
$dropper->send_query('drop extension qlog_jobs');
$node->poll_sql('select pg_blocking_pids(' . $dropper->pid . ") <> '{}'");
$holder->query('commit');
is($dropper->result->{error}, undef, 'qlog_jobs can be dropped during its upkeep');
ok(!$node->log_contains('deadlock detected'), 'without a deadlock');
$_->close foreach $holder, $dropper;
$node->stop;

done_testing();
