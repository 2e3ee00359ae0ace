# QlogWaiting: more sleeping and retrying messages in one partition than any budget of the engine allows for (doc/internals/budgets.md).
#
#   QlogWaiting::add($node, 'q');                  before any consumer of the empty queue starts
#   is($node->sql($QlogWaiting::differences), 0);  they are all there, in their states
#
# Finished messages lie between them. The table "waiting" is their twin.

package QlogWaiting;

use strict;
use warnings;

our $count = 4200;

our $differences = q{select count(*) from waiting w full join (select queue, message_id, state from qlog_messages
	where queue = any (array(select distinct queue from waiting)) and visible_at > now() + '100 days') m using (queue, message_id)
	where w.state is distinct from m.state};

sub add
{
	my ($node, $queue) = @_;
	my $pushes = $count / 6 * 7;

	$node->sql(qq{
		select count(queue_push('$queue', '0')) from generate_series(1, $pushes);
		create table waiting as select '$queue' as queue, lease_id, message_id,
			case when position % 7 = 6 then 'finished' when position % 2 = 0 then 'delayed' else 'retrying' end as state
		from queue_pop('$queue', $pushes, lease => '1 hour');
		select queue_nack(lease_id, array_agg(message_id), '300 days') from waiting where state = 'retrying' group by lease_id;
		select queue_release(lease_id, array_agg(message_id), '300 days') from waiting where state = 'delayed' group by lease_id;
		with finished as (delete from waiting where state = 'finished' returning *)
		select queue_ack(lease_id, array_agg(message_id)) from finished group by lease_id});
	$node->sql('select count(*) from waiting') == $count or die "not all messages of $queue wait\n";
	return;
}

1;
