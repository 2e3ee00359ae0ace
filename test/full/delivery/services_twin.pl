# Nothing that is done to one consumer group reaches another. Three services follow the same random script twice.
# In the second run, billing is also paused, limited, moved, pruned, redriven and dropped, and the server is killed and restarted.
# Search and mail must get the same deliveries in both runs, have the same rows, and replay the same history.

use strict;
use warnings;

use Carp;
use QlogNode;
use QlogSize;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
srand $seed;
note "seed $seed (QLOG_SEED=$seed repeats it)";

my $STEPS = sized(1500, 6000);
my $RETRY_LIMIT = 2;
my @BYSTANDERS = qw(search mail);
my @KEYS = ('', qw(ann bob cy));
my $BILLING = q{queue = 'orders' and consumer_group = 'billing'};
my $NOT_DUE = q{array(select message_id from qlog_messages where queue = 'orders' and consumer_group = 'mail' and position is null)};

my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', 'fsync = off');
$node->reset_settings->start;

sub pick { my @choices = @_; return $choices[ rand @choices ] }

# ---- What both runs do. Each step is a function of the run, and all its random choices are made in advance. ----

sub rows
{
	my ($run, $sql) = @_;
	my $result = $run->{db}->query($sql);

	croak "$sql: $result->{message}" if $result->{error};
	return @{ $result->{rows} };
}

sub witness
{
	my ($run, $group, $event) = @_;

	push @{ $run->{seen}{$group} }, "step $run->{step}: $event";
	return;
}

sub await
{
	my ($run, $query) = @_;

	return $node->wait_until(sub { $run->{db}->value($query) eq 't' }, $query);
}

# The payload has the message's number, and says how many attempts fail in each service. With -1, the service rejects it.
sub push_step
{
	my ($number, $delay) = @_;
	my $key = pick(@KEYS);
	my $payload = sprintf '{"n": %d, "billing": %d, "search": %d, "mail": %d}', $number, map { pick(0, 0, 0, 0, 1, 2, 9, -1) } 1 .. 3;
	my $dedup_id = rand() < 0.4 ? sprintf("'%d'", $number / 100 + rand 4) : 'null';

	return sub {
		my ($run) = @_;
		my $id = $run->{db}->value("select queue_push('orders', '$payload', nullif('$key', ''), $dedup_id, delay => '$delay')");

		$run->{number_of}{$id} //= $number;
		witness($run, 'producer', "$number is stored as $run->{number_of}{$id}");
	};
}

# The oldest delayed message falls due for all groups.
sub due_step
{
	return sub {
		my ($run) = @_;
		my $delayed = q{from qlog_messages where queue = 'orders' and consumer_group = 'mail' and position is null};
		my ($first) = rows($run, "select message_id $delayed order by (payload->>'n')::int limit 1") or return;

		rows($run, "select queue_reschedule('orders', array['$first->[0]'::uuid], now())");
		await($run, "select count(*) = 0 $delayed and message_id = '$first->[0]'");
	};
}

