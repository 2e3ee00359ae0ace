# An UPDATE whose trigger pushes to more partitions than fit into memory is refused at the call, and is told the limit.
# The partitions of a failed transaction are removed, whether it fails at a call or halfway through its COMMIT.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('keys', conf => [ "qlog.state_memory = '4MB'", 'log_statement = none', "qlog.retention_naptime = '100ms'" ]);
my $session = QlogWire->new(host => $node->host, port => $node->port);

sub figure { return $node->sql("select $_[0] from qlog_stat_queues join qlog_queues using (queue) where queue = 'q'") }

$node->sql(q{create table accounts as select id, 0 as version from generate_series(1, 10000) id; select queue_create('q');
	select queue_push('q', '1', 'ready'), queue_push('q', '1', 'delayed', delay => '1 day'), queue_push('q', '1', 'finished');
	select from queue_pop('q', partition => 'finished', auto_ack => true);
	create trigger publish after update on accounts for each row execute function queue_push_row('q', 'id')});
my $kept = "select string_agg(partition, ' ' order by partition) from qlog_stat_partitions where queue = 'q' and partition <> ''";
my $count = "select partitions from qlog_queues where queue = 'q'";
my (undef, undef, $error) = $node->psql('postgres', "\\set VERBOSITY verbose\nbegin; update accounts set version = 1; \\echo not reached");
like($error, qr/53200: transaction pushes to too many partitions\nDETAIL:  .* is full with [89]\d\d\d of them\.\nHINT:  Commit more often/,
	'the UPDATE is refused, and is told the limit');
$node->poll_sql($count, 4);
is($node->sql($kept), 'delayed finished ready', 'its partitions go, and the others stay');

# A COMMIT that fails has logged some of its pushes.
$node->sql(q{select queue_create('late')});
$session->query(q{begin; update accounts set version = 1 where id <= 300; select queue_push('late', '1')});
my $passes = q{select passes from qlog_stat_workers where role = 'retention'};
$node->poll_sql("select ($passes) > 3 + " . $node->sql($passes));
is($node->sql($count), 304, 'an open transaction keeps its partitions');
$node->sql(q{select queue_pause('late', 'both')});
is($session->query('commit')->{error}, '55000', 'a COMMIT fails in its last entry');
$node->poll_sql($count, 4);
is($node->sql($kept), 'delayed finished ready', 'its partitions go too');

$node->sql('update accounts set version = 1 where id <= 300');
$node->kill9_everything;
$node->start;
is(figure('partitions, depth, delayed'), '304|301|1', 'the keys can be used again, and a start agrees');
$node->stop;

done_testing();
