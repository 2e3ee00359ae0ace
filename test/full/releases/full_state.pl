# A server whose state memory the last release has filled starts with the same settings, although objects may have grown since.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use QlogNode;
use QlogWire;
use Test::More;

plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};

# Repeats a statement with each number until the memory is full. Returns how often it has worked.
sub fill
{
	my ($node, $statement) = @_;
	my $session = QlogWire->to($node);
	my $n = 0;

	foreach my $step (200, 1)
	{
		my $error;

		$n += $step until $error = $session->query("select count($statement) from generate_series($n + 1, $n + $step) n")->{error};
		is($error, '53200', "the memory is full after $n") if $step == 1;
	}
	$session->close;
	return $n;
}

# Shared logs leave the most room for queues. The memory does not grow, because its size is set.
foreach my $ending (qw(fast immediate))
{
	subtest "after a stop in the mode $ending" => sub {
		my $node = QlogNode->new($ending);

		$node->{_install_path} = dirname($ENV{TEST_RELEASED});
		$node->init;
		$node->append_conf('postgresql.conf', "fsync = off\nqlog.state_memory = 8MB\nqlog.shards = 1\nmax_locks_per_transaction = 256");
		$node->start;
		$node->sql(q{create extension qlog; select queue_push('first', '1')});

		my $queues = 1 + fill($node, q{queue_create('q' || n)});
		my $delayed = fill($node, q{queue_push('q' || (n % 1000 + 1), '2', delay => '1 day')});

		cmp_ok($queues, '>', 6000, 'queues take most of it');
		$node->stop($ending);
		$node->{_install_path} = undef;
		$node->start;
		is($node->sql('select count(*), sum(delayed) from qlog_stat_queues'), "$queues|$delayed", "today's library has all of it");
		is($node->sql(q{select payload, queue_ack(lease_id) from queue_pop('first')}), '1|1', 'and delivers');
		$node->sql('select qlog_checkpoint()');
		$node->restart;
		is($node->sql('select count(*), sum(acked) from qlog_stat_queues'), "$queues|1", 'also after its own checkpoint');
		$node->stop;
	};
}

done_testing();
