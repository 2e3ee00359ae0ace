# Dead letters spill to a temporary file and are logged in parts, as pushes are.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.transaction_memory = 1MB' ]);
my $db = QlogWire->to($node);
my @queues;

# Makes a queue with 40 jobs of 100 kB, and returns the lease of all of them.
sub filled
{
	my ($queue) = @_;

	push @queues, $queue;
	$db->value("select count(queue_push('$queue', to_json(repeat(md5(n::text), 3200)))) from generate_series(1, 40) n");
	return $db->value("select min(lease_id) from queue_pop('$queue', 40, lease => '1 h')");
}

# Returns the number of a queue's rows, and of its intact dead letters.
sub letters
{
	return $node->sql("select count(*), count(*) filter (where state = 'dead' and payload::text = to_json(repeat(md5((position + 1)::text), 3200))::text)
		from qlog_messages where queue = '$_[0]'");
}

my %kills = (updated => q{update qlog_messages set state = 'dead' where queue = QUEUE}, rejected => 'select queue_reject(LEASE)');
foreach my $name (sort keys %kills)
{
	my $kill = sub { my $lease = filled($_[0]); return $kills{$name} =~ s/QUEUE/'$_[0]'/r =~ s/LEASE/$lease/r };
	my $call = $kill->($name);

	is($db->query("set local temp_file_limit = '1MB'; $call")->{error} . '|' . letters($name), '53400|40|0', "$name letters need a temporary file");
	$db->value("savepoint s; $call; rollback to s; $call; select queue_push('${name}_next', '1')" =~ s/^/begin; /r . '; commit');
	is(letters($name), '40|40', 'with which they are stored, also after a rollback to a savepoint');

	$db->value($kill->("${name}_dropped") . "; select queue_unsubscribe('${name}_dropped', '', force => true)");
	ok($node->poll_sql("select dead = 0 from qlog_stat_queues where queue = '${name}_dropped'"), 'and go with their group');
}

# A few letters are spilled by the pushes that follow them.
my $lease = filled('few');
$db->value("select queue_reject($lease, array[message_id]) from qlog_messages where queue = 'few' and position < 2;
	select count(queue_push('bulk', to_json(repeat('x', 100000)))) from generate_series(1, 20);
	select queue_ack($lease)");
is(letters('few'), '2|2', 'letters that were spilled with pushes are stored');

$lease = filled('overridden');
$db->value("select queue_reject($lease); select queue_delete('overridden', array_agg(message_id)) from qlog_messages where queue = 'overridden' and position = 3");
is($node->sql(q{select count(*) from qlog_messages where queue = 'overridden'}), 39, 'a delete overrides a spilled reject');

my @before = map { letters($_) } @queues;
$node->stop('immediate');
$node->start;
is_deeply([ map { letters($_) } @queues ], \@before, 'a crash changes none of them');

# The limit of the messages that a dead letter may pass.
$node->sql(q{select queue_push_batch_json('deep', (select json_agg(n) from generate_series(1, 100002) n)) is null});
my $last = q{where queue = 'deep' and position = 100001};
my $error = ($node->psql('postgres', "update qlog_messages set state = 'dead' $last"))[2];
like($error, qr/too many waiting messages.*To make a dead letter.*at most 100000.*queue_delete/s, 'the error for a job far behind names dead letters');
is($node->sql("select count(*) from queue_delete('deep', array(select message_id from qlog_messages $last))"), 1, 'and its hint works');

done_testing();
