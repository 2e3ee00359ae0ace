# Random calls of the extension pgmq by two connections, with transactions, savepoints, failing statements, lost connections and kills.
# Each result must be that of QlogPgmqModel, or differ as doc/howto/pgmq.md allows. Each round ends by taking all messages out.
#
# If QLOG_PGMQ_SQL names the SQL of pgmq 1.12, that gets the same statements in another database, and is allowed no difference.
# Where a read of ours may differ and does, pgmq's table is changed by plain SQL to match, so that both go on from one state.
# It also plays alone, which tests the model.
#
# A message is visible now or in many hours, so the clock decides nothing. Calls for which pgmq would wait for the other connection
# are left to 314_pgmq_races.pl. QLOG_ROUNDS sets the length, and QLOG_SEED the work.

use strict;
use warnings;

use List::Util qw(any max sum);
use QlogNode;
use QlogPgmqModel;
use QlogPgmqSides qw(pgmq_sides);
use QlogWire;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
my $rounds = $ENV{QLOG_ROUNDS} // sized(6, 12);
my $steps = 300;
my $period = 6 * 3600;
my @queues = qw(plain grouped);
my $record = "concat_ws('|', msg_id, read_ct, greatest(0, round(extract(epoch from vt - clock_timestamp()) / $period)),"
  . " last_read_at is not null, enqueued_at, coalesce(message::text, '-'), coalesce(headers::text, '-'))";

my ($node, @databases) = pgmq_sides('create table ledger (n int unique deferrable initially deferred)');
$node->reset_settings->restart;

$node->safe_psql('ours', q{select queue_create('sync')});

# @sides are the databases that play; the first one leads. $who is the connection of this step, and $failing says that its statement fails.
my (@sides, %wire, $model, %last_id, %touched, $alone, $who, $failing, $serial, @history, %counts);

sub pick { my @items = @_; return $items[ rand @items ]; }
sub chance { my ($share) = @_; return rand() < $share; }
sub other { return 1 - $who; }
sub literal { my ($json) = @_; return $json eq '-' ? 'null::jsonb' : "'$json'::jsonb"; }
sub array_of { my @ids = @_; return 'array[' . join(', ', @ids) . ']::bigint[]'; }
sub described { my ($row) = @_; return "$row->{id}$row->{group}" . ($row->{wait} ? ' hidden' : '') . ($row->{life}{delayed} ? ' delayed' : ''); }

sub moment
{
	my ($wait) = @_;

	return chance(0.7) ? $wait * $period : $wait ? "now() + interval '@{[ $wait * $period ]} s'" : "now() - interval '1 s'";
}

# ------------------------------------------------------------------------------------------------
# Running and comparing
# ------------------------------------------------------------------------------------------------

