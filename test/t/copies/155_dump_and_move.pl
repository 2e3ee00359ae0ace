# A dump without messages carries the definitions of queues, COPY carries their messages, and a job table moves in under load.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogMove;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
my $tmp = PostgreSQL::Test::Utils::tempdir();
my $definitions = q{select replace(d, '"My Schema"', 'public') from queue_definitions() with ordinality s (d, n) order by d ~ 'orders', n};

# Runs a client program that must succeed, and returns its error output.
sub client
{
	my ($program, $database, @args) = @_;

	IPC::Run::run([ $program, '-d', $node->connstr($database), @args ], '>', \my $out, '2>', \my $err) or die "$program @args failed";
	return $err;
}

fill_shop($node);
$node->safe_psql('shop', q{select queue_create('it''s "ä" \\'), queue_pause('it''s "ä" \\', 'pop'), queue_revoke('orders', 'alice', 'pop')});
$node->safe_psql('shop', q{create foreign table public.loader (payload text) server queue_copy options (queue 'it''s "ä" \\')});
my $expected = $node->safe_psql('shop', $definitions);
is(client('pg_dump', 'shop', WITHOUT_MESSAGES, '-Fc', '-f', "$tmp/custom"), '', 'pg_dump has no complaint');
$node->sql('create database restored');
is(client('pg_restore', 'restored', '-j', 2, "$tmp/custom"), '', 'nor has pg_restore');
is($node->safe_psql('restored', $definitions), $expected, 'options, owners, privileges, groups and pauses are restored');
is($node->safe_psql('restored', q{select count(*) from qlog_dumped_queues}), 2, 'each queue has one row');
is($node->safe_psql('restored', q{insert into loader values ('7'); select payload from queue_peek('it''s "ä" \\')}),
	7, 'a table of queue_copy is restored, and pushes');
$node->safe_psql('restored', q{select queue_set('orders', 'lease', '77 s')});
like(client('pg_restore', 'restored', '-v', '--data-only', "$tmp/custom"), qr/"orders" already exists and keeps/, 'existing queues are left alone');

# Messages through a file. The import is repeated after a crash.
my $digest = q{set client_min_messages = warning; select count(*), md5(string_agg(m::text, '' order by ordinal)) from queue_export('orders') m};
my $import = q{select count(*) filter (where new) from (select queue_import('orders', m, 'imported') as new from incoming m order by ordinal limit %s) i};
$node->safe_psql('shop', "\\copy (select * from queue_export('orders')) to '$tmp/orders' csv header");
$node->safe_psql('restored', "create table incoming of qlog_export_row; create table imported (message_id uuid primary key);
	\\copy incoming from '$tmp/orders' csv header");
is($node->safe_psql('restored', sprintf $import, 400), 400, 'a part is imported');
$node->kill9_everything;
$node->start;
is($node->safe_psql('restored', sprintf $import, 'all'), 591, 'the repeated import adds the rest');
is($node->safe_psql('restored', $digest), $node->safe_psql('shop', $digest), 'every field of every message has arrived');

# A delayed message enters its partition during an export.
$node->sql(q{select queue_push('due', '1', delay => '500 ms')});
my $export = $node->stop_at('export-after-row', q{create table seen as select * from queue_export('due')});
$node->poll_sql(q{select count(*) = 1 from queue_peek('due')});
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$export->finish;
is($node->sql('select count(*) from seen'), 1, 'a message that becomes due meanwhile is exported once');

$node->sql(q{select queue_import('due', m, null) from json_populate_recordset(null::qlog_export_row,
	'[{"payload": 3, "state": "delayed", "deliver_at": "1960-01-01"}, {"payload": 2}]') m});
$node->poll_sql(q{select count(*) = 3 from queue_peek('due')});
is($node->sql(q{select payload from queue_peek('due')}), "1\n2\n3", 'an overdue message does not overtake waiting ones');

unlink $node->data_dir . '/pgsql_tmp.qlog_go_on' or die $!;
$export = $node->stop_at('export-after-row', q{select queue_export('due')});
$node->sql(q{select queue_drop('due')});
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$export->finish;
ok($node->log_contains('dropped or replaced while its messages were read'), 'an export is never cut short silently');

# Another schema, INSERTs, and a role that is no superuser.
$node->safe_psql('shop', 'create schema "My Schema"; alter extension qlog set schema "My Schema"; grant usage on schema "My Schema" to public');
command_like([ 'pg_dump', '--role=alice', WITHOUT_MESSAGES, $node->connstr('shop') ], qr/^it's .*^orders\t|^orders\t.*^it's /ms, 'a dump skips no queue, whoever makes it');
is(client('pg_dump', 'shop', '--role=pg_read_all_data', '--inserts', '-f', "$tmp/plain"), '', 'pg_read_all_data dumps everything');
$node->sql('create database plain; alter role "Bob B" rename to bob');
like(client('psql', 'plain', '-X1', '-v', 'ON_ERROR_STOP=1', '-f', "$tmp/plain"), qr/Role Bob B does not exist/, 'a missing role is reported');
is($node->safe_psql('plain', qq{set search_path = "My Schema"; $definitions}), $expected =~ s/.*Bob B.*\n//r, 'and all else is restored');

# doc/migrate/table.sql
my $app = install_as_readme($node);
$node->sql($app . q{create table jobs (id serial primary key, payload jsonb, attempts int default 0, created_at timestamptz default now(), run_at timestamptz)});
$node->sql($app . slurp_file("$ENV{TEST_INPUTS}/doc/migrate/table.sql"));
$node->sql($app . q{insert into jobs values (default, '[1]', 2, '2020-01-01', '2120-01-01'); select qlog.queue_create('one'), move_from_jobs('one')});
is($node->sql(q{select state, payload, attempts, pushed_at::date, deliver_at::date from queue_export('one')}),
	'delayed|[1]|2|2020-01-01|2120-01-01', 'a job keeps its attempts and times');
check_migration($node, send => 'insert into jobs (payload) select to_jsonb(:n)', move => $app . q{select nullif(move_from_jobs('target'), 0)});

$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->restart;
command_like([ 'pg_dump', WITHOUT_MESSAGES, $node->connstr('shop') ], qr/^orders\t.*\talice\t/m, 'a dump has the definitions even without the library');
$node->stop;
done_testing();
