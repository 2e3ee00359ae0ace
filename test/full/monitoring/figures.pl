# Each figure in the views of queues, the metrics and the history is what the reference says.
#
# A seeded history runs beside QlogFigureModel, and the views are compared after each step. Between the steps come
# restarts, kills, rewrites of files and sleeping partitions. A standby must show the same.
# QLOG_SEED chooses another history, and QLOG_ROUNDS its length.

use strict;
use warnings;

use List::Util qw(any sum0);
use PostgreSQL::Test::Utils;
use QlogFigureModel;
use QlogFigures;
use QlogLine;
use QlogNode;
use QlogSize;
use Test::More;
use Time::HiRes qw(time);

my $STEPS = 25;    # of a round
my @PARTITIONS = ('', '', 'ann', 'bob', 'cy');
my $seed = $ENV{QLOG_SEED} // 1;

$seed = int rand 1e9 if $seed eq 'draw';
note "seed $seed";
srand $seed;

# The model gives each queue files of its own.
QlogNode::plain_layout();
my $began = time;
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [
	'fsync = off', 'wal_retrieve_retry_interval = 100ms', "qlog.max_leases_per_cursor = $QlogFigureModel::MAX_LEASES",
	map { "qlog.$_ = 200ms" } qw(history_interval retention_naptime reclaim_naptime) ]);
my $model = QlogFigureModel->new($node, [ $began, time ]);
my $plain = $model->create('plain', '');
my $both = $model->create('both', '', 'search');
my $named = $model->create('named', 'mail', 'search');
my $archive = $model->create('archive');
my $standby = QlogLine::standby('standby', $node);
my $figures = QlogFigures->new($model);

sub pick { my @list = @_; return $list[ rand @list ]; }

sub look { return $figures->compare('after ' . substr($model->{last_call} =~ s/"\d+"|\s+/ /gr, 0, 150)); }

sub look_everywhere
{
	my ($when) = @_;

	$figures->compare($when);
	$figures->$_ foreach qw(compare_metrics compare_waits compare_history compare_files);
	return;
}

# ------------------------------------------------------------------------------------------------
# What happens to the server
# ------------------------------------------------------------------------------------------------

sub start_again
{
	my ($when) = @_;
	my $starting = time;

	$node->start;
	$node->poll_sql("select state = 'ready' from qlog_stat_server");
	$model->begin_serving([ $starting, time ]);
	$figures->read_from($node);
	$figures->compare($when);
	$figures->mark_history;
	return look_everywhere($when);
}

sub restart
{
	$node->stop;
	return start_again('after a restart');
}

# First deliveries are not synced, and the count of duplicates is only in checkpoints.
sub crash
{
	$model->call('select qlog_checkpoint()');
	$model->push_one($_, 'ann') foreach $plain, $named;
	$node->kill9_everything;
	return start_again('after a kill');
}

# Finished messages fill a file, which is closed early and rewritten.
sub rewrite
{
	my ($queue) = @_;

	$model->pause($queue, 0);
	$model->pause_group($queue, $_, 0) foreach QlogFigureModel::sorted($queue->{groups});
	$model->pass_through($queue, 2000);
	$node->sql("alter system set qlog.seal_age = '1s'; select pg_reload_conf()");
	$node->wait_until(sub { sum0(values %{ $figures->files_of($queue) }) < 300_000 }, 'the rewrite');
	$node->sql('alter system reset qlog.seal_age; select pg_reload_conf()');
	return look_everywhere('after a rewrite');
}

sub fall_asleep
{
	$node->sleep_mode('always');
	$node->poll_sql("select qlog_checkpoint() > 0 and objects > 0 from qlog_stat_memory where kind = 'sleeping_partition'");
	look_everywhere('while partitions sleep');
	$node->sql('alter system reset qlog.debug_sleep; select pg_reload_conf()');
	return;
}

sub look_at_standby
{
	QlogLine::same($standby, $node, 'the standby has followed');
	$figures->read_from($standby);
	$figures->compare('on the standby');
	$figures->$_ foreach qw(compare_metrics compare_files);
	return $figures->read_from($node);
}

# ------------------------------------------------------------------------------------------------
# The steps of the history. Each takes a queue and one of its groups, and does nothing if it does not fit.
# ------------------------------------------------------------------------------------------------

