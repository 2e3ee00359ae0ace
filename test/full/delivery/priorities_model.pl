# Random work with priorities, against a model of the rule: a job with a higher priority goes first, but never overtakes a job of
# its own partition, and lends its priority to the jobs before it. The server is killed now and then, its partitions sleep, and
# its standby takes over. In the end there are more partitions than the state memory holds.

use strict;
use warnings;

use List::Util qw(first min);
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} || 1;
my $STEPS = 700;    # of each round
my $MANY_KEYS = 16_000;    # about 8,000 fit
srand($seed);

# Each kind of queue exists with one group, which redrives, and with two, of which one is sought.
my %kinds = (
	plain => {},
	ordered => { ordered => 'true' },
	concurrent => { partition_concurrency => 2 },
	fair => { partition_concurrency => 3, fair_partitions => 'true' },
	limited => { concurrency_limit => 4 });
my @priorities = (0, 0, 0, -100, -2, -1, 1, 2, 5, 100);
my @keys = ('', '', '', map { "k$_" } 1 .. 6);

my $node = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => [ 'qlog.state_memory = 4MB', 'wal_keep_size = 256MB' ]);
my $wire = QlogWire->to($node);
my (@queues, %done);
my $number = 0;

sub pick { return $_[ rand @_ ] }
sub refute { die "seed $seed: $_[0]\n" }

sub run
{
	my $result = $wire->query($_[0]);

	refute("$_[0]: $result->{message}") if $result->{error};
	return $result->{rows};
}

# ---- The model ----

# A line holds the jobs that cannot overtake each other: those of a partition, or those without one that have the same priority.
# For each group it has the place of the first job that was never delivered, and the states of the unfinished jobs before that.
sub line_of
{
	my ($queue, $job) = @_;
	my $is_free = $job->{key} eq '' && !$queue->{options}{ordered};
	my $places = $job->{key} eq '' ? undef : $queue->{options}{partition_concurrency};
	my $name = $is_free ? "priority $job->{priority}" : "key $job->{key}";

	return $queue->{lines}{$name} //= {
		name => $name, jobs => [], is_ordered => !$is_free && !$places, places => $places // 1e9,
		map { ("of $_" => { next => 0, states => {} }) } @{ $queue->{groups} } };
}

sub enter
{
	my ($queue, $job) = @_;
	my $line = $job->{line} = line_of($queue, $job);

	$job->{place} = @{ $line->{jobs} };
	$job->{rank} = $job->{priority};
	for (my $at = $job->{place} - 1; $at >= 0 && $line->{jobs}[$at]{rank} < $job->{priority}; $at--)
	{
		$line->{jobs}[$at]{rank} = $job->{priority};
	}
	push @{ $line->{jobs} }, $job;
	$queue->{jobs}{ $job->{number} } = $job;
	return;
}

# Returns what a line has for a group's next pop, or nothing: its rank, how many jobs, and the places of its due retries.
sub offer
{
	my ($queue, $line, $group) = @_;
	my ($next, $states) = @{ $line->{"of $group"} }{qw(next states)};
	my @unfinished = sort { $a <=> $b } keys %$states;
	my @due = grep { $states->{$_} eq 'due' } @unfinished;
	my $leased = grep { $states->{$_} eq 'leased' } @unfinished;
	my $count = min(@{ $line->{jobs} } - $next + @due, $line->{places} - $leased);

	return if $count <= 0 || ($line->{is_ordered} && @due < @unfinished);
	return { line => $line, count => $count, due => \@due, rank => $line->{jobs}[ @due ? $unfinished[0] : $next ]{rank} };
}

