# Sessions that a shutdown ends after the checkpointer has gone still log their rollbacks. The next start must not
# take their leases for the victims of a crash, whose messages are handed out alone.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('late');
$node->sql("select queue_push_batch('q', array['1', '2'])");
my @sessions = map { QlogWire->to($node) } 1 .. 2;
$_->query("begin; select from queue_pop('q')") foreach @sessions;

my ($checkpointer) = $node->pids_named(qr/qlog checkpointer/);
my $postmaster = $node->postmaster_pid;
my @frozen = $node->freeze('idle in transaction');
is(scalar @frozen, 2, 'both sessions are held up');
kill 'INT', $postmaster;
$node->wait_until(sub { !QlogNode::process_alive($checkpointer) }, 'the checkpointer to end');
$node->thaw;
$node->wait_until(sub { !QlogNode::process_alive($postmaster) }, 'the shutdown');
$node->{_pid} = undef;
$node->start;
is($node->sql("select count(*), max(attempt) from queue_pop('q', 2)"), '2|1', 'their messages come back together, uncharged');
$node->stop;

done_testing();
