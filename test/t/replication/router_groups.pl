# qlog_router passes on the settings of a consumer group and its drop, also while a node still has the extension 2.0.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $server = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

plan skip_all => 'this PostgreSQL has no PL/Proxy' unless $server->sql("select count(*) from pg_available_extensions where name = 'plproxy'");

# The router is the database postgres, and the nodes are two others. The key "c" belongs to node 0, and "e" to node 1.
sub on_node { my ($node, $sql) = @_; return $server->safe_psql("n$node", $sql) }

sub on_nodes { my ($sql) = @_; return join '/', map { on_node($_, $sql) } 0, 1 }

sub groups { return on_nodes(q{select string_agg(consumer_group, ' ' order by consumer_group) from qlog_stat_consumer_groups where consumer_group <> ''}) }

sub error_of { my ($sql) = @_; return ($server->psql('postgres', "\\set VERBOSITY verbose\n$sql"))[2] }

my $address = $server->connstr;

$server->sql("create database n$_") foreach 0, 1;
on_node(0, 'create extension qlog');
on_node(1, q{create extension qlog version '2.0'});
$server->sql(qq{create extension qlog_router version '1.2' cascade;
	create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '$address dbname=n0', p1 '$address dbname=n1');
	create user mapping for public server qlog; grant usage on foreign server qlog to public;
	select qlog_router.spread('{0,1}'), qlog_router.place('split', '{0,1}');
	create view mine as select queue from qlog_queues; alter view qlog_queues set (security_invoker = true);
	alter extension qlog_router update});
is($server->sql(q{select reloptions from pg_class where relname = 'qlog_queues'}), '{security_invoker=true}', "the update keeps a view's options");

my $router = QlogWire->to($server);
my $settings = q{select node, group_paused, effective_options ->> 'retry_limit' from qlog_stat_consumer_groups where consumer_group = 'billing' order by 1};
my @new_calls = (
	q{queue_set('split', 'retry_limit', '3', consumer_group => 'billing')},
	q{queue_pause('split', 'pop', consumer_group => 'billing')},
	q{queue_reset('split', 'retry_limit', consumer_group => 'billing')},
	q{queue_resume('split', 'pop', consumer_group => 'billing')},
	q{queue_unsubscribe('split', 'billing', force => true)});

subtest 'while node 1 has the extension 2.0' => sub {
	$server->sql(q{select queue_create('split'); select queue_subscribe('split', g) from unnest('{billing,a,b}'::text[]) g});
	is($server->sql('select node, queue, group_options from qlog_queues order by 1'), "0|split|{}\n1|split|{}", 'qlog_queues works');
	is($server->sql($settings), "0|f|12\n1|f|", 'and so does qlog_stat_consumer_groups, without the options of that node');
	is($server->sql(q{select queue_unsubscribe('split', 'a'), queue_unsubscribe('split', 'b', force => false), queue_unsubscribe('split', 'none')}),
		't|t|f', 'a group without work is dropped');
	is($server->sqlstate(q{select queue_pause('split', 'pop'), queue_resume('split'), queue_set('split', 'lease', '1 h'), queue_reset('split', 'lease')}),
		undef, 'the calls for the whole queue work');
	foreach my $call (@new_calls)
	{
		like(error_of("select $call"), qr/0A000: .*The nodes \{1\} have an older extension/s, "$call is refused");
		is($server->sql($settings), "0|f|12\n1|f|", 'and changes no node');
	}
	on_node(1, error_of("select $new_calls[0]") =~ /Run (ALTER .* UPDATE)/);
};

