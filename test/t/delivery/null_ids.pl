# NULL as a list of ids removes nothing, while omitted ids mean all. That holds for a node and for a router.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('node', conf => ['fsync = off']);
my $router = QlogNode->started('router', extension => 0, conf => ['fsync = off']);
my $address = $node->connstr . ' dbname=postgres';
my $has_proxy = $router->sql(q{select count(*) from pg_available_extensions where name = 'plproxy'});
$router->sql(qq{
	create extension qlog_router version '1.1' cascade;
	create server qlog foreign data wrapper plproxy options (p0 '$address');
	create user mapping for public server qlog;
	select qlog_router.spread('{0}')}) if $has_proxy;

my $queues = 0;

sub two_leased
{
	my ($db) = @_;
	my $queue = 'q' . ++$queues;

	$db->sql("select queue_push('$queue', '1'), queue_push('$queue', '2')");
	return ($queue, $db->sql("select min(lease_id) from queue_pop('$queue', 2)"));
}

sub omitted_ids_mean_all
{
	my ($db, $where) = @_;
	my ($queue, $lease);

	foreach my $call ('queue_ack(LEASE)', 'queue_ack(LEASE, strict => true)', 'queue_ack(LEASE, null, false)', q{queue_reject(LEASE, reason => 'no')})
	{
		($queue, $lease) = two_leased($db);
		is($db->sql('select ' . $call =~ s/LEASE/$lease/r), 2, "$where: $call takes all");
	}
	return is($db->sql("select queue_purge_dead('$queue')"), 2, "$where: and so does queue_purge_dead");
}

sub null_is_refused
{
	my ($db, $where) = @_;
	my ($queue, $lease) = two_leased($db);
	my $none = '(select array_agg(gen_random_uuid()) where false)';

	is($db->sqlstate("select $_"), '22004', "$where: NULL is refused")
	  foreach "queue_ack($lease, $none)", "queue_ack($lease, $none, true)", "queue_reject($lease, $none)";
	is($db->sql("select queue_ack($lease, coalesce($none, '{}'))"), 0, "$where: the hint's empty list takes nothing");
	is($db->sql("select queue_reject($lease)"), 2, "$where: the lease still has its messages");
	is($db->sqlstate("select queue_purge_dead('$queue', message_ids => $none)"), '22004', "$where: a purge refuses NULL too");
	is($db->sql("select count(*) from qlog_dead_letters where queue = '$queue'"), 2, "$where: and leaves the dead letters");
	($queue, $lease) = two_leased($db);
	is($db->sql("select queue_nack($lease, null)"), 2, "$where: a call that removes nothing takes NULL for all");
	return is($db->sqlstate("select queue_pause('$queue')"), '22004', "$where: a pause needs its side");
}

omitted_ids_mean_all($node, 'the node');
null_is_refused($node, 'the node');
if ($has_proxy)
{
	my (undef, $lease) = two_leased($router);

	is($router->sqlstate("select queue_reject($lease)"), '22004', 'the router 1.1 sends NULL for omitted ids, which an updated node refuses');
	$router->sql('alter extension qlog_router update');
	omitted_ids_mean_all($router, 'the router');
	null_is_refused($router, 'the router');
}

done_testing();
