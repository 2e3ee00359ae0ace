# Two open transactions call the extension pgmq on one message: every pair of calls, in every state of the message, with endings that
# QLOG_SEED draws. The second waits or passes over it, no statement fails, and the message must be
# what the committed answers say. QLOG_ALL_ENDINGS=1 tries every ending.

use strict;
use warnings;

use List::Util qw(any shuffle);
use PostgreSQL::Test::Utils;
use QlogPgmqSides qw(pgmq_sides);
use QlogWire;
use Test::More;

my ($node, @sides) = pgmq_sides(q{create table ledger (n int); select pgmq.create('q')});

# Each call says whether it got the message, whose id stands for ID.
my %calls = (
	read => { sql => q{select count(*) from pgmq.read('q', 36000, 1)}, delivers => 1 },
	grouped => { sql => q{select count(*) from pgmq.read_grouped('q', 36000, 1)}, delivers => 1 },
	pop => { sql => q{select count(*) from pgmq.pop('q')}, delivers => 1, removes => 1 },
	delete => { sql => q{select pgmq.delete('q', ID)::int}, removes => 1 },
	archive => { sql => q{select pgmq.archive('q', ID)::int}, removes => 1, archives => 1 },
	purge => { sql => q{select pgmq.purge_queue('q')}, removes => 1 },
	now => { sql => q{select count(*) from pgmq.set_vt('q', ID, 0)}, shows => 1 },
	later => { sql => q{select count(*) from pgmq.set_vt('q', ID, 36000)} });
my %states = (
	waiting => { delay => 0, visible => 1 },
	delayed => { delay => 36000 },
	leased => { delay => 0, sql => q{select pgmq.read('q', 36000, 1)} },
	returned => { delay => 0, sql => q{select pgmq.read('q', 0, 1)}, visible => 1 });
my @endings = map { my $first = $_; map { [ $first, split ] } 'commit commit', 'commit rollback', 'rollback commit', 'rollback rollback' } 0, 1;
my ($db, @parties);

# Runs what the parties have to do until each is done or waits for a lock.
sub proceed
{
	for (;;)
	{
		foreach my $party (@parties)
		{
			while ($party->{running} || @{ $party->{todo} })
			{
				$party->{wire}->send_query(shift @{ $party->{todo} }) unless $party->{running};
				$party->{running} = 1;
				last if $party->{wire}->busy(0.005);
				push @{ $party->{results} }, $party->{wire}->result;
				$party->{running} = 0;
			}
		}
		my @running = grep { $_->{running} } @parties;

		last if !@running || (@running == 1 && $db->value('select pg_blocking_pids(' . $running[0]{wire}->pid . ')') ne '{}');
	}
	return;
}

# Returns what is wrong.
sub race
{
	my ($state, $names, $joint, $first, @ends) = @_;
	my $id = $db->value("select pgmq.send('q', '1', $state->{delay})");
	my (@committed, @wrong);

	$db->value($state->{sql}) if $state->{sql};
	$_->{results} = [] foreach @parties;
	foreach my $i (0, 1)
	{
		push @{ $parties[$i]{todo} }, 'begin; ' . ($joint ? 'insert into ledger values (1); ' : '') . $calls{ $names->[$i] }{sql} =~ s/ID/$id/r;
		proceed();
	}
	foreach my $i ($first, 1 - $first)
	{
		push @{ $parties[$i]{todo} }, $ends[$i];
		proceed();
	}
	proceed() while any { $_->{running} } @parties;
	foreach my $i (0, 1)
	{
		my ($answer, $end) = @{ $parties[$i]{results} };

		push @wrong, map { "$_->{error} $_->{message}" } grep { $_->{error} } $answer, $end;
		next if $answer->{error} || !$answer->{rows}[0][0];
		push @committed, $calls{ $names->[$i] } if !$end->{error} && $end->{tag} eq 'COMMIT';
	}
	my %did = map { my $what = $_; $what => scalar grep { $_->{$what} } @committed } qw(delivers removes archives);
	my $left = $did{removes} ? 0 : 1;
	my $visible = $db->value(q{select count(*) from pgmq.read('q', 0, 9)});

	push @wrong, 'both got it' if $did{delivers} > 1;
	push @wrong, 'both removed it' if $did{removes} > 1;
	push @wrong, $left ? 'it is lost' : 'it is still there' if $db->value('select count(*) from pgmq.q_q') != $left;
	push @wrong, 'the archive is wrong' if $db->value("select count(*) from pgmq.a_q where msg_id = $id") != $did{archives};

	# The first call locks the message, so the second has the last word.
	push @wrong, "a read returns $visible" if $visible != ($left && (@committed ? $committed[-1]{shows} : $state->{visible}) ? 1 : 0);
	$db->value("select pgmq.set_vt('q', $id, 0)");
	push @wrong, 'it cannot be taken out' if $db->value(q{select count(*) from pgmq.pop('q', 9)}) != $left;
	$db->value(q{select pgmq.purge_queue('q')}) if @wrong;
	return @wrong;
}

foreach my $side (@sides)
{
	srand($ENV{QLOG_SEED} // 1);
	$db = QlogWire->to($node, dbname => $side);
	@parties = map { +{ wire => QlogWire->to($node, dbname => $side), todo => [] } } 0, 1;
	foreach my $state (sort keys %states)
	{
		foreach my $one (grep { $states{$state}{visible} || !$calls{$_}{delivers} } sort keys %calls)
		{
			my @wrong;

			foreach my $two (sort keys %calls)
			{
				foreach my $ending ($ENV{QLOG_ALL_ENDINGS} ? @endings : (shuffle @endings)[ 0, 1 ])
				{
					my $joint = int rand 2;

					push @wrong, map { "$one and $ending->[1], $two and $ending->[2], $ending->[0] ends first" . ($joint ? ', with table changes' : '') . ": $_\n" }
					  race($states{$state}, [ $one, $two ], $joint, @$ending);
				}
			}
			is(join('', @wrong), '', "$side: $one of a $state message, against every call");
		}
	}
}

# A send that has committed is found, although an earlier commit in its group has yet to settle.
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
my ($slow, $quick) = map { $_->{wire} } @parties;

foreach my $call ((map { $calls{$_}{sql} } qw(delete archive later)), q{select pgmq.purge_queue('q') - 1}, 'select count(*) - 1 from pgmq.q_q')
{
	my $mark = -s $node->logfile;

	$slow->send_query(q{set qlog.debug_stop = 'commit-event-before-settle'; insert into ledger select pgmq.send('q', '1')});
	$node->wait_until(sub { $node->log_contains('stopped at', $mark) }, 'the commit to stop');
	my $id = $quick->value(q{select pgmq.send('q', '2')});

	$quick->send_query($call =~ s/ID/$id/r);
	$node->wait_until(sub { !$quick->busy || $db->value("select count(*) from pg_stat_activity where wait_event_type = 'Extension' and pid = " . $quick->pid) });
	append_to_file($go_on, '');
	$slow->result;
	is($quick->result->{rows}[0][0], 1, "behind an unsettled commit: $call");
	unlink $go_on;
	$db->value(q{select pgmq.purge_queue('q')});
}
$node->stop;
done_testing();
