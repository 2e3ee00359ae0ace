# With retry_in_halves, one bad message in 1,000 costs about twenty pops, and no other message loses an attempt. That holds for
# each way in which a batch can fail, with and without order, across restarts, and on a standby.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('halves', init => { allows_streaming => 1 }, conf => [ 'log_statement = none', 'log_min_messages = fatal' ]);
my $standby = $node->synchronous_standby('standby');
my $session;

sub reconnect { $session = QlogWire->new(host => $node->host, port => $node->port); return; }

# The bad message is the 0 among 1,000.
sub fill
{
	my ($options, $partition) = @_;

	$node->sql(qq{select from queue_drop('q', true); select from queue_create('q', '{$options}');
		select count(queue_push('q', to_json(i - 333), $partition)) from generate_series(1, 1000) i});
	return;
}

sub agrees
{
	my $digest = "select seq, undecided, digest from qlog_state_digest('q')";

	# A standby that lags has no such queue between its drop and its creation.
	return $node->wait_until(sub { (eval { $standby->sql($digest) } // '') eq $node->sql($digest) }, 'the same state on the standby');
}

# Pops until the queue is empty. Returns the sizes of the pops, and the rows of the good batches.
sub work
{
	my ($way, $after_failure) = @_;
	my (@sizes, @done);

	while ($session->value("select depth > 0 from qlog_stat_queues where queue = 'q'") eq 't')
	{
		$session->query('begin') if $way eq 'rollback';
		my $rows = $session->query("select lease_id, payload, attempt, partition from queue_pop('q', 1000)")->{rows};
		my $lease = @$rows ? $rows->[0][0] : undef;
		my $bad = grep { $_->[1] == 0 } @$rows;

		push @sizes, scalar @$rows if @$rows;
		push @done, @$rows unless $bad;
		$session->query("select queue_ack($lease)") if @$rows && !$bad;
		$session->query($bad ? 'rollback' : 'commit') if $way eq 'rollback';
		next unless $bad;
		$session->query("select queue_nack($lease, reason => 'bad')") if $way eq 'nack';
		if ($way eq 'expiry')
		{
			$session->query("select queue_renew($lease, '1 ms')");
			$node->poll_sql("select leased = 0 from qlog_stat_queues where queue = 'q'");
		}
		$after_failure->(scalar @$rows) if $after_failure;
	}
	return (\@sizes, \@done);
}

sub check
{
	my ($what, $most, $sizes, $done) = @_;
	my %last;

	cmp_ok(scalar @$sizes, '<=', $most, "$what: pops of @$sizes");
	is(join(' ', sort { $a <=> $b } map { $_->[1] } @$done), join(' ', grep { $_ != 0 } -332 .. 667), "$what: each good message is done once");
	is(scalar(grep { $_->[2] != 1 } @$done), 0, "$what: in its first attempt");
	is(scalar(grep { defined $_->[3] && ($last{ $_->[3] } // -999) > ($last{ $_->[3] } = $_->[1]) } @$done), 0, "$what: in order");
	$node->poll_sql("select string_agg(payload::text, ' ') from qlog_messages where queue = 'q' and state = 'dead'", '0');
	return;
}

# Ten failed batches, at most ten good ones, and the bad message by itself. Without retries, any attempt would be the last.
reconnect();
my $halves = '"retry_in_halves": true, "retry_limit": 0, "retry_delay": "1 day"';
my %partitions = ('no order' => 'null', 'one ordered partition' => "'a'", 'ten partitions' => '(i % 10)::text', 'a key for each' => 'i::text');
foreach my $layout (sort keys %partitions)
{
	foreach my $way (qw(rollback nack expiry))
	{
		fill($halves, $partitions{$layout});
		check("$layout, $way", $layout eq 'ten partitions' ? 26 : 21, work($way));
	}
}

# The sizes come back from the log, and from a checkpoint.
foreach my $layout ('no order', 'one ordered partition')
{
	fill($halves, $partitions{$layout});
	my @result = work(
		'nack',
		sub {
			my ($size) = @_;

			return unless $size == 1000 || $size == 256;
			agrees();
			$size == 1000 ? $node->kill9_everything : $node->stop;
			$node->start;
			reconnect();
			agrees();
		});
	check("$layout, with restarts", 21, @result);
}

fill('"retry_in_halves": true, "retry_limit": 2', 'null');
my ($sizes) = work('rollback');
is("@$sizes", '1000 512 488 256 256 128 128 64 64 32 32 16 16 8 8 4 4 2 2 1 1 1 1', 'the bad message gets all its attempts by itself');

# ---- what is no failed batch

my $pop = "select lease_id from queue_pop('q', 1000) limit 1";
my $next = "select count(*), max(attempt) from queue_pop('q', 2000)";
fill('"retry_in_halves": true', 'null');
is($node->sql("select queue_release(($pop)); $next"), "1000\n1000|1", 'a release');
fill('"retry_in_halves": true', 'null');
is($node->sql("select queue_nack(($pop), retry_after => '0'); $next"), "1000\n1000|2", 'a nack with a delay of its own');
fill('"retry_in_halves": true', 'null');
is($node->sql("select queue_nack(($pop)); select from queue_push('q', '1'); $next; $next; $next"), "1000\n512|1\n488|1\n1|1",
	'a new message does not join a half');
fill('"retry_in_halves": true', "'a'");
is($node->sql("select queue_nack(lease_id, array[message_id]) from queue_pop('q', 1000) where payload::text = '-332'; select from queue_pop('q', 1000, auto_ack => true); $next"),
	"1000\n999|1", 'a message that is nacked by itself comes back alone');
fill('', 'null');
is($node->sql("begin; select from ($pop) p; rollback; $next"), '1|2', 'without the option, the messages come singly');

# No smaller pop helps a transaction that pops again and again, so its failures must come to count.
$node->sql(qq{select from queue_drop('q'); select from queue_create('q', '{"retry_in_halves": true}');
	select count(queue_push('q', '1')) from generate_series(1, 2)});
$node->sql("begin; select from queue_pop('q'); select from queue_pop('q'); rollback;" x 2);
is($node->sql($next), '1|2', 'several pops in one transaction');
$standby->stop;
$node->stop;

done_testing();
