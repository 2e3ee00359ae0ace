# queue_message_leases tells which worker holds a message, to the roles that qlog_messages would show its id.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $holders = q{select string_agg(concat_ws(' ', m.payload, m.consumer_group, l.holder_application), ', ' order by m.payload::text, m.consumer_group)
	from qlog_messages m, queue_message_leases(m.queue, m.message_id) h join qlog_leases l using (lease_id)
	where h.consumer_group = m.consumer_group};

$node->sql(q{
	select queue_create('jobs', '{"lease": "1 h"}'), queue_subscribe('jobs', 'audit');
	create role pusher; create role popper; create role manager; create role stranger;
	create role monitor in role pg_monitor; create role reader in role pg_read_all_data;
	select queue_grant('jobs', 'pusher', 'push'), queue_grant('jobs', 'popper', 'pop'), queue_grant('jobs', 'manager', 'manage')});
my $id = $node->sql("select queue_push('jobs', '1')");
my $count = "select count(*) from queue_message_leases('jobs', '$id')";

$node->sql("select queue_push('jobs', '2'), queue_push('jobs', '3'), queue_push('jobs', '4', delay => '1 h')");
is($node->sql($count), 0, 'a ready message has no lease');
$node->sql("set application_name = 'ann'; select queue_pop('jobs')");
$node->sql("set application_name = 'bob'; select queue_pop('jobs')");
$node->sql("set application_name = 'cy'; select queue_pop('jobs', 2, 'audit')");
is($node->sql($holders), '1  ann, 1 audit cy, 2  bob, 2 audit cy', 'each leased message has its worker in each group');

is($node->sql("set role $_; $count"), 2, "the $_ finds the leases") foreach qw(popper manager monitor reader);
is($node->sql("set role $_; $count"), 0, "the $_ finds none") foreach qw(pusher stranger);
is($node->sql("set role pusher; $holders"), '', 'nor does a join with hidden ids, which raises no error');
$node->sql('revoke select on qlog_messages from public');
is($node->sqlstate("set role popper; $count"), '42501', 'a REVOKE on qlog_messages closes the function too');

is($node->sqlstate("select queue_message_leases('other', '$id')"), '42704', 'the queue must exist');
is($node->sql("select count(*) from queue_message_leases('jobs', $_)"), 0, "the id $_ has no row") foreach 'null', 'gen_random_uuid()';
is($node->sql("begin; select from queue_create('new'); select count(*) from queue_message_leases('new', queue_push('new', '1')); rollback"),
	0, 'nor has an uncommitted push');

my $lease = "select lease_id from queue_message_leases('jobs', '$id') where consumer_group = ''";
$node->sql("select queue_reject(($lease))");
is($node->sql($lease), '', 'a dead letter has no lease');
$node->sql("select queue_redrive('jobs', only_group => true)");
my $popped = $node->sql("select min(lease_id) from queue_pop('jobs', 10)");
is($node->sql($lease), $popped, 'a redriven message has the lease of its copy');
is($node->sql($count), 2, 'while another group still holds the original');

done_testing();
