# qlog_leases names the holder of a lease, and qlog_stat_consumer_groups the last poll, also around a restart.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "listen_addresses = '127.0.0.1'", 'fsync = off', 'log_statement = none' ]);
my $holder = q{select role, holder_application, holder_addr, holder_pid is not null, pid, renewals from qlog_leases where queue = 'q'};

sub group { return $node->sql("select $_[1] from qlog_stat_consumer_groups where queue = '$_[0]'") }

$node->sql(q{
	create role worker login; create role colleague; create role boss in role worker; create role watcher in role pg_monitor;
	select queue_create('q', '{"lease": "1 h"}'), queue_push('q', '1'), queue_create('idle');
	select queue_grant('q', 'worker', 'pop'), queue_grant('q', 'colleague', 'pop')});

# The session has ended by the time that anybody looks.
$node->safe_psql('postgres', q{select count(*) from queue_pop('q')},
	connstr => 'host=127.0.0.1 dbname=postgres user=worker application_name=mailer port=' . $node->port);
is($node->sql("set role $_; $holder"), 'worker|mailer|127.0.0.1|t||0', "$_ sees the holder") foreach qw(worker boss watcher);
is($node->sql("set role colleague; $holder"), 'worker|mailer||t||0', 'another consumer does not see its address');

my $since = $node->sql('select leased_at from qlog_leases');
$node->sql('select queue_renew(lease_id) from qlog_leases, generate_series(1, 2)');
is($node->sql("select holder_application, renewals, leased_at = '$since' from qlog_leases"), 'mailer|2|t', 'renewals change neither holder nor start');
is($node->sql('select count(*) from json_object_keys((select to_json(l) from qlog_leases() l))'), 14, 'the function has the columns of the view');

# One session under many names, of which the table keeps the newest. It never names a wrong holder.
$node->sql(q{select count(queue_push('many', g::text)) from generate_series(1, 5000) g});
$node->sql(q{
	create table taken (lease_id bigint, name text);
	do $$ begin
		for i in 1 .. 5000 loop
			perform set_config('application_name', 'job ' || i, true);
			insert into taken select lease_id, 'job ' || i from queue_pop('many', lease => '1 h');
		end loop;
	end $$});
is($node->sql(q{select count(*) filter (where name = holder_application) between 3000 and 4096, count(*) filter (where name <> holder_application),
	count(holder_pid), count(holder_addr) from taken join qlog_leases using (lease_id)}), 't|0|5000|0', 'each pop has the name of its moment');

is(group('idle', 'last_poll, waiters, watched_since between pg_postmaster_start_time() and now()'), '|0|t', 'nobody has polled a new queue');
foreach my $call (q{select queue_pop('idle')}, q{call queue_wait('idle', '1 ms')})
{
	my $before = $node->sql('select now()');

	$node->sql($call);
	is(group('idle', "last_poll > '$before', last_pop"), 't|', "$call counts, although it finds nothing");
}
my $waiter = $node->background_psql('postgres');
$waiter->query_until(qr/waits/, "\\echo waits\ncall queue_wait('idle', '1 h');\n");
$node->poll_sql(q{select waiters = 1 from qlog_stat_consumer_groups where queue = 'idle'});
is(group('idle', 'last_poll >= now()'), 't', 'a session that waits polls now');
$node->sql(q{select queue_push('idle', '1')});
$waiter->quit;

$node->sql(q{select queue_push('q', '2'); select count(*) from queue_pop('q', auto_ack => true)});
$node->restart;
is($node->sql($holder), '|||f||0', 'after a restart the lease has no holder');
is(group('idle', 'last_poll'), '', 'a poll is forgotten');
is(group('q', 'last_poll = last_pop, last_poll < watched_since'), 't|t', 'and a delivery is not');

$node->stop;
done_testing();
