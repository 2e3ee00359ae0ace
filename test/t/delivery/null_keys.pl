# NULL never widens a purge, a cancel, a seek or a redrive, while an omitted argument means all. That holds after an update of
# the extension, and through the overloads and a router.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('node', extension => 0, conf => ['fsync = off']);
$node->sql(q{create extension qlog version '2.0'; create view emptying as select queue_purge('viewed') as purged});

my $queues = 0;
my $no_key = q{(select 'ann'::text where false)};
my $no_ids = '(select array_agg(gen_random_uuid()) where false)';

# The calls, with what they need in the queue. KEY stands for the argument that narrows them.
my %calls = (
	"queue_purge(QUEUE KEY)" => 'ready',
	"queue_seek(QUEUE, '' KEY, to_end => true)" => 'ready',
	"queue_cancel_delayed(QUEUE KEY)" => 'delayed',
	"queue_redrive(QUEUE KEY)" => 'dead',
	"queue_redrive(QUEUE KEY, only_group => true)" => 'dead');

# Makes a call for a new queue with messages of the keys 1 and 2. Returns its SQLSTATE, or else how many messages it has left alone.
sub left_by
{
	my ($db, $call, $value, $type) = @_;
	my $state = $calls{$call};
	my $queue = 'q' . ++$queues;
	my $delay = $state eq 'delayed' ? '1 h' : '0';
	my $argument = !defined $value ? '' : $state eq 'dead' ? ", message_ids => $value" : ", partition => $value";

	$node->sql("select queue_push('$queue', '0', n::text, delay => '$delay') from generate_series(1, 2) as n"
		  . ($state eq 'dead' ? "; commit; select queue_reject(lease_id) from queue_pop('$queue', 2) group by lease_id" : ''));
	return $db->sqlstate('select ' . $call =~ s/QUEUE/'$queue'::$type/r =~ s/ KEY/$argument/r)
	  // $node->sql("select count(*) from qlog_messages where queue = '$queue' and state = '$state'");
}

sub keeps_the_rule
{
	my ($db, $where) = @_;

	foreach my $call (sort keys %calls)
	{
		my $by_id = $calls{$call} eq 'dead';

		foreach my $type ('text', 'qlog_queue')
		{
			is(left_by($db, $call, undef, $type), 0, "$where, $type: $call takes all without the argument");
			is(left_by($db, $call, $by_id ? $no_ids : $no_key, $type), '22004', "$where, $type: it refuses NULL");
		}
		is(left_by($db, $call, $by_id ? "'{ffffffff-ffff-ffff-ffff-ffffffffffff}'" : '1', 'text'), $by_id ? 2 : 1, "$where: a value narrows it");
	}
	return;
}

# Returns a router of this version, or nothing if PL/Proxy is missing.
sub router_of
{
	my ($version) = @_;
	my $address = $node->connstr . ' dbname=postgres';

	return unless $node->sql(q{select count(*) from pg_available_extensions where name = 'plproxy'});
	my $router = QlogNode->started('router', extension => 0, conf => ['fsync = off']);
	$router->sql(qq{
		create extension qlog_router version '$version' cascade;
		create server qlog foreign data wrapper plproxy options (p0 '$address');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}')});
	return $router;
}

my $router = router_of('1.2');

$router->sql('alter extension qlog_router update') if $router;
$node->sql('alter extension qlog update');
keeps_the_rule($node, 'the node');
keeps_the_rule($router, 'the router') if $router;

# The mark of an omitted argument is not stored with a call, so it may change with each start.
my $mark = $node->sql('show qlog.omitted');
$node->sql(q{select queue_push('viewed', '1', 'ann'), queue_push('viewed', '2')});
$node->restart;
is($node->sql("select queue_purge('viewed', '$mark')"), 0, 'the mark of an earlier start is a key like any other');
is($node->sql('select purged from emptying'), 2, 'a view from before the update still takes all');
is($node->sqlstate(q{set plan_cache_mode = force_generic_plan; prepare purge(text) as select queue_purge('viewed', $1); execute purge(null)}),
	'22004', 'a parameter that is NULL is refused');

# The acks of queue_transaction follow the same rule.
$node->sql(q{select queue_push('acked', '1'), queue_push('acked', '2')});
my $lease = $node->sql(q{select min(lease_id) from queue_pop('acked', 2)});
my $ack = qq{select queue_transaction('[{"op": "ack", "lease_id": $lease%s}]') -> 0 ->> 'acked'};

is($node->sqlstate(sprintf($ack, ', "message_ids": null')), '22004', 'an operation refuses null for its ids');
is($node->sql(sprintf($ack, '')), 2, 'and without the member it takes all');

done_testing();
