# The extension qlog_router: a router without the library, in front of two primaries.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $router = QlogNode->started('router', extension => 0, conf => ["shared_preload_libraries = ''"]);

plan skip_all => 'this PostgreSQL has no PL/Proxy' unless $router->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
my @nodes = map { QlogNode->started("node$_") } 0, 1;

# Node 1 has the README's installation. The router's server is running already, so it does not get this search path.
$nodes[1]->sql('create extension qlog_own_schema');
$ENV{PGOPTIONS} = '-c search_path=public,qlog';

# Runs SQL on both nodes directly, and returns "output of node 0/output of node 1".
sub on_nodes { my ($sql) = @_; return join '/', map { $_->sql($sql) } @nodes }

my $setup = slurp_file("$ENV{TEST_INPUTS}/doc/examples/router.sql");
my ($path) = $setup =~ /(options=\S+)/;
sub address { my ($node, $database) = @_; return $node->connstr . " dbname=$database $path" }

# Runs statements on the router, and compares their lines of output, joined by blanks.
sub gives
{
	my ($sql, $expected, $what) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return is(join(' ', grep { $_ ne '' } split /\n/, $router->sql($sql)), $expected, $what);
}

$router->sql(qq{
	create extension qlog_router cascade;
	create server qlog foreign data wrapper plproxy
		options (modular_mapping '1', p0 '${\ address($nodes[0], 'postgres')}', p1 '${\ address($nodes[1], 'postgres')}');
	create user mapping for public server qlog});
is($router->sqlstate("select queue_push('a', '1')"), '55000', 'a router refuses work until it has nodes');
is($router->sqlstate("select qlog_router.spread($_)"), '22023', "the nodes $_ are refused") foreach "'{0,2}'", "'{}'", 'null';
$router->sql("select qlog_router.spread('{0,1}')");

# The page lists the functions that the router leaves out.
my ($absent) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/several-servers.md") =~ /^### Functions that are not routed\n\n(.*)/m;
my $signatures = q{select proname || '(' || pg_get_function_arguments(oid) || ')' from pg_proc
	where pronamespace = 'public'::regnamespace and proname ~ '^(has_)?queue_' and coalesce(proargnames[1], '') !~ '^(has_)?queue_' order by 1};