sub run_on
{
	my ($side, $sql, $error) = @_;
	my $result = ($wire{$side}{$who} //= QlogWire->to($node, dbname => $side, options => '-c lock_timeout=100s'))->query($sql);

	die "$side: $sql\ngave @{[ $result->{error} // 'no error' ]} @{[ $result->{message} // '' ]}\n" if ($result->{error} // '') ne ($error // '');
	return $result;
}

sub command
{
	my ($sql, $error) = @_;

	push @history, "$who: $sql";
	run_on($_, $sql, $error) foreach @sides;
	return;
}

# The values of a statement with one column. If it is to fail, it does so after all its work, and the error message has the values.
sub values_of
{
	my ($side, $sql) = @_;
	my @values;

	if ($failing)
	{
		my $result = run_on($side, "with r(v) as ($sql) select ('<' || coalesce(string_agg(v::text, '#'), '') || '>')::int from r", '22P02');

		@values = split /#/, ($result->{message} =~ /<(.*)>/s)[0];
	}
	else { @values = map { $_->[0] } @{ run_on($side, $sql)->{rows} }; }
	push @history, "$who: " . ($sql =~ s/\Q$record\E/*/r) . ($failing ? ', failing' : '') . ' -- ' . join(' ', map { s/\|.*//sr } @values)
	  if $side eq $sides[0];
	return @values;
}

sub same_values
{
	my ($sql, @expected) = @_;

	foreach my $side (@sides)
	{
		my @got = sort { $a cmp $b } values_of($side, $sql);

		die "$side returned (@got), not (@expected)\n" if "@got" ne join ' ', sort @expected;
	}
	return;
}

sub check_rows
{
	my ($side, $lines, @rows) = @_;
	my %lines = map { /^(\d+)/ => $_ } @$lines;

	die "$side returned (@{[ map { s/\|.*//sr } @$lines ]}), not (@{[ map { $_->{id} } @rows ]})\n"
	  if @$lines != @rows || any { !$lines{ $_->{id} } } @rows;
	foreach my $row (@rows)
	{
		my $line = $lines{ $row->{id} };
		my (undef, $reads, $wait, $was_read, $sent_at) = split /\|/, $line;
		my %want = (%$row, was_read => $row->{reads} ? 't' : 'f');

		if ($side eq 'ours')
		{
			# A read shows at once, and may stay counted after a rollback.
			@want{qw(reads was_read)} = ($reads, $reads ? 't' : 'f') if $reads >= $row->{reads} && $reads <= $row->{life}{reads};
			$want{wait} = $wait if $model->written(other(), $row->{table})->{ $row->{id} };
		}
		my $expected = join '|', @want{qw(id reads wait was_read)}, $row->{life}{sent_at}{$side} //= $sent_at, @want{qw(message headers)};

		die "$side returned @{[ substr $line, 0, 200 ]}\ninstead of @{[ substr $expected, 0, 200 ]}\n" if $line ne $expected;
	}
	return;
}

sub same_rows
{
	my ($sql, @rows) = @_;

	check_rows($_, [ values_of($_, $sql) ], @rows) foreach @sides;
	return;
}

# ------------------------------------------------------------------------------------------------
# Calls. Each returns false, having done nothing, where pgmq would wait.
# ------------------------------------------------------------------------------------------------

sub new_row
{
	my ($queue, $wait, $with_headers) = @_;
	my $group = $with_headers && $queue eq 'grouped' ? pick(qw(a a b c), '') : '';
	my $padding = chance(0.03) ? 'x' x 20_000 : '';

	$serial++;
	return {
		table => "q_$queue", id => ++$last_id{$queue}, reads => 0, wait => $wait, group => $group, life => { reads => 0, delayed => $wait },
		message => chance(0.9) ? qq({"k": @{[ pick(1 .. 3) ]}, "n": "$serial$padding"}) : pick('-', 'null', $serial, '[]'),
		headers => $group ? qq({"h": $serial, "x-pgmq-group": "$group"}) : $with_headers ? pick(qq({"h": $serial}), '{}', '-') : '-'
	};
}

sub call_send
{
	my ($queue) = @_;
	my ($batch, $with_headers, $wait) = (chance(0.4), chance($queue eq 'grouped' ? 0.9 : 0.4), chance(0.08) ? pick(1 .. 3) : 0);
	my @rows = map { new_row($queue, $wait, $with_headers) } 1 .. ($batch ? pick(1 .. 6) : 1);
	my @arguments = map { my $column = $_; join ', ', map { literal($_->{$column}) } @rows } 'message', $with_headers ? 'headers' : ();

	@arguments = map { "array[$_]" } @arguments if $batch;
	push @arguments, moment($wait) if $wait || chance(0.2);
	same_values('select * from pgmq.' . ($batch ? 'send_batch' : 'send') . "('$queue', " . join(', ', @arguments) . ')', map { $_->{id} } @rows);
	$model->put($who, "q_$queue", $_->{id}, $_) foreach @rows;
	return 1;
}

sub call_read
{
	my ($queue, $kind, $qty) = @_;
	my $table = "q_$queue";
	my $wait = chance(0.4) ? 0 : pick(1 .. 3);
	my $match = $kind eq 'read' && chance(0.3) ? '"k": ' . pick(1 .. 3) : undef;
	my %call = (
		kind => $kind, qty => $qty // pick(1, 1, 2, 3, 5, 100), match => $match, rows => [ $model->rows($who, $table) ],
		own => $model->written($who, $table), locked => $model->written(other(), $table));
	my @expected = QlogPgmqModel::takes(\%call);

	# In pgmq these two kinds lock more than they return.
	if ($kind eq 'read_grouped' || $kind eq 'read_grouped_rr')
	{
		return 0 if %{ $call{locked} };
		$alone = $who;
	}

	# A poll would wait for ever if the listed differences left it nothing.
	my $poll = $kind ne 'pop' && !%{ $call{own} } && @expected && !QlogPgmqModel::excuse(\%call) && chance(0.2);
	my @arguments = ("'$queue'", $kind eq 'pop' ? () : $wait * $period, $call{qty}, $poll ? (60, 10) : (), $match ? "'{$match}'" : ());
	my $sql = "select $record from pgmq.$kind" . ($poll ? '_with_poll' : '') . '(' . join(', ', @arguments) . ')';
	my @lines = values_of($sides[0], $sql);
	my @ids = map { /^(\d+)/ } @lines;
	my @wanted = map { $_->{id} } @expected;

	if ($kind eq 'read_grouped_rr' ? "@ids" ne "@wanted" : join(' ', sort { $a <=> $b } @ids) ne join(' ', sort { $a <=> $b } @wanted))
	{
		my $excuse = $sides[0] eq 'ours' && QlogPgmqModel::excuse(\%call, @ids)
		  or die "$sides[0] took (@ids), not (@wanted), of ", join(', ', map { described($_) } @{ $call{rows} }), "\n";

		$counts{"difference: $excuse"}++;
		$sql = $kind eq 'pop' ? "delete from pgmq.$table"
		  : "update pgmq.$table set read_ct = read_ct + 1, last_read_at = now(), vt = clock_timestamp() + interval '@{[ $wait * $period ]} s'";
		$sql .= ' where msg_id = any(' . array_of(@ids) . ") returning $record";
	}
	elsif (@ids) { $counts{'equal reads'}++; }

	my %rows = map { $_->{id} => $_ } @{ $call{rows} };
	my @after = map { $kind eq 'pop' ? $_ : +{ %$_, reads => $_->{reads} + 1, wait => $wait } } @rows{@ids};

	$_->{life}{reads}++ foreach @after;
	check_rows($sides[0], \@lines, @after);
	check_rows($_, [ values_of($_, $sql) ], @after) foreach @sides[ 1 .. $#sides ];
	$model->put($who, $table, $_->{id}, $kind eq 'pop' ? undef : $_, 1) foreach @after;
	return 1;
}

# Some ids in any state, also twice, finished or not yet given out, and the rows among them.
sub choose_ids
{
	my ($queue, $n) = @_;
	my @rows = $model->rows($who, "q_$queue");
	my @likely = map { $_->{id} } @rows, grep { $_->{reads} } @rows, @rows;
	my @own = sort keys %{ $model->written($who, "q_$queue") };
	my @ids = map { @own && chance(0.3) ? pick(@own) : @likely && chance(0.85) ? pick(@likely) : pick(0 .. $last_id{$queue} + 2) } 1 .. $n;
	my %ids = map { $_ => 1 } @ids;

	return (\@ids, grep { $ids{ $_->{id} } } @rows);
}

sub locked
{
	my ($queue, @rows) = @_;
	my $ids = $model->written(other(), "q_$queue");

	return any { exists $ids->{ $_->{id} } } @rows;
}

sub call_remove
{
	my ($queue, $function) = @_;
	my $batch = chance(0.4);
	my ($ids, @rows) = choose_ids($queue, $batch ? pick(0 .. 4) : 1);

	return 0 if locked($queue, @rows);
	if ($batch) { same_values("select * from pgmq.$function('$queue', " . array_of(@$ids) . ')', map { $_->{id} } @rows); }
	else { same_values("select pgmq.$function('$queue', @$ids)::int", scalar @rows); }
	foreach my $row (@rows)
	{
		$model->put($who, "q_$queue", $row->{id}, undef);
		$model->put($who, "a_$queue", $row->{id}, $row) if $function eq 'archive';
	}
	return 1;
}

sub set_vt
{
	my ($queue, $sql, $wait, @rows) = @_;
	my @after = map { +{ %$_, wait => $wait } } @rows;

	same_rows($sql, @after);
	foreach my $row (@after)
	{
		$row->{life}{delayed} ||= $wait && !$row->{reads};
		$model->put($who, "q_$queue", $row->{id}, $row);
	}
	return 1;
}

sub call_set_vt
{
	my ($queue) = @_;
	my ($form, $wait) = (pick(qw(one one array table)), chance(0.7) ? 0 : pick(1 .. 3));
	my ($ids, @rows) = choose_ids($queue, $form eq 'one' ? 1 : pick(0 .. 4));
	my $which = $form eq 'one' ? "@$ids" : array_of(@$ids);

	return 0 if locked($queue, @rows);
	return set_vt($queue, $form eq 'table'
		? "update pgmq.q_$queue set vt = now() + interval '@{[ $wait * $period ]} s' where msg_id = any($which) returning $record"
		: "select $record from pgmq.set_vt('$queue', $which, @{[ moment($wait) ]})", $wait, @rows);
}

# A condition on the queue's table, and the rows that meet it.
sub choose_condition
{
	my ($queue) = @_;
	my ($ids, @rows) = choose_ids($queue, pick(1 .. 3));
	my ($k, @all) = (pick(1 .. 3), $model->rows($who, "q_$queue"));

	return @{ pick(
		[ 'msg_id in (' . join(', ', @$ids) . ')', @rows ],
		[ "msg_id = $ids->[0]", grep { $_->{id} == $ids->[0] } @rows ],
		[ "msg_id > $ids->[0] and message->>'k' = '$k'", grep { $_->{id} > $ids->[0] && $_->{message} =~ /"k": $k/ } @all ]) };
}

sub call_delete_where
{
	my ($queue) = @_;
	my ($condition, @rows) = choose_condition($queue);

	return 0 if locked($queue, @rows);
	same_rows("delete from pgmq.q_$queue where $condition returning $record", @rows);
	$model->put($who, "q_$queue", $_->{id}, undef) foreach @rows;
	return 1;
}

sub call_select
{
	my ($queue) = @_;
	my ($condition, @rows) = chance(0.5) ? choose_condition($queue) : ('true', $model->rows($who, "q_$queue"));

	same_rows("select $record from pgmq.q_$queue where $condition", @rows);
	return 1;
}

sub call_purge
{
	my ($queue) = @_;
	my @rows = $model->rows($who, "q_$queue");

	return 0 if $model->depth(other());
	$alone = $who;
	same_values("select pgmq.purge_queue('$queue')", scalar @rows);
	$model->put($who, "q_$queue", $_->{id}, undef) foreach @rows;
	return 1;
}

# pgmq counts what was visible when the transaction began, so that figure is compared only outside of one.
sub call_metrics
{
	my ($queue) = @_;
	my @rows = $model->rows($who, "q_$queue");
	my $quiet = $model->depth($who) == 1 && !$touched{$who} && !$model->depth(other());

	same_values(
		"select concat_ws('|', queue_name, queue_length, total_messages, num_nonnulls(newest_msg_age_sec, oldest_msg_age_sec)"
		  . ($quiet ? ', queue_visible_length' : '') . ") from pgmq.metrics('$queue')",
		join '|', $queue, scalar @rows, $last_id{$queue}, @rows ? 2 : 0, $quiet ? scalar grep { !$_->{wait} } @rows : ());
	return 1;
}

my %calls = (
	send => [ 26, \&call_send ],
	read => [ 14, sub { call_read(@_, 'read') } ],
	pop => [ 6, sub { call_read(@_, 'pop', pick(1, 1, 2, 4)) } ],
	grouped => [ 12, sub { $_[0] eq 'grouped' && call_read(@_, pick(qw(read_grouped read_grouped_rr read_grouped_head))) } ],
	delete => [ 11, sub { call_remove(@_, 'delete') } ],
	archive => [ 7, sub { call_remove(@_, 'archive') } ],
	set_vt => [ 10, \&call_set_vt ],
	delete_where => [ 3, \&call_delete_where ],
	select => [ 7, \&call_select ],
	metrics => [ 3, \&call_metrics ],
	purge => [ 1, \&call_purge ]);
my @lots = map { ($_) x $calls{$_}[0] } sort keys %calls;

# ------------------------------------------------------------------------------------------------
# Transactions and accidents
# ------------------------------------------------------------------------------------------------

sub ended
{
	my ($how) = @_;

	$model->$how($who) while $model->depth($who);
	$touched{$who} = 0;
	undef $alone if ($alone // -1) == $who;
	return;
}

sub roll_back
{
	if ($model->depth($who) > 1 && chance(0.8))
	{
		command('rollback to s; release s');
		$model->undo($who);
		$counts{'rollback to'}++;
		return;
	}
	command('rollback');
	ended('undo');
	$counts{rollback}++;
	return;
}

# Runs a call as a statement, which in the model is one more level.
sub statement
{
	my ($code, $fails) = @_;

	$failing = $fails;
	$model->begin($who);
	my $ran = $code->();
	$failing = 0;
	$ran && $fails ? $model->undo($who) : $model->keep($who);
	if (!$model->depth($who)) { ended('keep'); }
	elsif ($ran && $fails) { roll_back(); }
	return $ran;
}

sub disconnect
{
	my @pids = map { $_->pid } my @wires = map { delete $wire{$_}{$who} } @sides;

	push @history, "$who: disconnects";
	$_->abandon foreach @wires;
	$node->wait_until(sub { !any { QlogNode::process_alive($_) } @pids }, 'the sessions to end');
	ended('undo');
	$counts{disconnect}++;
	return;
}

sub control
{
	my $lot = rand;

	if (!$model->depth($who) || $lot < 0.25)
	{
		command($model->depth($who) ? 'savepoint s' : chance(0.3) ? 'begin; insert into ledger values (null)' : 'begin');
		$model->begin($who);
		$touched{$who} = 1;
	}
	elsif ($lot < 0.35 && $model->depth($who) > 1) { command('release s'); $model->keep($who); }
	elsif ($lot < 0.55) { roll_back(); }
	elsif ($lot < 0.57) { disconnect(); }
	elsif ($lot < 0.62) { command('insert into ledger values (1), (1); commit', '23505'); ended('undo'); $counts{'failed commit'}++; }
	else { command('commit'); ended('keep'); $counts{commit}++; }
	return;
}

# After a crash both may skip ids, or repeat those of sends that never committed.
sub kill_server
{
	push @history, 'the server is killed';

	# A read is not synced. This push takes the last ones to the disk.
	$node->safe_psql('ours', q{select queue_push('sync', '1')});
	$node->kill9_everything;
	$node->start;
	%wire = ();
	for my $each (0, 1) { $who = $each; ended('undo'); }
	foreach my $queue (@queues)
	{
		my ($id) = values_of($sides[0], "select * from pgmq.send('$queue', '0')");

		die "the id $id is given out again\n" if any { $_->{id} >= $id } map { $model->rows($who, "${_}_$queue") } qw(q a);
		values_of($sides[0], "select pgmq.delete('$queue', $id)");
		run_on($_, "select setval('pgmq.q_${queue}_msg_id_seq', $id)") foreach @sides[ 1 .. $#sides ];
		$last_id{$queue} = $id;
	}
	$counts{kill}++;
	return;
}

# ------------------------------------------------------------------------------------------------
# Rounds
# ------------------------------------------------------------------------------------------------

sub same_tables
{
	same_rows("select $record from pgmq.$_", $model->rows($who, $_)) foreach map { ("q_$_", "a_$_") } @queues;
	return;
}

# A message that the table shows and no read returns would be lost too.
sub drain
{
	my ($queue) = @_;
	my @rows = $model->rows($who, "q_$queue");
	my @hidden = grep { $_->{wait} } @rows;

	statement(sub { set_vt($queue, "select $record from pgmq.set_vt('$queue', " . array_of(map { $_->{id} } @hidden) . ', 0)', 0, @hidden) });
	statement(sub { call_read($queue, 'pop', @rows + 1) });
	$counts{drained} += @rows;
	return;
}

sub round
{
	my ($number) = @_;
	my $kill_at = $number % 3 == 0 ? int($steps / 2 + rand $steps / 2) : 0;

	$_->abandon foreach map { values %$_ } values %wire;
	(%wire, %touched, @history) = ();
	($model, $who, $alone, $failing, $serial) = (QlogPgmqModel->new, 0, undef, 0, 0);
	%last_id = map { $_ => 0 } @queues;
	command("select pgmq.drop_queue('$_'); select pgmq.create('$_')") foreach @queues;

	foreach my $step (1 .. $steps)
	{
		$who = $alone // pick(0, 1);
		if ($step == $kill_at) { kill_server(); same_tables(); }
		elsif (chance($model->depth($who) ? 0.3 : 0.12)) { control(); }
		else
		{
			my ($name, $queue) = (pick(@lots), pick(@queues));

			$counts{$name}++ if statement(sub { $calls{$name}[1]->($queue) }, chance(0.06));
		}
	}
	for my $each (0, 1) { $who = $each; command('commit'); ended('keep'); }
	same_tables();
	drain($_) foreach @queues;
	same_tables();
	return 1;
}

sub play
{
	@sides = @_;
	%counts = ();
	foreach my $number (1 .. $rounds)
	{
		srand($seed * 1000 + $number);
		ok(eval { round($number) }, "@sides: round $number of seed $seed")
		  or diag $@, join "\n", map { s/x{100,}/x.../gr } @history[ max(0, @history - ($ENV{QLOG_HISTORY} // 25)) .. $#history ];
	}
	note join ', ', map { "$_ $counts{$_}" } sort keys %counts;
	is(join(', ', grep { !$counts{$_} } sort(keys %calls), 'commit', 'rollback', 'rollback to', 'failed commit', 'kill', 'drained'),
		'', "@sides: every kind of step was taken");
	cmp_ok($counts{'equal reads'}, '>', sum(0, @counts{ grep { /^difference/ } keys %counts }), "@sides: most reads need no excuse");
	return;
}

play('theirs') if @databases > 1;
play(reverse @databases);
$node->stop;
done_testing();
