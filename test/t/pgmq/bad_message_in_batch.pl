# With a retry limit, a message that kills its reader becomes a dead letter, and those that were read with it do not.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql('create extension pgmq');
my $db = QlogWire->to($node);

sub await { my ($query) = @_; return $node->wait_until(sub { $db->value($query) eq 't' }, $query) }

# Reads five messages, of which the second is bad, until none is left. Returns the ids of each read, and those of the dead letters.
sub reads_of
{
	my %case = (limit => 2, read => "read('q', 3600, 9)", headers => 'null', halves => 'false', most => 20, @_);
	my @reads;

	$db->value("select pgmq.create('q'), queue_set('q', 'retry_limit', '$case{limit}'), queue_set('q', 'retry_in_halves', '$case{halves}')");
	$db->value(qq{select count(*) from generate_series(1, 5) n, pgmq.send('q', jsonb_build_object('n', n, 'all', true), ($case{headers})::jsonb)});
	while (@reads < $case{most} && (my $ids = $db->value("select string_agg(msg_id::text, ',') from pgmq.$case{read}")))
	{
		push @reads, $ids =~ tr/,//dr;
		$db->value(
			  $ids !~ /2/   ? "select count(*) from pgmq.delete('q', '{$ids}'::bigint[])"
			: $case{set_vt} ? "select count(*) from pgmq.set_vt('q', '{$ids}'::bigint[], 0)"
			:                 "select count(queue_renew(lease_id, '1 ms')) from qlog_leases");
		await("select count(*) = 0 from qlog_messages where state = 'leased' or state <> 'dead' and $case{limit} between 0 and attempt - 1");
	}
	await('select count(*) > 0 from qlog_dead_letters') if $case{limit} >= 0;
	my $dead = $db->value("select coalesce(string_agg(payload->>'n', ' '), 'none') from qlog_dead_letters");
	$db->value("select pgmq.drop_queue('q')");
	return "@reads; dead: $dead";
}

my $own_groups = "jsonb_build_object('x-pgmq-group', n::text)";

is(reads_of(limit => -1, most => 3), '12345 12345 12345; dead: none', 'without a limit, a batch comes again as in pgmq');
is(reads_of(), '12345 12345 1 2 2 3 4 5; dead: 2', 'with one, it comes once more for free, and then its messages come alone and in order');
is(reads_of(limit => 1), '12345 1 2 3 4 5; dead: 2', 'a last read is never shared');
is(reads_of(limit => 0), '12345 1 2 3 4 5; dead: 2', 'the batch does not take the only attempt');
is(reads_of(read => q{read('q', 3600, 9, '{"all": true}')}), '12345 12345 1 2 2 3 4 5; dead: 2', 'a conditional read');
is(reads_of(read => "read_grouped('q', 3600, 9)"), '12345 12345 1 2 2 3 4 5; dead: 2', 'a grouped read');
is(reads_of(read => "read_grouped_rr('q', 3600, 9)", headers => $own_groups), '12345 12345 1 2 3 4 5; dead: 2', 'a read of several leases');
is(reads_of(set_vt => 1), '12345 12345 1 2 3 4 5; dead: 2', 'a batch that set_vt gives back');
is(reads_of(halves => 'true'), '12345 1234 12 1 2 2 2 34 5; dead: 2', 'retry_in_halves');

# A consumer on a timer reads once in each run, and dies in the first runs. Two messages arrive after the first.
# Returns the size and the read_ct of each read, and the number of dead letters.
sub runs_of
{
	my %case = (read => 'read', headers => 'null', batch => 100, @_);
	my $send = "select count(*) from generate_series(1, %d) n, pgmq.send('q', to_jsonb(n), (%s)::jsonb)";
	my @runs;

	$db->value("select pgmq.create('q'), queue_set('q', 'retry_limit', '3')");
	$db->value(sprintf $send, $case{batch}, $case{headers});
	while (@runs < 20)
	{
		my $reader = QlogWire->to($node);
		my $dies = @runs < $case{crashes};

		$reader->value('begin') if $dies && $case{in_transaction};
		my ($count, $reads, $ids) = @{ $reader->query("select count(*), max(read_ct), array_agg(msg_id) from pgmq.$case{read}('q', 3600, $case{batch})")->{rows}[0] };
		$reader->close_and_wait;
		last if $count == 0;
		push @runs, "$count/$reads";
		$db->value($dies ? "select count(queue_renew(lease_id, '1 ms')) from qlog_leases" : "select count(*) from pgmq.delete('q', '$ids'::bigint[])");
		await("select count(*) = 0 from qlog_messages where state = 'leased' or state <> 'dead' and attempt > 3");
		$db->value(sprintf $send, 2, $case{headers}) if @runs == 1;
	}
	my $dead = $db->value('select count(*) from qlog_dead_letters');
	$db->value("select pgmq.drop_queue('q')");
	return "@runs; dead: $dead";
}

is(runs_of(crashes => 1), '100/1 100/2 2/1; dead: 0', 'a timer has caught up two runs after a crash');
is(runs_of(crashes => 1, in_transaction => 1), '100/1 100/1 2/1; dead: 0', 'also if the read had not committed');
is(runs_of(crashes => 1, batch => 1000, read => $_, headers => "jsonb_build_object('x-pgmq-group', (n % 10)::text)"),
	'1000/1 1000/2 2/1; dead: 0', "also with groups and $_")
  foreach qw(read read_grouped_rr);
is(runs_of(crashes => 1, batch => 1000, headers => "jsonb_build_object('x-pgmq-group', (n % 200)::text)"),
	'1000/1 1000/2 2/1; dead: 0', 'also with so many groups that the pop has several slices');
is(runs_of(crashes => 4, batch => 2), '2/1 2/2 1/2 1/3 1/4 1/2 2/1; dead: 0', 'in an outage, each message keeps its three retries for itself');
$node->stop;

done_testing();
