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
is(reads_of(), '12345 1 2 2 3 4 5; dead: 2', 'with one, its messages come alone and in order');
is(reads_of(limit => 0), '12345 1 2 3 4 5; dead: 2', 'the batch does not take the only attempt');
is(reads_of(read => q{read('q', 3600, 9, '{"all": true}')}), '12345 1 2 2 3 4 5; dead: 2', 'a conditional read');
is(reads_of(read => "read_grouped('q', 3600, 9)"), '12345 1 2 2 3 4 5; dead: 2', 'a grouped read');
is(reads_of(read => "read_grouped_rr('q', 3600, 9)", headers => $own_groups), '12345 12345 1 2 3 4 5; dead: 2', 'a read of several leases');
is(reads_of(set_vt => 1), '12345 12345 1 2 3 4 5; dead: 2', 'a batch that set_vt gives back');
is(reads_of(halves => 'true'), '12345 1234 12 1 2 2 2 34 5; dead: 2', 'retry_in_halves');
$node->stop;

done_testing();