subtest 'settings' => sub {
	$server->sql("select $new_calls[0], $new_calls[1]; select queue_push('split', '1', key) from unnest('{c,e}'::text[]) key");
	is($server->sql($settings), "0|t|3\n1|t|3", 'a limit and a pause reach all nodes');
	is($server->sql('select distinct group_options, paused from qlog_queues'), '{"billing": {"retry_limit": 3}}|', "they are the group's own");
	is($server->sql(q{select count(*) from queue_pop('split', 9, 'billing')}), 0, 'the group gets nothing');
	is($server->sql(q{select count(*) from queue_pop('split', auto_ack => true)}), 1, 'another group does');
	$server->sql("select $new_calls[2], $new_calls[3]");
	is($server->sql($settings), "0|f|12\n1|f|12", 'a reset and a resume reach all nodes');
	$server->sql(q{select queue_set('split'::varchar, 'retry_limit', 5, consumer_group => 'billing')});
	is($server->sql($settings), "0|f|5\n1|f|5", 'a value may be a number');

	foreach (
		[ '42704', q{queue_set('split', 'retry_limit', '1', consumer_group => 'biling')} ],
		[ '22023', q{queue_set('split', 'lease', '1 h', consumer_group => 'billing')} ],
		[ '22004', q{queue_set('split', 'retry_limit', '1', consumer_group => null)} ],
		[ '22004', q{queue_reset('split', 'retry_limit', consumer_group => null)} ],
		[ '22023', q{queue_pause('split', 'push', consumer_group => 'billing')} ],
		[ '22004', q{queue_pause('split', 'pop', consumer_group => null)} ],
		[ '42704', q{queue_resume('split', 'pop', consumer_group => 'biling')} ],
		[ '42704', q{queue_pop('split', consumer_group => 'biling')} ],
		[ '42704', q{queue_unsubscribe('missing', 'billing')} ])
	{
		is($server->sqlstate("select $_->[1]"), $_->[0], "$_->[1] is refused");
	}
	is($server->sql($settings) . groups(), "0|f|5\n1|f|5billing/billing", 'the refused calls have changed nothing');
};

subtest 'a longer form needs EXECUTE on the released one' => sub {
	$server->sql(q{create role limited;
		revoke execute on function queue_set(text, text, text), queue_reset(text, text), queue_pause(text, text), queue_resume(text, text),
			queue_unsubscribe(text, text) from public});
	like(error_of("set role limited; select $_"), qr/42501: permission denied for function/, $_) foreach @new_calls;
};

subtest 'a drop' => sub {
	foreach my $key (qw(c e))
	{
		$server->sql(qq{select queue_subscribe('split', 'old'); select queue_push('split', '1', '$key')});
		is($server->sqlstate("select queue_unsubscribe('split', 'old'$_)"), '55000', "a group with work for the key $key is not dropped") foreach '', ', false';
		is(groups(), 'billing old/billing old', 'on any node');
		is($server->sql(q{select queue_unsubscribe('split', 'old', force => true)}) . groups(), 'tbilling/billing', 'unless by force');
	}
	$server->sql(q{select queue_set('split', 'auto_subscribe', 'on'), queue_subscribe('split', 'old'); select queue_push('split', '1', 'e')});
	is($server->sql(q{select queue_unsubscribe('split', 'old')}) . groups(), 'tbilling/billing', 'auto_subscribe needs no force');
	$server->sql(q{select queue_reset('split', 'auto_subscribe')});
};

subtest 'work that arrives during a drop' => sub {
	my @holders = map { QlogWire->to($server, dbname => "n$_") } 0, 1;
	my $hold = q{begin; select queue_set('split', 'retry_limit', '1', consumer_group => 'old')};
	my $waits_on = q{select datname from pg_stat_activity where wait_event_type = 'Lock'};

	# The locks of the group let both trials pass, and then stop the drop on node 0.
	$server->sql(q{select queue_subscribe('split', 'old')});
	$holders[1]->value($hold);
	$router->send_query(q{select queue_unsubscribe('split', 'old')});
	$server->poll_sql($waits_on, 'n1');
	$holders[0]->value($hold);
	$holders[1]->value('rollback');
	$server->poll_sql($waits_on, 'n0');
	$server->sql(q{select queue_push('split', '"late"', 'e')});
	$holders[0]->value('rollback');

	my $result = $router->result;

	is("$result->{error} $result->{message}", '55000 consumer group "old" of queue "split" was dropped only on some nodes', 'the error says what is left');
	$server->sql('select ' . (slurp_file($server->logfile) =~ /HINT: +To keep the group, call (queue_subscribe\(.*?\))/)[0]);
	is(groups(), 'billing old/billing old', 'its hint brings the group back');
	is($server->sql(q{select payload from queue_pop('split', 9, 'old')}), '"late"', 'which has lost nothing');
};

$server->stop;
done_testing();