sub pop_one { my ($queue, $group, $partition) = @_; return $model->pop_some($queue, $group, $partition, 1); }

# A failed batch has rules of its own, so only the leases of single messages fail.
sub with_lease
{
	my ($must_be_single, $answer) = @_;

	return sub {
		my ($queue, $group) = @_;
		my $lease = pick(grep { !$must_be_single || $_->{is_single} } QlogFigureModel::sorted($model->{leases}))
		  // pop_one($queue, $group, undef);

		$answer->($lease) if $lease && (!$must_be_single || $lease->{is_single});
	};
}

sub with_untouched_message
{
	my ($change) = @_;

	return sub {
		my ($queue, $group) = @_;
		my $message = pick(QlogFigureModel::untouched_messages($queue));

		$change->($queue, $group, $message) if $message;
	};
}

sub roll_back
{
	my ($queue, $group) = @_;

	return if any { QlogFigureModel::is_hidden($group, $_) } @{ $group->{items} };
	$model->pop_and_roll_back($queue, $group, '', \&look) if QlogFigureModel::delivers($queue, $group, '');
	return;
}

# Each step, with its weight.
my @steps = map { ($_->[1]) x $_->[0] } (
	[ 12, sub { $model->push_one($_[0], pick(@PARTITIONS)) } ],
	[ 3, sub { $model->push_many($_[0], pick(@PARTITIONS), 3) } ],
	[ 1, sub { $model->push_one($_[0], pick(@PARTITIONS), expired => 1) } ],
	[ 1, sub { $model->push_one($archive, pick(@PARTITIONS)) } ],
	[ 1, sub { $model->push_delayed($_[0], pick(@PARTITIONS)) } ],
	[ 1, sub { $model->push_duplicate($_[0], pick(@PARTITIONS)) } ],
	[ 1, sub { $model->push_replacement($_[0], pick(@PARTITIONS)) } ],
	[ 8, sub { pop_one(@_, undef) } ],
	[ 4, sub { $model->pop_some(@_, pick(undef, ''), 3) } ],
	[ 6, with_lease(0, sub { $model->ack($_[0], 1) }) ],
	[ 1, with_lease(0, sub { $model->renew($_[0]) }) ],
	[ 2, with_lease(0, sub { $model->release($_[0], pick(0, 1)) }) ],
	[ 4, with_lease(1, sub { $model->nack($_[0], pick(0, 0, 1)) }) ],
	[ 1, with_lease(1, sub { $model->expire($_[0]) }) ],
	[ 3, with_lease(1, sub { $model->reject($_[0]) }) ],
	[ 1, \&roll_back ],
	[ 4, sub { $model->redrive(@_, pick(0, 1)) } ],
	[ 1, sub { $model->purge_dead(@_) } ],
	[ 2, with_untouched_message(sub { $model->reschedule(@_) if $_[0] != $plain }) ],
	[ 2, with_untouched_message(sub { $model->remove($_[0], $_[2], pick(qw(delete cancel))) }) ],
	[ 1, sub { $model->purge($_[0]) } ],
	[ 2, sub { $model->pause($_[0], !$_[0]{paused} && pick(0, 1)) } ],
	[ 2, sub { $model->pause_group(@_, !$_[1]{paused} && pick(0, 1)) } ]);

# ------------------------------------------------------------------------------------------------
# Scenes that every seed has
# ------------------------------------------------------------------------------------------------

# Each counter gets a value.
sub scene_of_counters
{
	my $group = $plain->{groups}{''};

	$model->wait_for_push($plain, $group, sub { look(); $figures->compare_metrics });
	$model->expire(pop_one($plain, $group, ''));
	$model->nack(pop_one($plain, $group, ''), 0);
	roll_back($plain, $group);
	$model->push_one($plain, 'ann', expired => 1);
	pop_one($plain, $group, 'ann');
	$model->remove($plain, $model->push_one($plain, ''), $_) foreach qw(delete cancel);
	$model->$_($plain, 'bob') foreach qw(push_duplicate push_replacement push_delayed);
	$model->lock_first($plain, $group, 'bob', \&look);
	my $in_the_way = pop_one($plain, $group, 'bob');
	look();
	$model->release($in_the_way, 0);
	$model->purge($plain);
	$model->push_many($plain, '', $QlogFigureModel::MAX_LEASES + 1);

	my $lease = $model->pop_some($plain, $group, '', $QlogFigureModel::MAX_LEASES);
	$model->renew($lease);
	$model->push_one($archive, '');
	look_everywhere('with a full partition');
	$model->ack($lease, $QlogFigureModel::MAX_LEASES);
	$model->remove_by_retention($plain);
	$model->pause($plain, 1);
	look();
	return $model->pause($plain, 0);
}