# Answers the leases that a service holds.
sub answer
{
	my ($run, $group) = @_;

	foreach my $message (@{ delete $run->{held}{$group} // [] })
	{
		my ($lease, $id, $number, $attempt, $failures) = @$message;
		my $call = $failures < 0 ? 'queue_reject' : $attempt <= $failures ? 'queue_nack' : 'queue_ack';
		my $result = $run->{db}->query("select $call($lease, array['$id'::uuid])");

		witness($run, $group, "$call of $number gives " . ($result->{error} // $result->{rows}[0][0]));
		await($run, "select count(*) = 0 from qlog_messages where queue = 'orders' and consumer_group = '$group' and message_id = '$id' and state <> 'dead'")
		  if $call eq 'queue_nack' && $attempt > $RETRY_LIMIT && $group ne 'billing';
	}
	return;
}

# A service takes one message of a key, or all that have none, because those have no order.
# Each pop asks for one, since a batch may end early at a copy that was redriven for another group.
sub work
{
	my ($run, $group, $key) = @_;
	my @messages;

	answer($run, $group);
	while (my ($message) = rows($run, "select lease_id, message_id, payload->>'n', attempt, payload->>'$group' from queue_pop('orders', 1, '$group', '$key')"))
	{
		push @messages, $message;
		last if $key ne '' || $group eq 'billing';
	}
	@messages = sort { $a->[2] <=> $b->[2] } @messages;
	$run->{held}{$group} = \@messages;
	witness($run, $group, "a pop of key '$key' gives " . join ', ', map {"$_->[2] in attempt $_->[3]"} @messages);
	return scalar @messages;
}

# A service holds its leases until its next step, so the troubles meet leased messages in all groups.
sub work_step
{
	my @choices = (pick('billing', @BYSTANDERS), pick(@KEYS));

	return sub { work($_[0], @choices) };
}

sub redrive_step
{
	my $group = pick(@BYSTANDERS);

	return sub { witness($_[0], $group, 'a redrive moves ' . $_[0]{db}->value("select queue_redrive('orders', '$group', 2)")) };
}

sub look
{
	my ($run) = @_;

	foreach my $group (@BYSTANDERS)
	{
		witness($run, $group, 'its rows are ' . join ', ', map {"@$_"} rows($run, "select (payload->>'n')::int, state, attempt, coalesce(last_error, '')
			from qlog_messages where queue = 'orders' and consumer_group = '$group' order by 1, 2, 3"));
	}
	return;
}

sub random_step
{
	my ($number) = @_;
	my $dice = rand 100;

	return $dice < 15 ? push_step($number, '0') : $dice < 18 ? push_step($number, '1 day') : $dice < 20 ? due_step()
	  : $dice < 21 ? redrive_step() : $dice < 24 ? \&look : work_step();
}

# ---- What is done to billing. Each function returns statements, of which the last counts what they have changed. ----

sub change_rows
{
	my ($change, $state) = @_;
	my ($salt, $count) = (int rand 1e6, pick(1, 1, 3));

	return "with changed as ($change where $BILLING and state = '$state' and position is not null and message_id = any (array(select message_id from qlog_messages
		where $BILLING and state = '$state' and position is not null order by md5(payload::text || $salt) limit $count)) returning 1) select count(*) from changed";
}

sub call { return "select count(*) from $_[0]" }

sub target { return pick('to_position => 0', 'to_position => ' . int rand 60, 'to_end => true', 'to_time => now()') . ', force => true' }

my %CHANGES = (
	'delete' => 'delete from qlog_messages',
	'postpone' => q{update qlog_messages set visible_at = now() + '1 day'},
	'make due' => 'update qlog_messages set visible_at = now()',
	'give up' => q{update qlog_messages set state = 'dead'});

my %TROUBLES = (
	'pause' => sub { call(q{queue_pause('orders', 'pop', 'billing')}) },
	'resume' => sub { call(q{queue_resume('orders', 'pop', 'billing')}) },
	'pause a key of ready rows' => sub { change_rows(q{update qlog_messages set visible_at = 'infinity'}, 'ready') },
	'limit' => sub { call("queue_set('orders', " . pick(q{'retry_limit', '0'}, q{'retry_limit', '7'}, q{'rate_limit', '1'}, q{'rate_period', '1 h'}, q{'concurrency_limit', '1'}) . ", 'billing')") },
	'reset' => sub { call(q{unnest('{retry_limit, rate_limit, rate_period, concurrency_limit}'::text[]) name, queue_reset('orders', name, 'billing')}) },
	'seek' => sub { call("queue_seek('orders', 'billing', " . target() . ')') },
	'seek in a key' => sub { call("queue_seek('orders', 'billing', partition => '" . pick(@KEYS) . "', " . target() . ')') },
	'redrive dead letters' => sub { "select queue_redrive('orders', 'billing', " . pick(1, 5) . ')' },
	'purge dead letters' => sub { q{select queue_purge_dead('orders', 'billing')} },
	'delete a key' => sub {
		"with gone as (delete from qlog_messages where $BILLING and position is not null and partition = '" . pick(@KEYS) . "' returning 1) select count(*) from gone";
	},
	'delete postponed letters' => sub {
		"with gone as (delete from qlog_messages where $BILLING and position is null and message_id <> all ($NOT_DUE) returning 1) select count(*) from gone";
	},
	'drop and subscribe' => sub {
		q{select queue_unsubscribe('orders', 'billing', force => true); } . call("queue_subscribe('orders', 'billing', '" . pick('new', 'oldest', 'oldest') . "')");
	});

foreach my $verb (keys %CHANGES)
{
	foreach my $state (qw(ready leased retrying delayed paused dead))
	{
		$TROUBLES{"$verb $state rows"} = sub { change_rows($CHANGES{$verb}, $state) };
	}
}

# Billing fails a message, so that there is a row in each state. A lease that it has lost does not matter.
my %PREPARATIONS = (
	leased => q{select from queue_pop('orders', 2, 'billing')},
	retrying => q{select queue_nack(lease_id, retry_after => '1 day') from queue_pop('orders', 1, 'billing')},
	delayed => q{select queue_release(lease_id, delay => '1 day') from queue_pop('orders', 1, 'billing')},
	paused => q{select queue_release(lease_id, delay => 'infinity') from queue_pop('orders', 1, 'billing')},
	dead => q{select queue_reject(lease_id) from queue_pop('orders', 1, 'billing')});

sub trouble_step
{
	my ($name) = @_;
	my ($sql, $ending) = ($TROUBLES{$name}->(), pick('commit', 'commit', 'commit', 'rollback', 'rollback to before; commit'));
	my @preparations = @PREPARATIONS{ grep { $name =~ /$_/ } sort keys %PREPARATIONS };

	return sub {
		my ($run) = @_;

		rows($run, $_) foreach @preparations;
		my $count = (rows($run, "begin; savepoint before; $sql"))[-1][0];

		rows($run, $ending);
		$run->{changed}{$name} += $count if $ending eq 'commit';
	};
}

# A message that is not yet due has no copy for billing alone.
sub refused_step
{
	my $change = $CHANGES{ pick('delete', 'make due', 'postpone') };

	return sub {
		my ($run) = @_;
		my $result = $run->{db}->query("$change where $BILLING and message_id = any ($NOT_DUE)");

		$run->{refusals}{ $result->{error} // $result->{tag} =~ s/^\w+ //r }++;
	};
}

# A commit makes the pops before it durable.
sub outage_step
{
	my ($how) = @_;

	return sub {
		my ($run) = @_;

		rows($run, 'select qlog_checkpoint()') if $how eq 'kill after a checkpoint';
		rows($run, q{select queue_set('orders', 'lease', '1 h')});
		$how eq 'restart' ? $node->stop : $node->kill9_everything;
		$node->start;
		$run->{db} = QlogWire->to($node, dbname => $run->{name});
	};
}

# ---- The two runs ----

sub replay
{
	my ($run, $group) = @_;
	my @numbers;

	rows($run, "select queue_seek('orders', '$group', to_position => 0, force => true)");
	foreach my $key (@KEYS)
	{
		while (my @batch = rows($run, "select payload->>'n' from queue_pop('orders', 1000, '$group', '$key', auto_ack => true)"))
		{
			push @numbers, map { $_->[0] } @batch;
		}
	}
	return \@numbers;
}

sub perform
{
	my ($name, $steps, $troubles) = @_;

	$node->sql("create database $name");
	my $run = { name => $name, db => QlogWire->to($node, dbname => $name) };

	rows($run, 'create extension qlog');
	rows($run, qq{select queue_create('orders', '{"consumed_retention": "1 day", "lease": "1 h", "retry_delay": "0", "retry_limit": $RETRY_LIMIT}');
		select queue_subscribe('orders', name) from unnest('{billing, search, mail}'::text[]) name; select queue_unsubscribe('orders', '')});
	$run->{number_of}{ $run->{db}->value(qq{select queue_push('orders', '{"n": 0, "billing": 0, "search": 0, "mail": 0}', nullif('$_', ''))}) } = 0 foreach @KEYS;
	foreach my $step (0 .. $#$steps)
	{
		$run->{step} = $step;
		$_->($run) foreach @{ $troubles->[$step] // [] }, $steps->[$step];
	}

	$run->{step} = 'last';
	due_step()->($run) foreach rows($run, "select unnest($NOT_DUE)");
	foreach my $group (@BYSTANDERS)
	{
		foreach my $key (@KEYS) { 1 while work($run, $group, $key) }
	}
	look($run);
	$run->{replay}{$_} = replay($run, $_) foreach @BYSTANDERS;
	return $run;
}

my @steps = map { random_step($_) } 1 .. $STEPS;
my @troubles;

# A pause or a limit would keep billing idle for long, so their ends come more often.
my @names = (sort(keys %TROUBLES), ('resume', 'reset') x 3);
push @{ $troubles[ rand $STEPS ] }, trouble_step($_) foreach (@names) x ($STEPS / 125);
push @{ $troubles[ rand $STEPS ] }, refused_step() foreach 1 .. $STEPS / 50;
push @{ $troubles[ $STEPS * (1 + rand 9) / 10 ] }, outage_step($_) foreach 'kill', 'kill after a checkpoint', 'restart';

my $calm = perform('calm', \@steps, []);
my $troubled = perform('troubled', \@steps, \@troubles);

note "$_: $troubled->{changed}{$_}" foreach sort keys %{ $troubled->{changed} };
is_deeply([ grep { !$troubled->{changed}{$_} } map {"delete $_ rows"} qw(ready leased retrying delayed paused dead) ], [], "billing's rows were deleted in every state");
is_deeply([ grep { $_ ne '0' } keys %{ $troubled->{refusals} } ], ['0A000'], 'each change of a message that is not yet due was refused');
is_deeply($troubled->{seen}{producer}, $calm->{seen}{producer}, 'the same pushes are duplicates');
foreach my $group (@BYSTANDERS)
{
	is_deeply($troubled->{seen}{$group}, $calm->{seen}{$group}, "$group has the same deliveries, answers and rows");
	is_deeply($troubled->{replay}{$group}, $calm->{replay}{$group}, "$group replays the same history");

	my %is_replayed = map { $_ => 1 } @{ $troubled->{replay}{$group} };
	is(join(' ', grep { !$is_replayed{$_} } sort { $a <=> $b } values %{ $troubled->{number_of} }), '', "the replay of $group lacks no stored message");
}
$node->stop;
done_testing();
