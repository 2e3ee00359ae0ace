# Random rejects, redrives and purges of dead letters in two consumer groups, against a model. The partitions sleep, the server is
# killed now and then, and a standby must end with the same state.

use strict;
use warnings;

use List::Util qw(shuffle);
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} || 1;
srand($seed);

my $node = QlogNode->started('primary', init => { allows_streaming => 1 },
	conf => [ "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '100ms'", 'qlog.debug_sleep = always' ]);
my $standby = QlogNode->new('standby');
my @groups = ('', 'g');
my $wire = QlogWire->to($node);

# By group: its letters, oldest first, and the messages that it has yet to get. A message is [ number, id, position ].
my %letters = map { $_ => [] } @groups;
my %waiting = map { $_ => [] } @groups;
my ($number, %end, %done) = (0);

sub run
{
	my $result = $wire->query($_[0]);

	die "seed $seed: $_[0]: $result->{message}" if $result->{error};
	return $result->{rows};
}

sub key { return 'k' . $_[0] % 5 }
sub agree { return $_[0] eq $_[1] || die "seed $seed: $_[2] gave '$_[0]' instead of '$_[1]'" }

sub append
{
	my ($n, $id, @to) = @_;
	my $position = $end{ key($n) }++;

	push @{ $waiting{$_} }, [ $n, $id, $position ] foreach @to;
	return;
}

sub do_push
{
	foreach my $n (map { ++$number } 0 .. rand 6)
	{
		append($n, run("select queue_push('q', '$n', '" . key($n) . "')")->[0][0], @groups);
	}
	return;
}

# Takes all that one partition has for the group, and rejects or acknowledges each message.
sub do_consume
{
	my ($group, $key, $rejects) = @_;
	my @expected = grep { key($_->[0]) eq $key } @{ $waiting{$group} };
	my $rows = run("select payload, message_id, position, lease_id from queue_pop('q', 10000, '$group', partition => '$key')");

	agree(join(' ', map { @$_[ 0 .. 2 ] } @$rows), join(' ', map { @$_ } @expected), 'a pop');
	$waiting{$group} = [ grep { key($_->[0]) ne $key } @{ $waiting{$group} } ];
	return unless @$rows;
	if (rand() < $rejects)
	{
		run("select queue_reject($rows->[0][3])");
		push @{ $letters{$group} }, @expected;
	}
	else { run("select queue_ack($rows->[0][3])") }
	return;
}

# One or two calls in a transaction, which may be rolled back.
sub do_remove
{
	my ($group) = @_;
	my @left = @{ $letters{$group} };
	my @copies;

	run('begin');
	foreach (0 .. rand 1.5)
	{
		my %named = rand() < 0.6 ? (map { $_->[1] => 1 } grep { rand() < 0.3 } @{ $letters{$group} }) : ();
		my $ids = %named ? ", '{" . join(',', shuffle sort keys %named) . "}'" : '';
		my @taken = grep { !%named || $named{ $_->[1] } } @left;
		my ($batch, $only) = (1 + int rand 8, rand() < 0.6 ? 'true' : 'false');
		my $purges = rand() < (%named ? 0.5 : 0.15);

		splice @taken, $batch if !$purges && @taken > $batch;
		agree(run($purges ? "select queue_purge_dead('q', '$group'$ids)"
			: "select queue_redrive('q', '$group', $batch$ids, only_group => $only)")->[0][0],
			scalar @taken, 'a removal');
		$done{ $purges ? 'purged' : "redriven $only" } += @taken;
		my %gone = map { $_ => 1 } @taken;
		@left = grep { !$gone{$_} } @left;
		push @copies, map { [ @$_[ 0, 1 ], $only eq 'true' ? $group : @groups ] } $purges ? () : @taken;
	}
	return run('rollback') if rand() < 0.2;
	run('commit');
	$letters{$group} = \@left;
	append(@$_) foreach @copies;
	return;
}

my $list = "select payload, message_id, position from qlog_dead_letters where attempts = 1 and partition = 'k' || payload::text::int % 5";

run("select queue_create('q'), queue_subscribe('q', 'g')");
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
foreach my $step (1 .. 600)
{
	my ($group, $draw) = ($groups[ rand 2 ], rand);

	if ($draw < 0.2) { do_push() }
	elsif ($draw < 0.75) { do_consume($group, key(int rand 5), 0.6) }
	else { do_remove($group) }
	run('select qlog_checkpoint()') if $step % 40 == 0;
	if ($step % 250 == 0)
	{
		$node->kill9_everything;
		$node->start;
		$wire = QlogWire->to($node);
	}
	agree(join(' ', map { @$_ } @{ run("$list and consumer_group = '$group'") }), join(' ', map { @$_ } @{ $letters{$group} }), 'the view');
	agree(run('select dead from qlog_stat_queues')->[0][0], scalar(map { @$_ } values %letters), 'the count');
}
cmp_ok($done{$_}, '>', 20, "letters were $_") foreach 'purged', 'redriven true', 'redriven false';
foreach my $group (@groups)
{
	do_consume($group, key($_), 0) foreach 0 .. 4;
}
is($node->sql('select depth, dropped, pushed from qlog_stat_queues'), "0|0|$number", 'everything is consumed, and no copy was counted');
ok($standby->poll_sql("select digest from qlog_state_digest('q')", $node->sql("select digest from qlog_state_digest('q')")), 'the standby has the same state');
$standby->promote;
is($standby->sql($list), $node->sql($list), 'and the same letters after its promotion');
$_->stop foreach $standby, $node;
done_testing();
