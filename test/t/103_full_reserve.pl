# One consumer group fills the state memory with leases and waiting retries. Other groups can still pop and answer, and queues can
# still be dropped, also after a restart.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", "qlog.index_memory = '1MB'" ]);

$node->sql(q{select queue_create('hog', '{"retry_delay": "1 h"}'), queue_create('calm'), queue_create('unused');
	select count(queue_push('hog', '1')) from generate_series(1, 70000);
	select count(queue_push('calm', i::text, 'p')) from generate_series(1, 100) i});

# The hog pops until it is refused.
sub hog
{
	my ($batch) = @_;

	return $node->sqlstate(qq{do \$\$ begin loop
		perform from queue_pop('hog', $batch, lease => '1 h'); exit when not found; commit; end loop; end \$\$});
}

# The other queue delivers its next messages, with each kind of answer. The hog cannot take the room in between.
my $next = 1;

sub others_work
{
	my ($when) = @_;

	foreach my $answer (qw(release nack ack reject))
	{
		is(hog(1000), '53200', "$when: the hog is refused");
		is(eval { $node->sql("select payload, queue_$answer(lease_id) from queue_pop('calm')") },
			"$next|1", "$when: another group can pop and $answer");
		$next++ if $answer =~ /^(ack|reject)/;
	}
	return;
}

others_work('leases');

# Each waiting retry needs a timer, and there is no room for all of them.
cmp_ok($node->sql(q{select sum(queue_nack(lease_id)) from qlog_leases}), '>', 20000, 'the hog can give everything back');
cmp_ok($node->sql(q{select delayed from qlog_stat_queues where queue = 'hog'}), '>', 2000, 'and many of its messages wait');
others_work('retries');
is($node->sql(q{select queue_drop('unused')}), 't', 'a drop has room');

$node->restart;
others_work('after a restart');
$node->kill9_everything;
$node->start;
others_work('after a crash');

$node->sql(q{select queue_drop('hog')});
$node->poll_sql(q{select sum(objects) < 1000 from qlog_stat_memory where kind ilike 'flight%'});
is($node->sql(q{select count(*) from queue_pop('calm', 50)}), 50, 'without the hog, batches are full again');
$node->stop;

done_testing();
