# The outbox and the inbox of doc/examples keep each message and each job exactly once, also if the server crashes while
# their transactions are prepared. This needs no Citus.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my ($outbox, $inbox) = map { example_block($_)->{code} } qw(outbox.sql inbox.sql);
my ($send) = $outbox =~ /^(INSERT INTO outbox .*)$/m;
my ($receive) = $inbox =~ /^(INSERT INTO inbox .*?;)/m;

sub prepare { return $node->sql("begin; $_[1] prepare transaction '$_[0]'") }
sub sending { return $send =~ s/\{"amount": 5\}/$_[0]/r }
sub receiving { return $receive =~ s/:'message_id'/'$_[0]'/r }
sub await_relay { return $node->poll_sql('select count(*) = 0 from outbox') }
sub waiting { return $node->sql(q{select string_agg(payload::text, ' ' order by position) from queue_peek('transfers', batch => 100)}) }

sub crash
{
	$node->kill9_everything;
	return $node->start;
}

# Pops the next job with a short lease, and returns its id.
sub pop_job
{
	my $id;

	$node->wait_until(sub { $id = $node->sql(q{select message_id from queue_pop('transfers', lease => '200 ms', wait => '1 s')}) }, 'a job');
	return $id;
}

$node->sql($outbox);
await_relay();
is($node->sql($inbox), "new\n1", 'the statements of the examples send and receive a message');

is($node->sqlstate(q{begin; select queue_push('transfers', '0'); prepare transaction 'direct'}), '0A000', 'a push cannot be prepared');
prepare('kept', sending(1));
prepare('undone', sending(0));
crash();
$node->sql(sending(2));
await_relay();
is(waiting(), 2, 'a prepared message is not sent, and holds up no other');

$node->sql(q{select schedule_set('relays', 'outbox', paused => true)});
$node->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'relays'});
$node->sql(q{rollback prepared 'undone'; commit prepared 'kept'; select queue_push('transfers', '3', partition => 'ann')});
prepare("row $_", sending($_)) foreach 4, 5;
$node->sql("commit prepared 'row $_'") foreach 5, 4;
crash();
$node->sql(q{select schedule_set('relays', 'outbox', paused => false)});
await_relay();
is(waiting(), '2 3 1 4 5', 'each committed message arrives once: behind a direct push, and in the order of the inserts');

# The first try is prepared when the server crashes. The second try waits for its outcome.
$node->sql(q{select queue_set('transfers', 'retry_limit', '-1')});
$node->retry_at_once('transfers');
foreach my $case ([ 'commit', 0 ], [ 'rollback', 1 ])
{
	my ($outcome, $is_new) = @$case;
	my $id = pop_job();

	prepare('job', receiving($id));
	crash();
	is(pop_job(), $id, 'the job of a prepared transaction comes again');

	my $second_try = QlogWire->to($node);
	$second_try->send_query(receiving($id));
	$node->poll_wait_event('transactionid');
	$node->sql("$outcome prepared 'job'");
	is(scalar @{ $second_try->result->{rows} }, $is_new, "after a $outcome, the inbox says whether the work remains to be done");
	$node->sql("select queue_delete('transfers', array['$id'::uuid])");
}
$node->stop;

done_testing();
