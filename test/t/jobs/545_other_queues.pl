# Some queries of qlog_jobs check the privileges on all queues. They must neither wait for a drop or a rename of an unrelated queue, nor fail after it.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(q{
	create extension qlog_jobs; create role app login;
	select queue_create(name), queue_grant(name, 'app', 'all') from unnest('{parts, sums, other}'::text[]) name;
	select flow_push(flow_open('other'), 'other', '1')});
my $admin = QlogWire->to($node);

foreach my $change ("queue_drop('other')", "queue_rename('other', 'renamed')")
{
	# A new session has cached no name. A wait would end in an error.
	my $app = QlogWire->to($node, user => 'app', settings => { lock_timeout => '1s' });
	my $ask = sub { my $result = $app->query($_[0]); return $result->{message} // $result->{rows}[0][0] };

	$admin->value("begin; select $change");
	is($ask->("select count(flow_push_batch) from flow_open('sums') f, flow_push_batch(f, 'parts', '{1}')"), 1, "beside $change, a flow opens");
	is($ask->("select job_report('parts', message_id, '1') from queue_pop('parts')"), 't', 'its member reports');
	is($ask->('select count(*) from job_progress'), 1, 'which shows');
	is($ask->("select job_ack(lease_id, message_id, '2') from qlog_leases join qlog_messages using (queue) where queue = 'parts'"), 1, 'it ends');
	is($ask->('select min(result::text) from job_outcomes'), 2, 'with an outcome');
	is($ask->("select min(result::text) from job_flows f, flow_members(flow_id) where f.queue = 'sums'"), 2, 'that its flow has');
	is($ask->("select bool_or(flow_cancel(flow_id)) from job_flows where queue = 'sums'"), 't', 'and the flow can be cancelled');
	is($app->query('call job_upkeep()')->{error}, undef, 'upkeep goes on');
	$admin->value('rollback');
}

# The check by id must agree with qlog's own for each way to hold a privilege.
$node->sql(q{
	create role team; create role heir in role team; create role stranger noinherit in role team; create role chief superuser;
	select queue_create(name) from unnest('{owned, public, pushed, managed, given up}'::text[]) name;
	select queue_owner('owned', 'team'), queue_grant('public', 'public', 'pop'), queue_grant('pushed', 'team', 'push'), queue_grant('managed', 'heir', 'manage');
	select queue_owner('given up', 'team'), queue_revoke('given up', 'team', 'all')});
foreach my $role (qw(app team heir stranger chief))
{
	is( $node->sql(qq{create temp table listed as select queue from qlog_queues; grant select on listed to public; set role $role;
		select l.queue, p from listed l, _qlog_jobs.live_queue(_qlog_jobs.qlog_id_of(l.queue)),
			lateral (values ('push', may_push), ('pop', may_pop), ('manage', may_manage)) v (p, may)
		where may is distinct from has_queue_privilege(l.queue, p)}),
		'', "both checks agree for the role $role");
}
$node->stop;

done_testing();
