# How often the common operations take the state lock, and how much work one hold does.

use strict;
use warnings;

use List::Util qw(min);
use QlogNode;
use Test::More;

my $node = QlogNode->started('acquisitions', conf => ['log_statement = none']);

$node->sql(q{create table t (id uuid); select queue_create('q'); select count(queue_push('q', '1')) from generate_series(1, 5000)});
$node->sql(q{select queue_create('limited', '{"max_bytes": 1000000}')});

# Runs the SQL ten times in one session. Cold caches and the workers can only add holds, so the least figures count.
# A joint commit has more holds until a guard has taken office, which can take longer than all ten; so more rounds may follow.
sub check
{
	my ($name, $sql, $acquisitions, $steps) = @_;
	my $output = '';

	foreach my $rounds (10, 10, 10, 1000)
	{
		$output .= "\n" . $node->sql($node->meter_function . "$sql; select 'held', sum(holds), max(steps) from pg_temp.holds()
			where caller !~ '/worker/';" x $rounds);
		last if min($output =~ /^held\|(\d+)/mg) <= $acquisitions;
	}
	is(min($output =~ /^held\|(\d+)/mg), $acquisitions, "$name: acquisitions");
	cmp_ok(min($output =~ /^held\|\d+\|(\d+)/mg), '<', $steps, "$name: steps of the longest hold");
	return;
}

check('push', q{select queue_push('q', '1')}, 3, 200);
check('pushes to two partitions in turn', q{select queue_push('keys', '1', 'a'); select queue_push('keys', '1', 'b')}, 2 * 3, 200);
check('push with max_bytes', q{select queue_push('limited', '1')}, 4, 200);
check('push of 100', q{select count(queue_push('q', '1')) from generate_series(1, 100)}, 3, 200);
check('pop, then ack', "select lease_id from queue_pop('q') \\gset\n select queue_ack(:lease_id)", 6, 200);
check('pop of 100, then ack', "select min(lease_id) from queue_pop('q', 100) \\gset\n select queue_ack(:min)", 6, 3500);
check('pop of 100, then reject', "select min(lease_id) from queue_pop('q', 100) \\gset\n select queue_reject(:min)", 9, 8000);
check('pop with auto_ack', q{select from queue_pop('q', auto_ack => true)}, 5, 200);
check('empty pop', q{select from queue_pop('q', partition => 'none')}, 1, 200);
check('row and push', q{insert into t select queue_push('q', '1')}, 2, 200);

$node->stop;

done_testing();