# Checks the jobs of one pop against the offers that the lines had, and notes them as leased.
sub judge
{
	my ($queue, $group, $batch, @jobs) = @_;
	my %offers = map { $_->{line}{name} => $_ } map { offer($queue, $_, $group) } values %{ $queue->{lines} };
	my $room = ($queue->{options}{concurrency_limit} // 1e9) - grep { $_->{group} eq $group } @{ $queue->{leases} };
	my $pop = "a pop of $batch from $queue->{name}, group '$group',";
	my $lowest = 1000;

	refute("$pop finds nothing") if !@jobs && %offers && $room > 0;
	refute("$pop exceeds the queue's limit") if @jobs > $room;
	foreach my $job (@jobs)
	{
		my $line = $job->{line};
		my $standing = $line->{"of $group"};
		my $offer = $offers{ $line->{name} } or refute("$pop takes from $line->{name}, which has nothing to deliver");
		my $retry = first { $standing->{states}{$_} eq 'due' && ($line->{is_ordered} || $_ == $job->{place}) } @{ $offer->{due} };

		refute("$pop takes job $job->{number} out of the order of $line->{name}") if $job->{place} != ($retry // $standing->{next}++);
		refute("$pop takes too many jobs of $line->{name}") if ++$offer->{taken} > $offer->{count};
		refute("$pop lets job $job->{number} ride with more urgent ones") if $line->{is_ordered} && $job->{rank} != $offer->{rank};
		refute("$pop returns the rank $offer->{rank} after $lowest") if $offer->{rank} > $lowest;
		$lowest = $offer->{rank};
		$standing->{states}{ $job->{place} } = 'leased';
	}
	foreach my $offer (grep { $_->{rank} > $lowest } values %offers)
	{
		refute("$pop takes the rank $lowest before $offer->{line}{name} with $offer->{rank}")
		  if ($offer->{taken} // 0) < ($offer->{line}{is_ordered} ? 1 : $offer->{count});
	}
	$done{'pops that pass a lower rank'}++ if grep { $_->{rank} < $lowest } @jobs ? values %offers : ();
	$done{'jobs with a lent priority'} += grep { $_->{rank} > $_->{priority} } @jobs;
	return;
}

sub states_of { return $_[0]{job}{line}{"of $_[0]{group}"}{states} }
sub set_state { return states_of($_[0])->{ $_[0]{job}{place} } = $_[1] }
sub finish { return delete states_of($_[0])->{ $_[0]{job}{place} } }

# ---- The work ----

sub new_job { return { number => ++$number, key => $_[0] // pick(@keys), priority => pick(@priorities) } }

sub push_call
{
	my ($queue, $job, $more) = @_;
	my $headers = $job->{priority} || rand 2 < 1 ? qq{'{"qlog_priority": $job->{priority}}'} : 'null';

	return "queue_push('$queue->{name}', '$job->{number}', '$job->{key}', headers => ${headers}::json" . ($more // '') . ')';
}

sub do_push
{
	my ($queue) = @_;
	my @jobs = map { new_job() } 0 .. rand 5;
	my $ids = run('select ' . join ', ', map { push_call($queue, $_) } @jobs)->[0];

	enter($queue, { %$_, id => shift @$ids }) foreach @jobs;
	return 1;
}

sub do_roll_back
{
	run('begin; select ' . push_call($_[0], new_job()) . '; rollback');
	return 1;
}

# The job enters its partition when its time comes, or when an UPDATE brings that forward.
sub do_delay
{
	my ($queue) = @_;
	my $job = new_job();
	my $is_updated = rand 2 < 1;
	my $row;

	$job->{id} = run('select ' . push_call($queue, $job, $is_updated ? q{, delay => '1 h'} : q{, delay => '1 ms'}))->[0][0];
	$row = "queue = '$queue->{name}' and message_id = '$job->{id}'";
	run("update qlog_messages set visible_at = now() where $row") if $is_updated;
	$node->wait_until(sub { @{ run("select 1 from qlog_messages where $row and position is not null") } }, 'the delayed job');
	enter($queue, $job);
	return 1;
}

# A single job stays leased, and a batch is finished at once. Returns the number of jobs.
sub pop_batch
{
	my ($queue, $group, $batch) = @_;
	my $rows = run("select payload, lease_id from queue_pop('$queue->{name}', $batch, '$group', auto_ack => $batch > 1)");
	my @taken = map { { job => $queue->{jobs}{ $_->[0] }, group => $group, lease => $_->[1] } } @$rows;

	judge($queue, $group, $batch, map { $_->{job} } @taken);
	push @{ $queue->{leases} }, @taken if $batch == 1;
	finish($_) foreach $batch > 1 ? @taken : ();
	return scalar @taken;
}

sub do_pop { return pop_batch($_[0], pick(@{ $_[0]{groups} }), 1) }
sub do_pop_batch { return pop_batch($_[0], pick(@{ $_[0]{groups} }), 2 + int rand 8) }

sub take_any { return @{ $_[0] } ? splice @{ $_[0] }, rand @{ $_[0] }, 1 : undef }

sub do_ack
{
	my $held = take_any($_[0]{leases}) or return 0;

	run("select queue_ack($held->{lease})");
	finish($held);
	return 1;
}

sub do_nack
{
	my $held = take_any($_[0]{leases}) or return 0;

	run("select queue_nack($held->{lease}, retry_after => '0')");
	set_state($held, 'due');
	return 1;
}

sub do_snooze
{
	my ($queue) = @_;
	my $held = take_any($queue->{leases}) or return 0;

	run("select queue_release($held->{lease}, delay => '1 h')");
	set_state($held, 'snoozed');
	push @{ $queue->{snoozed} }, $held;
	return 1;
}

sub do_wake
{
	my ($queue) = @_;
	my $held = take_any($queue->{snoozed}) or return 0;

	run("update qlog_messages set visible_at = now() where queue = '$queue->{name}' and consumer_group = '$held->{group}' and message_id = '$held->{job}{id}'");
	set_state($held, 'due');
	return 1;
}

# The job comes back behind the others, with its own priority.
sub do_redrive
{
	my ($queue) = @_;
	my $held = @{ $queue->{groups} } == 1 && take_any($queue->{leases}) or return 0;

	run("select queue_reject($held->{lease})");
	finish($held);
	run("select queue_redrive('$queue->{name}')");
	enter($queue, { %{ $held->{job} } });
	return 1;
}

sub do_seek
{
	my ($queue) = @_;

	return 0 if @{ $queue->{groups} } == 1;
	run("select queue_seek('$queue->{name}', 'audit', force => true, to_time => '-infinity')");
	$_->{'of audit'} = { next => 0, states => {} } foreach values %{ $queue->{lines} };
	@$_ = grep { $_->{group} ne 'audit' } @$_ foreach @$queue{qw(leases snoozed)};
	return 1;
}

sub sleepers { return run(q{select objects from qlog_stat_memory where kind = 'sleeping_partition'})->[0][0] }

sub do_checkpoint
{
	run('select qlog_checkpoint()');
	$done{'checkpoints with sleepers'}++ if sleepers();
	return 1;
}

my %work = (
	push => [ 16, \&do_push ], rollback => [ 1, \&do_roll_back ], delay => [ 2, \&do_delay ], pop => [ 30, \&do_pop ],
	batch => [ 16, \&do_pop_batch ], ack => [ 18, \&do_ack ], nack => [ 4, \&do_nack ], snooze => [ 2, \&do_snooze ],
	wake => [ 4, \&do_wake ], redrive => [ 4, \&do_redrive ], seek => [ 1, \&do_seek ], checkpoint => [ 2, \&do_checkpoint ]);
my @lots = map { ($_) x $work{$_}[0] } sort keys %work;

sub work_a_while
{
	foreach (1 .. $STEPS)
	{
		my $name = pick(@lots);

		$done{$name}++ if $work{$name}[1]->(pick(@queues));
	}

	# Deliveries and nacks are not synced, but a push syncs all that came before it.
	do_push($queues[0]);
	return;
}

sub drain
{
	my ($queue, $batch) = @_;

	1 while do_ack($queue) || do_wake($queue);
	foreach my $group (@{ $queue->{groups} })
	{
		1 while pop_batch($queue, $group, $batch);
	}
	return;
}

sub create
{
	my ($name, $options, @groups) = @_;
	my $json = join '', map { qq{, "$_": $options->{$_}} } sort keys %$options;

	run(qq{select queue_create('$name', '{"lease": "1 h", "retry_limit": 1000, "consumed_retention": "1 day"$json}')});
	run("select queue_subscribe('$name', '$_', 'oldest')") foreach grep { $_ ne '' } @groups;
	return { name => $name, options => $options, groups => \@groups, lines => {}, leases => [], snoozed => [] };
}

sub crash
{
	$wire->close;
	$node->kill9_everything;
	$node->start;
	$wire = QlogWire->to($node);
	return;
}

@queues = map { (create("${_}1", $kinds{$_}, ''), create("${_}2", $kinds{$_}, '', 'audit')) } sort keys %kinds;
my $standby = QlogNode->new('standby');
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

foreach my $mode (qw(never always))
{
	$_->sleep_mode($mode) foreach $node, $standby;
	work_a_while();
	crash();
	work_a_while();
	pass("the pops follow the rule, through a kill, while partitions $mode sleep");
}

my $digests = q{select string_agg(digest::text, ' ' order by queue) from (select queue from qlog_queues) q, qlog_state_digest(queue)};
$node->wait_for_catchup($standby);
ok($standby->poll_sql($digests, $node->sql($digests)), 'the standby has the same state');
$wire->close;
$node->kill9_everything;
$node = $standby;
$node->promote;
$wire = QlogWire->to($node);
work_a_while();
drain($_, 9) foreach @queues;
is(run('select sum(lag) from qlog_stat_consumer_groups')->[0][0], 0, 'after a promotion they follow it until all is done');

# Two thirds of the keys have a second job, which may lend its priority to the first.
$node->sql('alter system reset qlog.debug_sleep; select pg_reload_conf()');
my $many = create('many', {}, '');
foreach my $round (1 .. 2)
{
	for (my $first = 0; $first < $MANY_KEYS; $first += 500)
	{
		my @jobs = map { new_job("k$_") } grep { $round == 1 || $_ % 3 } $first .. $first + 499;
		my $values = join ', ', map { "($_->{number}, '$_->{key}', $_->{priority})" } @jobs;

		run(qq{select count(queue_push('many', to_json(n), key, headers => json_build_object('qlog_priority', p))) from (values $values) v (n, key, p)});
		enter($many, $_) foreach @jobs;
	}
}
cmp_ok(sleepers(), '>', $MANY_KEYS / 2, 'partitions with priorities sleep when the memory is short');
pop_batch($many, '', 500) foreach 1 .. 8;
crash();
drain($many, 500);
is(run('select sum(lag) from qlog_stat_consumer_groups')->[0][0], 0, '... and are delivered by rank, also after a kill');

cmp_ok($done{$_} // 0, '>=', 5, "the work has included: $_") foreach sort(keys %work), 'pops that pass a lower rank', 'jobs with a lent priority', 'checkpoints with sleepers';
$wire->close;
$node->stop;

done_testing();
