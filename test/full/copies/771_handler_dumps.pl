# Dumps and clones bring handlers and schedules along, hold them until qlog_finish_move(), and forge no owner.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogStored;
use QlogWork;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $tmp = PostgreSQL::Test::Utils::tempdir();
my $all_copies = "bob's/ copy, bob's/his copy, mail/ copy, mail/daily copy";

$node->sql('create role alice login; create role "Bob B" login; create role backup in role pg_read_all_data; create role boss superuser login');
$node->sql('create database app owner alice');
$node->safe_psql('app', 'create extension qlog');
define_work($node, 'app');
my $work = work_of($node, 'app');

# Returns a dump of the database, and its warnings.
sub dumped { return run_command([ 'pg_dump', @_, $node->connstr('app') ]) }

# Runs a script in a new database, and returns its warnings and errors.
sub restore
{
	my ($database, $script, $owner) = @_;

	$node->sql("create database $database" . ($owner ? " owner $owner" : ''));
	return complaints($node, $database, $script);
}

$node->safe_psql('app', 'revoke execute on function qlog_restore_work, qlog_guard_work, has_queue_privilege(text, text) from public');
my ($plain) = dumped('--role=backup');
$node->safe_psql('app', 'grant execute on function qlog_restore_work, qlog_guard_work, has_queue_privilege(text, text) to public');
is(restore('plain', $plain), '', 'a plain dump is restored');
is(restore('inserts', (dumped('--inserts'))[0]), '', 'and one with --inserts');
is(restore('cleaned', $plain . (dumped('--clean'))[0]), '', 'and one with --clean');
is(restore('untriggered', join '', map { (dumped(@$_))[0] } ['--schema-only'], [ '--data-only', '--disable-triggers' ]), '', 'and one with disabled triggers');
foreach my $way ([ 'custom', '-Fc', '--single-transaction' ], [ 'parallel', '-Fd', '--jobs=3' ])
{
	my ($name, $format, $option) = @$way;

	dumped($format, '-f', "$tmp/$name", $name eq 'parallel' ? $option : ());
	$node->sql("create database $name");
	command_ok([ 'pg_restore', $option, '-d', $node->connstr($name), "$tmp/$name" ], "and a $name one");
}
$node->sql('create database clone template app');
foreach my $database (qw(plain inserts cleaned untriggered custom parallel clone))
{
	is(work_of($node, $database), $work, "$database has the same rows");
	is(held_of($node, $database), $all_copies, 'which are held');
}
like(moved_check($node, 'plain'), qr/^warning\|5 copied handlers or schedules are held\./, 'qlog_check_setup counts the copies');
like(moved_check($node, 'clone'), qr/^warning\|5 copied .*qlog_finish_move/, 'also in a clone');
like($node->safe_psql('clone', q{select detail from qlog_health where finding = 'schedule_held' and queue = 'mail'}),
	qr/^1 schedule is held\. Schedule "daily": it is a copy/, 'and qlog_health names them');
like(complaints($node, 'plain', (dumped('--data-only'))[0]), qr/schedule "daily" of queue "mail" already exists/, 'a second restore keeps what is there');

# The original has worked meanwhile, so the server has had its chance to run the copies.
foreach my $database (qw(parallel clone))
{
	$node->safe_psql($database, q{set client_min_messages = error; select queue_push('mail', '1')});
	handles($node, 'app', 'mail', length $database);
	is($node->safe_psql($database, 'table seen'), '', "the copy in $database does not run");
	$node->safe_psql($database, 'select qlog_finish_move()');
	is(handles($node, $database, "bob's", 2) . held_of($node, $database), 'Bob B', 'until qlog_finish_move');
	ok($node->poll_query_until($database, q{select role = 'alice' from seen where payload = '1'}), 'and then takes the waiting message');
	like(moved_check($node, $database), qr/^ok/, 'and the check is content');
}

