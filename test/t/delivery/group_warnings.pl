# A seek that removes unfinished messages, and the drop of a group that is in use, say so. Their harmless forms stay silent.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', "qlog.max_pop_wait = '5min'" ]);

sub warnings_of
{
	my ($sql) = @_;
	my ($failed, undef, $errors) = $node->psql('postgres', $sql);

	die $errors if $failed;

	# group_history.sql has the warning of a seek to purged messages.
	return join '; ', grep { !/has removed messages/ } $errors =~ /WARNING:  (.*)/g;
}

# Makes the queue anew, with so many sleeping jobs in the default partition, and one in each of so many named partitions.
sub put_to_sleep
{
	my ($plain, $keyed) = @_;

	$node->sql(qq{select queue_drop(queue) from qlog_queues; select queue_create('q');
		select count(queue_push('q', '1')) from generate_series(1, $plain);
		select count(queue_push('q', '1', 'key' || n)) from generate_series(1, $keyed) n});
	while (my $lease = $node->sql(q{select min(lease_id) from queue_pop('q', 1000, max_partitions => 1000)}))
	{
		$node->sql("select queue_release($lease, delay => '3 days')");
	}
	return;
}

sub left_and_counted { return $node->sql('select (select count(*) from qlog_messages), by_purge from qlog_stat_removals') }

my $purge = q{select queue_purge('q')};
my $seek = q{select queue_seek('q', '', to_position => 0, force => true)};
my $seek_key = q{select queue_seek('q', '', partition => 'key1', to_position => 0, force => true)};

foreach my $case (
	[ 'a seek without a purge', $seek, 0, '5|0' ],
	[ 'a seek after a purge', "$purge; $seek", 5, '0|5' ],
	[ 'a seek in one partition', "$purge; $seek_key", 1, '4|1' ],
	[ 'a purge of one partition', "select queue_purge('q', 'key2'); $seek", 1, '4|1' ],
	[ 'seeks that overlap', "$purge; begin; $seek_key; $seek_key; $seek; $seek; commit", 5, '0|5' ],
	[ 'a seek that is rolled back', "$purge; begin; $seek; rollback", 0, '5|0' ],
	[ 'a seek of another group', "$purge; select queue_subscribe('q', 'g'); select queue_seek('q', 'g', to_position => 0)", 0, '5|0' ],
	[ 'a purge and then a seek in one transaction', "begin; $purge; $seek; commit", 5, '0|5' ],
	[ 'a seek and then a purge in one transaction', "begin; $seek; $purge; commit", 5, '0|5' ])
{
	my ($name, $sql, $removed, $expected) = @$case;

	put_to_sleep(3, 2);
	like(warnings_of($sql), $removed ? qr/^queue_seek\(\) removes $removed unfinished [^;]*$/ : qr/^$/, "$name: the warning");
	is(left_and_counted(), $expected, "$name: each job is kept or counted");
}

subtest 'a leased message counts, and a purged retry does not count twice' => sub {
	put_to_sleep(0, 0);
	$node->sql(q{select queue_push('q', '1', key) from unnest('{leased, failed}'::text[]) key;
		select from queue_pop('q', partition => 'leased');
		select queue_nack(lease_id) from queue_pop('q', partition => 'failed')});
	like(warnings_of("$purge; $seek"), qr/removes 1 unfinished message /, 'the warning');
	is(left_and_counted(), '0|2', 'the count');
};

subtest 'more jobs than one hold visits, and more seeks than one entry has' => sub {
	put_to_sleep(3000, 3000);
	$node->sql($purge);
	like(warnings_of(q{select queue_seek('q', '', partition => 'key' || n, to_position => 0, force => true) from generate_series(1, 400) n}),
		qr/removes 400 /, 'seeks in many partitions');
	like(warnings_of($seek), qr/removes 5600 /, 'a seek in all');
	$node->kill9_everything;
	$node->start;
	is(left_and_counted(), '0|6000', 'the count survives a crash');
};

subtest 'dropping a group that its consumers would create again' => sub {
	my $in_use = 'consumer group "mail" of queue "jobs" still has consumers';
	my $drop = q{begin; select queue_unsubscribe('jobs', 'mail'); rollback};
	my $worker = QlogWire->to($node);

	$node->sql(q{select queue_create('jobs', '{"auto_subscribe": true}'), queue_subscribe('jobs', 'mail'), queue_subscribe('jobs', 'handled');
		create function work() returns void language sql as '';
		select handler_set('jobs', 'work', consumer_group => 'handled')});
	is(warnings_of($drop), '', 'without consumers');

	$worker->send_query(q{select lease_id from queue_pop('jobs', 1, 'mail', wait => '5 min')});
	$node->poll_sql(q{select wait_event_type = 'Extension' from pg_stat_activity where pid = } . $worker->pid) or die 'it does not wait';
	is(warnings_of($drop), $in_use, 'while a session waits');
	is(warnings_of(q{select queue_unsubscribe('jobs', 'handled')}), '', 'an idle handler ends with its group');

	$node->sql(q{select queue_push('jobs', '1')});
	my $lease = $worker->result->{rows}[0][0];
	is(warnings_of($drop), $in_use, 'while a job runs');
	$node->sql("select queue_ack($lease)");
	is(warnings_of($drop), '', 'after its ack');
};

done_testing();