# A group reads nothing, while the other one's dead letters are redriven to that one alone.
sub scene_of_redrive
{
	my ($failing, $idle) = @{ $both->{groups} }{ '', 'search' };

	$model->push_one($both, $_) foreach '', '', 'ann';
	$model->ack($model->pop_some($both, $idle, undef, 3), 3);
	$model->reject(pop_one($both, $failing, undef)) foreach 1 .. 3;
	$model->redrive($both, $failing, 1);
	look_everywhere('after a redrive to one group');
	$model->push_one($both, '');
	return look();
}

# The slower group has the newer messages, and its newest one is postponed.
sub scene_of_named_groups
{
	my ($mail, $search) = @{ $named->{groups} }{qw(mail search)};

	$model->push_one($named, 'ann');
	$model->ack(pop_one($named, $search, 'ann'), 1);
	look();
	$model->push_many($named, '', 4);
	my $newest = $model->push_one($named, '');
	$model->ack($model->pop_some($named, $mail, '', 5), 5);
	look_everywhere('with only named groups');
	$model->reschedule($named, $search, $newest);
	return look();
}

# One group has its own limits from now on, and is paused for a while.
sub scene_of_own_settings
{
	my $mail = $named->{groups}{mail};

	$model->set_for_group($named, $mail, retry_limit => 1, concurrency_limit => 50_000, rate_limit => 100_000_000, rate_period => '2 s');
	$model->push_one($named, $_) foreach '', 'bob';
	$model->pause_group($named, $mail, 1);
	look_everywhere('with a paused group');
	look_at_standby();
	return $model->pause_group($named, $mail, 0);
}

# The oldest message sleeps, so it is not the next one.
sub scene_of_sleeper
{
	$model->purge($plain);
	$model->push_one($plain, '');
	$model->release(pop_one($plain, $plain->{groups}{''}, ''), 1);
	look();
	$model->push_one($plain, '');
	look();
	return $model->ack(pop_one($plain, $plain->{groups}{''}, ''), 1);
}

# The oldest message is in neither the first partition nor the one that has been quiet for longest.
sub scene_of_old_keys
{
	my $group = $plain->{groups}{''};

	foreach my $partition (qw(cy bob ann ann bob cy))
	{
		$model->push_one($plain, $partition);
		look();
	}
	$model->push_one($plain, 'dee');
	$model->push_one($plain, 'cy');
	$model->release(pop_one($plain, $group, 'dee'), 1);
	look_everywhere('with old messages in several partitions');
	rewrite($plain);
	return restart();
}

$figures->mark_history;
scene_of_counters();
scene_of_redrive();
scene_of_named_groups();
look_at_standby();
scene_of_own_settings();
scene_of_old_keys();
scene_of_sleeper();

my @events = (\&crash, \&fall_asleep, \&restart, sub { rewrite($named) });
foreach my $round (1 .. $ENV{QLOG_ROUNDS} // sized(4, 24))
{
	foreach (1 .. $STEPS)
	{
		my $queue = pick($plain, $both, $named);

		pick(@steps)->($queue, pick(QlogFigureModel::sorted($queue->{groups})));
		look();
	}
	look_everywhere("after round $round");
	look_at_standby();
	$events[ ($round - 1) % @events ]->();
}

# The model has no grants, and no finding that needs minutes.
$figures->report(map { $_ => 1 } qw(qlog_queue_grants_ratio qlog_group_no_consumer qlog_group_lease_held_long qlog_group_only_failures),
	qw(qlog_stat_removals.by_cancel qlog_queue_removed_by_cancel_total));

done_testing();
