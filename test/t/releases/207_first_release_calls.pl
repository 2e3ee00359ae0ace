# Calls and settings that the first release accepted give the same results today.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	conf => [ 'fsync = off', 'qlog.state_memory = 1MB', 'qlog.checkpoint_bytes = 1GB', 'qlog.track_timing = off' ]);

# Returns the output of statements, and then the texts of their warnings and errors.
sub told
{
	my ($status, $out, $err) = $node->psql('postgres', $_[0]);

	return join '; ', (grep { $_ ne '' } split /\n/, $out), $err =~ /(?:WARNING|ERROR):\s+(.*)/g;
}

$node->sql(q{create role popper; create role manager; select queue_push('g', '1');
	select queue_grant('g', 'popper', 'pop'), queue_grant('g', 'manager', 'pop, manage')});
is(told(q{select payload from queue_pop('g', consumer_group => 'a')}), '1; created consumer group "a" of queue "g"', 'a pop of the owner creates its group');
is(told(q{call queue_wait('g', '1 s', 'b')}), 'created consumer group "b" of queue "g"', 'so does a wait');
is(told(q{set role manager; select payload from queue_pop('g', consumer_group => 'c')}), '1; created consumer group "c" of queue "g"', 'and a manager');
is($node->sqlstate(q{set role popper; select queue_pop('g', consumer_group => 'd')}), '42704', 'a role with only pop does not');
is($node->sqlstate(q{set qlog.auto_create = off; select queue_pop('g', consumer_group => 'd')}), '42704', 'nor anybody without qlog.auto_create');

foreach my $role (q{'popper'::regrole}, q{'popper'::regrole::oid}, q{'popper'::regrole::oid::int})
{
	is(told(qq{select queue_grant('g', $role, 'push'); select has_queue_privilege($role, 'g', 'push');
		select queue_revoke('g', $role, 'push'); select has_queue_privilege($role, 'g', 'push')}), 't; f', "a role as $role");
}
is(told(q{select has_queue_privilege(owner, queue, 'push'), has_queue_privilege(current_user, queue, 'push') from qlog_queues}), 't|t', 'the owner as a role');
is(told(q{begin; select queue_grant('g', '-'::regrole, 'push'); select has_queue_privilege('public', 'g', 'push'); rollback}), 't', 'the regrole - is PUBLIC');
is($node->sqlstate(q{select queue_grant('g', 4000000000::oid, 'push')}), '42704', 'an oid without a role is refused');

$node->sql(q{select queue_push('t', payload => p) from unnest(array['\x00ff', '', '1']::bytea[]) p;
	select queue_push('t', payload => '1'::char(5)), queue_push('t', payload => '2'::name);
	select queue_push_batch('t', array['3']::char(5)[]); select queue_push_batch('t', array['4']::name[])});
is(told(q{select payload, payload_bytes from queue_peek('t')}), '|\x00ff; |\x; |\x31; 1|; 2|; 3|; 4|', 'named payloads of type bytea, char and name');
is($node->sqlstate($_), '22P02', "bytea is no JSON: $_")
  foreach q{select queue_push('t', '1', headers => '{}'::bytea)}, q{select queue_push_batch('t', array['1'::bytea])},
  q{select queue_push_batch_json('t', '[1]'::bytea)}, q{select queue_transaction('[]'::bytea)};

my $minutes = 'round(extract(epoch from leased_until - now()) / 60)';
is(told(qq{select $minutes from queue_pop('t', lease => time '02:00')}), 120, 'a time as a duration');
is(told(qq{select $minutes from queue_pop('t', lease => '3600')}), '60; interval has no unit, and is taken as seconds', 'a duration without a unit');
foreach my $call (q{queue_create('u', '{"lease": "5400"}')}, q{queue_set('t', 'lease', '5400')})
{
	my ($queue) = $call =~ /('\w')/;

	is(told(qq{select from $call; select from queue_push($queue, '1'); select $minutes from queue_pop($queue)}),
		'90; interval for "lease" has no unit, and is taken as seconds', "and in $call");
}

is(told('show qlog.state_memory; show qlog.checkpoint_bytes; show qlog.track_timing; set qlog.track_timing = on; show qlog.wal_carry'),
	'4MB; 1GB; off; joint', 'old settings are accepted, and too little state memory is rounded up');
is(told(q{set qlog.wal_carry = 'all'; select from queue_push('carried', '1'); select from queue_create('not', '{"replication": "none"}');
	select queue from qlog_queues where options ->> 'replication' = 'wal'}), 'carried', 'qlog.wal_carry = all puts new queues into the WAL');
$node->stop;

done_testing();
