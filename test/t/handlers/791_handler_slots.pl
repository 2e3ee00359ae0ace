# Handlers share few processes: the cap, taking turns, hanging functions, the slots of others, owners that cannot connect, and a server without slots.

use strict;
use warnings;

use QlogHandlerPools qw(prepare handle processes settle set_cap handler);
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['qlog.max_handler_workers = 0']);

prepare($node);
$node->sql(join '', map { "create role $_ login;" . handle($_, $_, 'workers => 4') } qw(ann bob cat));
$node->sql(q{select queue_push('ann', '1')});
is($node->sql(handler('ann', 'state, held')), 'held|qlog.max_handler_workers is 0', 'the cap 0 holds a handler');
is($node->sql(processes()), 0, 'and no process starts');
set_cap($node, 1);
ok($node->poll_sql('select role from done', 'ann'), 'one process is enough, and it has connected as the owner');

# Ann's function gives itself new work, so her process is never idle.
$node->sql(q{create function again(payload jsonb) returns void language sql as $$ select public.queue_push('ann', '1') $$;
	alter function again owner to ann; set role ann; select handler_set('ann', 'again'); select queue_push('ann', '1')});
$node->poll_sql(handler('ann', 'done > 10'));
$node->sql(q{select queue_push('bob', '2'), queue_push('cat', '2')});
ok($node->poll_sql(q{select string_agg(role, ' ' order by role) from done where payload = '2'}, 'bob cat'), 'roles take turns at one process');
my $before = $node->sql(handler('ann', 'done'));
ok($node->poll_sql(handler('ann', "done > $before")), 'and the busy one gets it back');
$node->sql(handle('ann2', 'ann') . q{select queue_push('ann2', '3')});
ok($node->poll_sql(q{select count(*) from done where payload = '3'}, 1), 'so do the handlers of one role');
set_cap($node, 0);
ok(settle($node), 'at the cap 0, a busy process leaves');
$node->sql(q{select queue_purge('ann'); set role ann; select handler_set('ann', 'note')});

# Of four processes, one is kept for the schedulers, and one for the other roles.
set_cap($node, 4);
$node->sql(q{create role gate; truncate done; select queue_push('ann', '{"gate": "gate"}')});
$node->poll_sql(handler('ann', 'running'), 1);
$node->sql(q{select queue_push('ann2', '4'), queue_push('bob', '4')});
ok($node->poll_sql('select count(*) from done', 2), 'a hanging function stops neither its role nor another');
$node->sql(q{select queue_push('ann', '{"gate": "gate"}') from generate_series(1, 3)});
$node->poll_sql(q{select leased from qlog_stat_queues where queue = 'ann'}, 2);
$node->sql(q{select queue_push('bob', '5')});
ok($node->poll_sql('select count(*) from done', 3), 'a role whose handlers hang leaves a process to the others');
is($node->sql(handler('ann', 'running')), 2, 'although it could use that process itself');
$node->sql(q{select queue_push('cat', '{"gate": "gate"}')});
$node->poll_sql(handler('cat', 'running'), 1);
$node->sql(q{select queue_push('bob', '5'); select queue_create('ticks'); select schedule_set('ticks', 'often', '1 second')});
ok($node->poll_sql(q{select pushed > 0 from qlog_stat_queues where queue = 'ticks'}), 'ticks go on while all handlers hang');
is($node->sql(processes('handler')), 3, 'the cap holds');
is($node->sql(handler('bob', 'state, held')), 'waiting|', 'another handler waits for a process');
my $waiting = q{select queue, hint from qlog_health(idle => '0 s') where finding = 'handler_waiting'};
like($node->sql($waiting), qr/^bob\|[^\n]*raise qlog.max_handler_workers and reload.$/, 'which is a finding that names the setting');
$node->sql(q{drop role gate; select queue_drop('ticks')});
ok($node->poll_sql('select count(*) from done', 9), 'until one is free');
is($node->sql($waiting), '', 'and then the finding is gone');

