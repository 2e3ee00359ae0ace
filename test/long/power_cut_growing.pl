# Cuts the power of a primary and its standby right after their log files have grown without a sync (doc/internals/protocol.md, C26).
# The cuts shorten files, but both servers keep every acknowledged message. QLOG_ROUNDS is the number of cuts for each layout.
#
# Needs: e2fsprogs mount
# Needs root

use strict;
use warnings;

use QlogPowerDisk '1G', '1G';

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $rounds = $ENV{QLOG_ROUNDS} // 6;
my $messages = q{select queue, md5(payload::text) from qlog_messages};

srand($ENV{QLOG_SEED} // 1);
QlogNode::plain_layout();

sub start_on_disk
{
	my ($node, $disk) = @_;
	my $pgdata = QlogPowerDisk::directory($disk) . '/' . $node->name;

	system_or_bail('mv', $node->data_dir, $pgdata);
	symlink $pgdata, $node->data_dir or die "symlink: $!";
	system_or_bail('sync', '--file-system', $pgdata);
	$node->start;
	return;
}

sub lengths
{
	my ($node) = @_;

	return { map { $_ => (-s $_) || 0 } glob $node->qlog_dir . '/qlog/*/*.qlog' };
}

# Cuts the power, and starts the servers again. Returns the name of a server for each of its files that became shorter.
sub cut_power
{
	my @nodes = @_;
	my @pids = map { QlogNode::process_tree($_->postmaster_pid) } @nodes;
	my @shortened;

	kill 'STOP', @pids;
	my %before = map { $_->name => lengths($_) } @nodes;
	@pids = map { QlogNode::process_tree($_->postmaster_pid) } @nodes;
	QlogPowerDisk::cut();
	kill 'KILL', @pids;
	$nodes[0]->wait_until(sub { !grep { QlogNode::process_alive($_) } @pids }, 'the killed to die');
	QlogPowerDisk::restore();
	foreach my $node (@nodes)
	{
		my $after = lengths($node);

		push @shortened, map { $node->name } grep { $after->{$_} < ($before{ $node->name }{$_} // 0) } keys %$after;
		$node->{_pid} = undef;
		$node->start;
	}
	return @shortened;
}

# Pushes a message of a random size, with a row or without. Returns the line that $messages must have for it.
sub push_one
{
	my ($session, $queue) = @_;
	my $payload = sprintf q{to_json(repeat('%07d', %d))}, rand 1e7, rand 5000;
	my $has_row = rand() < 0.5;

	$session->query('begin; insert into t default values') if $has_row;
	my $digest = $session->value("select md5(${payload}::text) from queue_push('$queue', $payload)");
	die 'the commit failed' if $has_row && $session->query('commit')->{error};
	return "$queue|$digest";
}

# Pushes until one of this server's files has grown. Returns the lines of the messages.
sub push_until_growth
{
	my ($session, $queue, $node) = @_;
	my $before = lengths($node);
	my @lines;

	while (!grep { ((-s $_) || 0) > $before->{$_} } keys %$before)
	{
		$before = lengths($node);
		push @lines, push_one($session, $queue);
	}
	return @lines;
}

my %shortened;
foreach my $shards (0, 4)
{
	my ($primary, $standby) = map { QlogNode->new("${_}_$shards") } qw(primary standby);
	my (@local, @replicated);

	$primary->init(allows_streaming => 1);
	$primary->append_conf('postgresql.conf', $_)
	  foreach 'fsync = on', 'recovery_init_sync_method = syncfs', 'log_statement = none', 'wal_keep_size = 128MB',
	  "qlog.shards = $shards", 'qlog.segment_size = 1MB', 'qlog.preallocate = 0', 'qlog.compression_level = 0';
	start_on_disk($primary, 0);
	$primary->sql(q{create extension qlog; create table t (); select queue_create('local', '{"replication": "none"}')});
	$primary->backup('base');
	$standby->init_from_backup($primary, 'base', has_streaming => 1);
	start_on_disk($standby, 1);

	foreach my $round (1 .. $rounds)
	{
		my $session = QlogWire->to($primary);
		my $cut = "$shards shards, cut $round";

		# The cut follows the growth of a local log, of a replicated log, or of the standby's, in turn.
		push @replicated, push_one($session, 'q') foreach 1 .. 3;
		push @local, push_until_growth($session, 'local', $primary);
		push @replicated, push_until_growth($session, 'q', $primary) if $round % 3 == 1;
		push @replicated, push_until_growth($session, 'q', $standby) if $round % 3 == 2;
		$shortened{$_}++ foreach cut_power($primary, $standby);
		$session->abandon;

		is_deeply([ sort split /\n/, $primary->sql($messages) ], [ sort @local, @replicated ], "$cut: the primary has each message");
		$standby->poll_sql('select count(*) from qlog_messages', scalar @replicated);
		is_deeply([ sort split /\n/, $standby->sql($messages) ], [ sort @replicated ], "$cut: the standby has each replicated message");
	}
	$standby->promote;
	is($_->sql('select * from qlog_verify(deep => true)'), '', $_->name . ' has no damage') foreach $primary, $standby;
	$_->stop foreach $primary, $standby;
}
diag 'shortened files: ', join ', ', map { "$_ $shortened{$_}" } sort keys %shortened;
cmp_ok(scalar keys %shortened, '>', 0, 'the cuts have shortened files');

done_testing();