# The router has built-in types in place of qlog_json and qlog_interval, and takes a role only as text. An overload reads the delay 'infinity'.
# It has its own mark for an omitted argument, and its own columns in the history.
sub comparable
{
	my %seen = map { s/^queue_history.*?\K, OUT .*/)/r =~ s/qlog_interval/interval/gr =~ s/qlog_router\.omitted\(\)/current_setting('qlog.omitted'::text)/r
		  =~ s/role_id regrole/role text/r =~ s/payload_(?:text|jsonb?)/payload/r
		  =~ s/\b(payloads?|headers|operations) (?:qlog_json|jsonb?|text)(\[\])?(?:( DEFAULT NULL)[^,)]*)?/"$1 JSON" . ($2 || '') . ($3 || '')/ger => 1 }
	  grep { !/^queue_release.*delay text/ } @_;

	return [ sort keys %seen ];
}
is_deeply(comparable(split /\n/, $router->sql($signatures)),
	comparable(grep { index($absent, /^queue_seek.*\bforce\b/ ? 'a seek with `force`' : '`' . s/\(.*/`/r) < 0 } split /\n/, $nodes[0]->sql($signatures)),
	'each queue function is routed with the same arguments and defaults, or the manual says that it is not');

# Queues by name. The hash is a stored format: "c" and "e" must stay on these nodes.
gives("select qlog_router.nodes_of('c'), qlog_router.nodes_of('e')", '{0}|{1}', 'names hash to fixed nodes');
gives(q{select queue_create('c'), queue_create('e', '{"retry_delay": "0"}'), queue_create('e', if_not_exists => true)}, 't|t|f', 'create');
is(on_nodes('select queue from qlog_queues'), 'c/e', 'each queue is on its own node only');
gives(q{select queue_declare('declared', '{"retry_limit": 7}'); select options ->> 'retry_limit' from qlog_queues where queue = 'declared';
	select queue_drop('declared')}, 'declared 7 t', 'a declared queue is created on its node');
gives(q{
	select queue_push('e', '{"é":  1}', headers => '{"h": 1}', dedup_id => 'x') as id \gset
	select queue_push('e', '2'::json), queue_push('e', '3'::jsonb), queue_push('e', '\x00ff'::bytea) \gset
	select queue_push('e', '9', dedup_id => 'x') = :'id';
	select headers from queue_peek_message('e', :'id');
	select count(*) from queue_push_batch('e', array['5', '6']);
	select count(*) from queue_push_batch_json('e', '[7]');
	select count(*) from queue_push_batch_bytea('e', array['\x08'::bytea]);
	select coalesce(payload::text, payload_bytes::text) from queue_pop('e', 10, auto_ack => true)},
	't {"h": 1} 2 1 1 {"é":  1} 2 3 \x00ff 5 6 7 \x08', 'every kind of push arrives byte for byte and in order');
gives(q{
	select queue_push('e', '1', dedup_id => 'r'), queue_push('e', '2'::jsonb, dedup_id => 'r', on_duplicate => 'replace') \gset
	select count(*) from queue_push_batch('e', array['3', '4'], dedup_ids => '{s,s}', on_duplicate => 'replace');
	select count(*) from queue_push_batch_bytea('e', array['a', 'b']::bytea[], dedup_ids => '{t,t}', on_duplicate => 'replace');
	select coalesce(payload::text, payload_bytes::text) from queue_pop('e', 10, auto_ack => true)},
	'2 2 2 4 \x62', 'a push can replace');

# The arguments between the payload and the priority.
my $gaps = join ', ', ('null') x 7;
gives(qq{
	select queue_push('e', '1'), queue_push('e', '2', headers => '{"qlog_priority": 1}'), queue_push('e', '3', $gaps, 2) \\gset
	select count(*) from queue_push_batch('e', '{4}', $gaps, 3);
	select payload from generate_series(1, 4) n, queue_pop('e', least(n, 1), auto_ack => true)}, '1 4 3 2 1', 'a priority is passed on');
is($router->sqlstate("select queue_push('e', '1', $gaps, 101)"), '22023', 'a bad one is refused');
is($router->sql(q{select count(*) from pg_proc where prolang = (select oid from pg_language where lanname = 'plproxy') and prosrc ~ 'FROM queue_push\w*_1_1'}),
	0, "no push calls a node's function named _1_1");
gives(q{
	select queue_push('e', '1') \gset
	select lease_id from queue_pop('e') \gset
	select qlog_router.lease_node(:lease_id), queue_renew(:lease_id, '1 h') > now() + '50 min', queue_release(:lease_id);
	select queue_nack(lease_id) from queue_pop('e');
	select queue_reject(lease_id, reason => 'bad') from queue_pop('e');
	select node, payload, reason from qlog_dead_letters;
	select queue_redrive('e', only_group => true);
	select lease_id, message_id from queue_pop('e') \gset
	select queue_ack(:lease_id, array[:'message_id'::uuid], true), queue_ack(:lease_id), queue_ack(-1), queue_renew(:lease_id) is null},
	'1|t|1 1 1 1|1|bad 1 1|1|0|t', 'every answer finds the node of its lease');
gives(q{
	select queue_push('e', '1') \gset
	select queue_fail(lease_id, array[message_id], '55P03', 'locked') from queue_pop('e');
	select attempt, queue_fail(lease_id) from queue_pop('e', wait => '30 s');
	select attempt, queue_fail(lease_id, sqlstate => 'QL005', reason => 'hopeless') from queue_pop('e', wait => '30 s');
	select node, reason from qlog_dead_letters;
	select queue_purge_dead('e'), queue_fail(-1), queue_back_off(-1)},
	'1 1|1 2|1 1|hopeless 1|0|0', "queue_fail follows the node's rule");
gives(q{
	select queue_push('e', '1', 'down'), queue_push('e', '2', 'down'), queue_push('e', '3', 'up') \gset
	set intervalstyle = sql_standard;
	select queue_back_off(lease_id, null, '4 min', 'HTTP 503', true) from queue_pop('e', partition => 'down');
	select payload from queue_pop('e', 10, auto_ack => true)}, '1 3', 'queue_back_off holds up only its key');
is($nodes[1]->sql(q{select last_error, visible_at > now() + '1 min' from qlog_messages where queue = 'e' and payload::text = '1'}),
	'HTTP 503|t', 'with its reason and its wait');
$nodes[1]->sql(q{delete from qlog_messages where queue = 'e'});
gives(q{
	select queue_push('two', '1') \gset
	select queue_subscribe('two', 'g', 'oldest') \gset
	select count(*) from queue_pop('two', consumer_group => 'g', auto_ack => true);
	select queue_reject(lease_id) from queue_pop('two') \gset
	select queue_redrive('two', batch => 1::bigint);
	select count(*) from queue_pop('two', consumer_group => 'g');
	select queue_reject(lease_id) from queue_pop('two') \gset
	select queue_redrive('two', only_group => false);
	select count(*) from queue_pop('two', consumer_group => 'g');
	select queue_drop('two') \gset},
	'1 1 0 1 1', 'a redrive reaches other groups only on request');
gives(q{
	select queue_create('e'::varchar, '{"Retry_Delay": "0"}'::varchar, true), queue_set('e', 'dead_letters', true);
	select queue_push('e', '1', partition => 42, dedup_id => 7, headers => '{"h": 2}'::varchar) as id \gset
	select queue_push('e', '2'::jsonb, 42) \gset
	select partition, dedup_id, headers from queue_peek_message('e', :'id'::varchar);
	select payload from queue_pop('e', 1::bigint, partition => 42, auto_ack => true);
	call queue_next('e', batch => 9::bigint, partition => 42) \gset
	select :'messages'::json->0->'payload', queue_ack(:lease_id)},
	'f| 42|7|{"h": 2} 1 2|1', 'arguments may have the types that drivers send');
gives(q{
	select queue_push('e', '5') \gset
	select payload from queue_pop(array_fill('e'::text, '{1000}'), auto_ack => true)}, '5', 'a pop may name 1,000 queues');
$router->sql(q{set datestyle = 'SQL, DMY'; select queue_push('e', '1', deliver_at => '2099-02-01 00:00+00')});
is($nodes[1]->sql('select deliver_at from qlog_delayed_messages'), '2099-02-01 00:00:00+00', "the session's DateStyle does not change a time");
gives(q{select queue_cancel_delayed('e'); begin; select queue_push('e', '1') \gset
	rollback; select queue_purge('e')}, '1 1', 'a rollback on the router does not undo a push');

gives(q{
	select queue_push('e', '1') as first, queue_push('e', '2') as second \gset
	set datestyle = 'SQL, DMY';
	select queue_reschedule('e'::varchar, array[:'first'::varchar], '2099-02-01 00:00+00') = :'first';
	select queue_delete('e', json_build_array(:'second', gen_random_uuid())) = :'second'}, 't t', 'a delete and a reschedule return the ids that they found');
is($nodes[1]->sql(q{select payload, visible_at from qlog_messages where queue = 'e'}), '1|2099-02-01 00:00:00+00', 'and take effect on the node');
$nodes[1]->sql(q{delete from qlog_messages where queue = 'e'});

# One queue by partition.
$router->sql(q{select qlog_router.place('split', '{1,0}'); select queue_create('split'); select queue_subscribe('split', 'g');
	select queue_push('split', n::text, case n % 2 when 0 then 'c' else 'e' end) from generate_series(1, 6) n});
is(on_nodes("select string_agg(payload::text, ' ') from queue_peek('split')"), '2 4 6/1 3 5', 'each partition is on one node, in order');
gives(q{select count(*) from queue_peek('split', batch => 4); select payload from queue_peek('split', 'e')}, '4 1 3 5', 'peek');
my @leases = sort { $a <=> $b } map { $router->sql("select distinct lease_id from queue_pop('split', 10, lease => '1 h')") } 1, 2;
is(on_nodes('select lease_id from qlog_leases'),
	$router->sql("select qlog_router.local_lease($leases[0]) || '/' || qlog_router.local_lease($leases[1])"), 'two pops reach both nodes');

my $counters = 'select queue, pushed, acked from qlog_stat_queues';
my $before = on_nodes($counters);
foreach (
	[ '0A000', "queue_ack_all(array[$leases[0], $leases[1]], true)", 'a strict ack on two nodes' ],
	[ '22004', "queue_ack_all(array[$leases[1], null])", 'a NULL lease' ],
	[ '0A000', "queue_push_batch('split', '{1,2}', '{c,e}')", 'a batch for two nodes' ],
	[ '0A000', qq{queue_transaction('[{"op": "ack", "lease_id": $leases[1]}, {"op": "push", "queue": "c", "payload": 1}]')},
		'a transaction on two nodes' ],
	[ '22023', "queue_transaction('[1]')", 'a malformed transaction' ],
	[ '0A000', "queue_rename('split', 'other')", 'a new name on other nodes' ],
	[ '0A000', "queue_redrive('c', to_queue => 'e')", 'a redrive to another node' ],
	[ '55006', "qlog_router.place('c', '{1}')", 'moving a queue' ],
	[ '42602', "qlog_router.place('', '{1}')", 'placing no queue' ],
	[ '42704', "queue_pop('missing')", 'a missing queue' ],
	[ '22004', "queue_push(null, '1')", 'a NULL queue' ],
	[ '22023', "queue_pop('split', wait => '-1 s')", 'a negative wait' ],
	[ 'QL001', 'queue_ack(5, strict => true)', 'a lost lease' ])
{
	is($router->sqlstate("select $_->[1]"), $_->[0], "$_->[2] is refused");
}
is(on_nodes($counters), $before, 'the refused calls have changed nothing');

# A pop is not synced, so without the checkpoint the crash might forget its lease.
$nodes[0]->sql('select qlog_checkpoint()');
$nodes[0]->kill9_everything;
gives("select queue_renew($leases[1], '1 h') is not null, queue_push('e', '1') is not null", 't|t', 'one node serves while the other is down');
is($router->sqlstate("select queue_push('c', '1')"), 'XX000', 'a call to the dead node fails');
$nodes[0]->start;
gives("select queue_ack_all(array[$leases[0], $leases[1]])", '6', 'the leases of both nodes are acknowledged after the crash');
gives(q{
	select queue_transaction(jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', lease_id::text),
		'{"op": "push", "queue": "split", "partition": "e", "payload": 7}'::jsonb)) -> 0 -> 'acked' from queue_pop('e');
	select count(*) from queue_push_batch('split', '{8,9}', '{e,e}');
	select payload from queue_pop('split', 9, partition => 'e', auto_ack => true)}, '1 2 7 8 9', 'atomic calls work within one node');
gives(q{
	select sum(queue_reject(lease_id)) from (select distinct lease_id from queue_pop('split', 9, 'g', 'c')) l;
	select sum(queue_reject(lease_id)) from (select distinct lease_id from queue_pop('split', 9, 'g', 'e')) l;
	select queue_redrive('split', 'g', 4), queue_purge_dead('split', 'g');
	select queue_seek('split', 'g', to_end => true);
	select sum(lag) from qlog_stat_consumer_groups where consumer_group = 'g';
	select queue_unsubscribe('split', 'g', force => true), queue_purge('split'), queue_cancel('split', queue_push('split', '1', 'e'))},
	'3 6 4|5 0 t|4|t', 'limits and counts cover all nodes of a queue');
my $options = "select options ? 'lease', paused from qlog_queues where queue = 'split'";
$router->sql("select queue_set('split', 'lease', '1 h'), queue_pause('split', 'pop')");
is(on_nodes($options), 't|pop/t|pop', 'options reach all nodes');
$router->sql("select queue_reset('split', 'lease'), queue_resume('split')");
is(on_nodes($options), 'f|/f|', 'and so do resets');

my $keys = q{unnest('{p,q,r,s}'::text[]) key};
my $pop_keys = "select count(*) from $keys, queue_pop('split', 9, partition => key, auto_ack => true)";
gives(qq{
	select count(queue_push('split', '1', key)) from $keys, generate_series(1, 2);
	select count(queue_pause('split', partition => key)) from $keys where key <> 's';
	select queue_release(lease_id, null, 'infinity') from queue_pop('split', partition => 's');
	$pop_keys}, '8 3 1 0', 'an operator and a job pause keys on their nodes');
gives("select count(queue_resume('split', partition => key)) from $keys; $pop_keys", '4 8', 'and the keys are resumed');
is($router->sqlstate("select queue_pause('split', partition => $_->[0])"), $_->[1], "a pause of $_->[0] is refused")
	foreach [ q{'p'}, '55000' ], [ 'null', '22004' ];

# Several queues in one call. "c" is on node 0, and "a" and "e" are on node 1.
gives(q{
	select count(queue_push(q, '1')) from unnest('{a,c,e}'::text[]) q;
	call queue_wait(array['split', 'a'], '1 h');
	select queue, queue_ack(lease_id) from queue_pop(array['e', 'c']);
	select queue, queue_ack(lease_id) from queue_pop(array['e', 'c'], fair => true);
	select queue, queue_ack(lease_id) from queue_pop(array['e', 'a']);
	select count(*) from queue_pop(array['e', 'c'], wait => '60 ms')}, '3 e|1 c|1 a|1 0', 'a pop takes from the first queue that has messages');

gives(q{
	select count(queue_push('e', p)) from unnest('{"null",2,3,4}'::text[]) p;
	select lease_id, messages as m from queue_pop_json('e', 2) \gset
	select e - 'message_id' - 'pushed_at' - 'position' - 'partition' from jsonb_array_elements(:'m') e;
	call queue_next('e', :lease_id) \gset
	select :acked, :'messages'::json -> 0 -> 'payload';
	call queue_next(array['c', 'e'], :lease_id) \gset
	select :acked, :'messages'::json -> 0 -> 'queue';
	call queue_next('split', :lease_id, wait => '10 ms');
	select count(*) from queue_pop_json('e')},
	'4 {"attempt": 1, "payload": null} {"attempt": 1, "payload": 2} 2|3 1|"e" |1|[] 0', 'batches as JSON, and the loop of one call');

gives(q{
	select count(queue_push('e', '1')) from generate_series(1, 12);
	select count(*) from queue_pop('e', 9, auto_ack => true, per_partition => 2);
	select count(*) from queue_pop(array['a', 'e'], 9, auto_ack => true, fair => true, per_partition => 2);
	select json_array_length(messages) from queue_pop_json('e', 9, auto_ack => true, per_partition => 2);
	select json_array_length(messages) from queue_pop_json(array['c', 'e'], 9, auto_ack => true, per_partition => 2);
	call queue_next('e', null, 9, per_partition => 2) \gset
	call queue_next(array['c', 'e'], :lease_id, 9, per_partition => 2) \gset
	select :acked, queue_ack(:lease_id)}, '12 2 2 2 2 2|2', 'every form of pop passes per_partition on');

# The hash would send "f" to node 0.
my ($admin, $producer) = map { QlogWire->to($router) } 1, 2;
$producer->value("select count(qlog_router.nodes_of('f')) from generate_series(1, 10)");
$admin->value("begin; select qlog_router.place('f', '{1}')");
$producer->send_query("select queue_push('f', '1')");
$router->poll_wait_event('relation');
$admin->value('commit');
$producer->result;
is(on_nodes("select pushed from qlog_stat_queues where queue = 'f'"), '/1', 'a push waits for a change of placement, and obeys it');

# Waiting.
gives("select count(*) from queue_pop('split', wait => '120 ms'); call queue_wait('split', '10 ms')", '0', 'waits end without a message');
is($router->sqlstate("call queue_wait('missing')"), '42704', 'nobody waits for a missing queue');
foreach my $case ([ 'c', 'reset all', '3 min' ], [ 'e', 'reset all', '3 min' ], [ 'e', "call queue_wait('split', '1 h')", '0' ])
{
	my ($partition, $first, $wait) = @$case;
	my $consumer = IPC::Run::start([ 'psql', '-XAtq', '-d', $router->connstr('postgres'), '-c', $first,
		'-c', "select partition from queue_pop('split', wait => '$wait', auto_ack => true)" ], '<', \undef, '>', \my $out);

	$wait ? $nodes[0]->poll_sql('select sum(waiting) > 0 from qlog_stat_queues') : $router->poll_wait_event('PgSleep');
	$router->sql("select queue_push('split', '1', '$partition')");
	$consumer->finish;
	is($out, "$partition\n", "a push to partition $partition ends a wait");
}

# Privileges are those of the mapped role on the node.
$router->sql('create role app login; grant usage on foreign server qlog to app');
on_nodes('create role app login');
is($router->sqlstate("set role app; select queue_push('e', '1')"), '42501', 'the router lends no privilege');
foreach my $form ('(text, text, text, text, json, timestamptz, interval, interval)', '_1_1(text, text, text, text, json, timestamptz, interval, interval, text)',
	'(qlog_queue, text, qlog_key, qlog_key, qlog_value, timestamptz, interval, interval, text)')
{
	like(($router->psql('postgres', "begin; revoke execute on function queue_push$form from public; set role app; select queue_push('e', '1', $gaps, 1)"))[2],
		qr/permission denied for function queue_push/, "a priority is no way around a REVOKE on queue_push$form");
}
is($router->sqlstate("set role app; select qlog_router.place('x', '{0}')"), '42501', 'an application cannot place queues');
gives(q{
	select queue_grant('e', 'app', 'push'); set role app;
	select queue_push('e', '1') is not null, has_queue_privilege('e', 'pop'); select node, queue, depth from qlog_stat_queues; reset role;
	select queue_revoke('e', 'app', 'push'); select queue_owner('c', 'app');
	select has_queue_privilege('app', 'e', 'push'), has_queue_privilege('app', 'c', 'push')}, 't|f 1|e|1 f|t', 'roles travel by name');
is($router->sqlstate("begin; create user mapping for current_user server qlog options (user 'app'); select qlog_router.spread('{0}')"),
	'42501', 'a role that cannot see all queues cannot change placements');

gives(q{begin; create function cardinality(int[]) returns int return 1 / (random() * 0)::int;
	select qlog_router.nodes_of('e'); rollback}, '{1}', "a closer match in the caller's search_path is not called");

# A third node.
$nodes[1]->sql('create database third');
$nodes[1]->safe_psql('third', 'create extension qlog');
gives(qq{
	select count(queue_push('old' || n, n::text)) from generate_series(1, 10) n;
	alter server qlog options (add p2 '${\ address($nodes[1], 'third')}');
	select qlog_router.spread('{0,1,2}') > 0;
	select count(queue_push('new' || n, n::text)) from generate_series(1, 10) n;
	select count(distinct node) from qlog_queues where queue like 'new%';
	select sum(queue_ack(lease_id)) from generate_series(1, 10) n, unnest(array['old', 'new']) age, queue_pop(age || n)},
	'10 t 10 3 20', 'a new node gets new queues, and the old queues are still found');
gives(q{select qlog_router.place('other', '{0,1}'); select queue_rename('split', 'other');
	select node from qlog_queues where queue = 'other'; select queue_drop('other'), queue_drop('other', true)}, '0 1 t|f', 'rename and drop');

$router->sql('create database restored');
IPC::Run::run([ 'pg_dump', $router->connstr('postgres') ], '>', \my $dump) or die 'pg_dump failed';
$router->safe_psql('restored', $dump);
is($router->safe_psql('restored', "select payload, qlog_router.nodes_of('other') from queue_peek('e')"), '1|{0,1}', 'a dump restores the router');

# The manual's script, with the addresses and roles of this test.
my @hosts = map { $_->connstr } @nodes;
$router->sql('create database shop; create role router_app');
$router->safe_psql('shop',
	$setup =~ s/host=\S+ dbname=shop/shift(@hosts) . ' dbname=postgres'/ger =~ s/FOR postgres/FOR CURRENT_USER/r =~ s/\bapp\b/router_app/gr);
is($router->safe_psql('shop', q{select payload from queue_peek('e')}), 1, 'doc/examples/router.sql makes a router');

$_->stop foreach $router, @nodes;
done_testing();