# One process, a handler whose first job waits at the gate for longer than the other's jobs take, and a backlog for both.
set_cap($node, 1);
settle($node);
$node->sql(q{create role gate; truncate done; select queue_push('ann', '{"gate": "gate"}')});
$node->poll_sql(handler('ann', 'running'), 1);
$node->sql(q{select queue_push(queue, to_json(queue)) from unnest('{ann, ann2}'::text[]) as queue, generate_series(1, 3)});
sleep 3;
$node->sql('drop role gate');
$node->poll_sql('select count(*) from done', 7);
is($node->sql(q{select string_agg(payload #>> '{}', ' ' order by n) from done where not payload ? 'gate'}),
	'ann2 ann2 ann2 ann ann ann', 'the handler that has used less time comes first');

# The default slots are 16: eight for qlog, one for the logical launcher, and seven for all others.
set_cap($node, 6);
my $check = q{select status, hint from qlog_check_setup() where name = 'worker_slots'};
like($node->sql($check), qr/^warning\|Raise max_worker_processes to 23,/, 'handlers that could take the slots of parallel queries are a warning');
set_cap($node, 5);
is($node->sql($check), 'ok|', 'unless they leave enough for a query');

# The subscription has no publisher, so its worker fails. The room for it and two workers that copy tables is kept anyway.
set_cap($node, 6);
$node->sql(q{create role gate; truncate done; select queue_push('ann', '{"gate": "gate"}') from generate_series(1, 4)});
$node->poll_sql(handler('ann', 'running'), 4);
my $nowhere = $node->connstr('missing') =~ s/'/''/gr;
$node->sql("create subscription s connection '$nowhere' publication p with (connect = false); alter subscription s enable");
$node->sql(q{select queue_push('ann', '{"gate": "later"}') from generate_series(1, 4); create role later; drop role gate});
$node->poll_sql('select count(*) from done', 4);
ok($node->poll_sql(processes('handler'), 2), 'busy handlers give way to a new subscription');
$node->sql('alter subscription s disable; alter subscription s set (slot_name = none); drop subscription s');
$node->sql(q{select queue_push('bob', '5')});
ok($node->poll_sql(handler('ann', 'running'), 4), 'and get their processes back after it');
$node->sql('drop role later');
$node->poll_sql('select count(*) from done', 9);

# Each cause holds Bob's handler only, and costs no attempt.
my %causes = (
	'alter role bob nologin' => [ 'alter role bob login', qr/log in/ ],
	'revoke connect on database postgres from public; grant connect on database postgres to cat' =>
	  [ 'grant connect on database postgres to public', qr/permission denied for database|CONNECT/ ]);
foreach my $cause (sort keys %causes)
{
	my ($cure, $reason) = @{ $causes{$cause} };

	# A process that is connected, or is still connecting, would not meet the cause at its start.
	$node->poll_sql(handler('bob', 'state'), 'idle');
	settle($node);
	my $mark = -s $node->logfile;
	$node->sql("$cause; truncate done; select queue_push('bob', '6'), queue_push('cat', '6')");
	$node->poll_sql(handler('bob', 'state'), 'held');
	like($node->sql(handler('bob', 'held')), $reason, "$cause: the handler says why it is held");
	ok($node->poll_sql('select role from done', 'cat'), 'another goes on');
	sleep 1;
	is(scalar(() = PostgreSQL::Test::Utils::slurp_file($node->logfile, $mark) =~ /FATAL/g), 1, 'the log has the failure once');
	$node->sql($cure);
	ok($node->poll_sql(q{select attempt from done where role = 'bob'}, 1), 'it resumes by itself with the first attempt');
	ok($node->poll_sql(handler('bob', 'state, held'), 'idle|'), 'and is no longer held');
}

$node->sql(q{select queue_revoke('cat', 'cat', 'all'); revoke all on database postgres from cat; drop role cat; select queue_push('cat', '7')});
like($node->sql(handler('cat', 'state, held')), qr/^held\|.*"cat" was dropped/, 'the handler of a dropped role is held');

# Who sees what.
$node->retry_at_once('bob');
$node->sql(q{create role watcher in role pg_monitor; create role pusher; select queue_grant('bob', 'pusher', 'push');
	insert into faults default values; select queue_push('bob', '"secret"')});
$node->poll_sql(handler('bob', 'failed'), 4);
$node->sql('delete from faults');
my $errors = q{select string_agg(queue || ':' || coalesce(last_error ~ 'secret', false), ' ' order by queue) from qlog_handlers};
is($node->sql("set role bob; $errors"), 'bob:true', 'a role sees the handlers of its queues, with their errors');
is($node->sql("set role pusher; $errors"), 'bob:false', 'a role that may only push sees no error');
is($node->sql("set role watcher; $errors"), 'ann:false ann2:false bob:false cat:false', 'pg_monitor sees all handlers, but no error');
is($node->sql("revoke select on qlog_dead_letters from public; set role bob; $errors"), 'bob:false', 'nor does a role that may not read dead letters');

# qlog has one process of its own here, and the server has one slot more.
$node->append_conf('postgresql.conf', "max_worker_processes = 3\nqlog.state_memory = 16MB");
$node->restart;
$node->sql(q{truncate done; select queue_push('ann', '8'), queue_push('bob', '8')});
ok($node->poll_sql('select count(*) from done', 2), 'handlers run on a server with three worker slots');

# More handlers than the registry has room for.
$node->sql(q{select count(queue_create('many' || g)) from generate_series(1, 17) g});
$node->sql(q{select count(queue_subscribe('many' || g, k::text)) from generate_series(1, 17) g, generate_series(1, 61) k});
$node->sql(q{select count(handler_set('many' || g, 'note', k::text)) from generate_series(1, 17) g, generate_series(1, 61) k});
ok($node->poll_sql(q{select count(*) from qlog_handlers where held ~ 'no room.*state_memory'}, 4 + 17 * 61 - 1024), 'a handler without room says so');
$node->sql(q{select queue_drop('many1'); truncate done; select queue_push('many' || g, '9') from generate_series(2, 17) g});
ok($node->poll_sql('select count(*) from done', 16 * 61), 'and runs once there is room');
$node->sql(q{select queue_drop('many' || g) from generate_series(2, 17) g});

$node->append_conf('postgresql.conf', 'max_worker_processes = 2');
$node->restart;
ok($node->poll_sql(handler('ann', q{held ~ 'max_worker_processes'})), 'without a slot, a handler says so');
$node->stop;

done_testing();