$node->sql('alter database custom owner to alice');
like(complaints($node, 'custom', 'set role alice; select qlog_finish_move()'), qr/2 copied handlers or schedules stay held/, 'the owner of a database releases');
is(held_of($node, 'custom'), "bob's/ copy, bob's/his copy", 'only what is its own');

# ---- Who may dump what

command_fails_like([ qw(pg_dump -U alice -d), $node->connstr('app') ], qr/permission denied to dump the schedules of queue "bob's"/,
	'the owner of the database cannot dump the schedule of a queue that it may not read');
is($node->safe_psql('app', q{set role "Bob B"; select count(*) filter (where row like '%secret%'), count(*) filter (where row like '%his%') from
	(select set_config('qlog.dumped_work', t || ':' || b || ':' || o, true) from generate_series(0, 2) t, generate_series(0, 1) b, generate_series(0, 20) o) r (row)}),
	'0|1', 'asking for every place shows no more');

# ---- Owners

my $row = q{insert into qlog_dumped_work values (array['qlog_stored_handlers', 'queue', '%s', 'consumer_group', '', 'function', 'code.note(jsonb)',
	'owner', '%2$s', 'owner_name', '%2$s', 'workers', '1', 'batch', '1', 'timeout', '1 min', 'stamp', '%3$s'])};
my $stamp = $node->safe_psql('app', 'select stamp from qlog_stored_handlers limit 1');
$node->safe_psql('app', q{set role alice; select queue_create('mine')});
like(complaints($node, 'app', 'set role alice; ' . sprintf($row, 'mine', 'boss', $stamp)), qr/restored without its owner/, 'a role cannot plant a row of another');
like(complaints($node, 'app', 'set role "Bob B"; ' . sprintf($row, $_, 'Bob B', $stamp)), qr/ERROR:  permission denied/, "or for the queue $_") foreach qw(mine future);
like(complaints($node, 'app', 'select qlog_finish_move()'), qr/1 copied handler or schedule stays held/, 'a superuser does not release it');
is(held_of($node, 'app'), 'mine/ owner', 'and it says why');
like(complaints($node, 'app', "\\set VERBOSITY sqlstate\ninsert into qlog_dumped_work values ('$_')"), qr/ERROR:  22023/, "the malformed row $_ is refused")
  foreach '{}', '{pg_authid}', '{qlog_stored_handlers}', '{qlog_stored_handlers,queue}', '{qlog_stored_handlers,ctid,x}', '{qlog_stored_handlers,queue,q}';

like(restore('orphans', $plain =~ s/Bob B/Nobody/gr), qr/a handler is restored without its owner.*Role Nobody does not exist/s, 'a dump is restored without its roles');
complaints($node, 'orphans', 'select qlog_finish_move()');
is(held_of($node, 'orphans'), "bob's/ owner, bob's/his owner", 'and their work does not go to the restoring role');

# ---- A schedule that was copied long ago

my $old = $plain =~ s/1000 days/1 hour/gr =~ s/(next_at|due_at),"[^"]*"/$1,2020-01-01/gr;
restore('aged', $old);
$node->safe_psql('aged', q{set client_min_messages = error; select handler_drop('bob''s'), qlog_finish_move()});
ok($node->poll_query_until('aged', q{select missed > 1000 and next_at > now() from qlog_schedules where name = 'his'}), 'it counts the ticks that it has missed');
cmp_ok($node->safe_psql('aged', q{select count(*) from qlog_messages where queue = 'bob''s'}), '<=', 1, 'and pushes at most the latest');

# ---- Without the library

$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->safe_psql('app', q{select qlog_checkpoint(); checkpoint});
$node->restart;
like((dumped('--exclude-table-data=qlog_dumped_queues', '--exclude-table-data=qlog_dumped_messages'))[0], qr/secret/, 'a server that does not preload qlog still dumps them');

$node->stop;
done_testing();
