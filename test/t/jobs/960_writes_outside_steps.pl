# A handler in the server that suspends its job commits no write outside a step, in whichever way it has written.

use strict;
use warnings;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $file = $node->basedir . '/rows';
$node->sql(qq{
	create extension qlog_jobs;
	create table kept as select 1 as n;
	create table parts (n int) partition by list (n);
	create table part partition of parts default;
	create materialized view summary as select clock_timestamp() as at;
	create unique index on summary (at);
	create function note() returns int language sql as 'insert into public.kept values (2) returning n';
	create materialized view noisy as select note() with no data;
	copy kept to '$file';
	select lo_from_bytea(4711, 'a'), queue_push('other', '1'), queue_push('other', '2');
	select queue_reject(lease_id) from queue_pop('other');
	create function run(m qlog_message) returns void language plpgsql as \$\$
	begin
		execute m.payload #>> '{}';
		perform job_step(m.lease_id, m.message_id, 'write') where m.headers is not null;
		perform job_wait_for(m.lease_id, m.message_id, 'go');
		perform job_suspend(m.lease_id, m.message_id, 'go');
	end \$\$;
	select queue_create('jobs');
	select handler_set('jobs', 'run', workers => 0)});

# Runs a job that executes the statement and then suspends itself. Returns its state and its error.
sub run_job
{
	my ($statement, $in_step) = @_;
	my $headers = $in_step ? q{'{"step": true}'} : 'null';
	my $id = $node->sql("select queue_push('jobs', to_json(\$q\$$statement\$q\$::text), headers => $headers)");
	$node->sql("set client_min_messages = error; call handler_run('jobs')");
	return $node->sql("select state, error from job_status('jobs', '$id')");
}

my $contents = q{
	select array(select kept from kept), array(table parts), (table summary), to_regclass('made'), array(select data from pg_largeobject),
		array(select state = 'dead' from qlog_messages where queue = 'other' order by 1)};
my $before = $node->sql($contents);
my $others = "array(select message_id from qlog_messages where queue = 'other')";
for my $write (
	'insert into kept values (2)',
	"copy kept from '$file'",
	"copy parts from '$file'",
	"copy (delete from kept returning n) to '$file.out'",
	'truncate kept',
	'create table made as select 1',
	'explain analyze create table made as select 1',
	'alter table kept alter n type bigint using n + 1',
	'alter table kept add m int',
	'drop table kept',
	'refresh materialized view summary; truncate kept',
	'refresh materialized view noisy',
	"select lo_from_bytea(0, 'b')",
	"select lo_put(4711, 1, 'b')",
	"select lowrite(lo_open(4711, 131072), 'b')",
	'select lo_unlink(4711)',
	"select queue_purge('other')",
	"select queue_delete('other', $others)",
	"select queue_reschedule('other', $others, now() + '1 h')",
	"select queue_redrive('other')",
	"select queue_pop('other', auto_ack => true)",
	"select queue_ack(lease_id) from queue_pop('other')")
{
	like(run_job($write), qr/^dead\|.*must not write outside a step/, "refused: $write");
}
is($node->sql($contents), $before, 'none of these writes has committed');

for my $harmless (
	"copy kept to '$file.out'",
	"create temp table scratch (n serial primary key, t text); copy scratch (n) from '$file'; analyze scratch; truncate scratch",
	'create temp table scratch as table kept; alter table scratch alter n type text; create index on scratch (n); drop table scratch',
	'create table if not exists kept (n int); lock kept; set local work_mem = 1000',
	'refresh materialized view summary',
	'refresh materialized view concurrently summary',
	'select lo_get(4711) from kept for update',
	"do \$\$ begin copy kept from '$file'; truncate kept; raise 'undo'; exception when raise_exception then null; end \$\$")
{
	is(run_job($harmless), 'delayed|', "allowed: $harmless");
}
is(run_job("truncate kept; copy kept from '$file'; copy kept from '$file'", 1), 'delayed|', 'a step may write in these ways');
is($node->sql('select count(*) from kept'), 2, 'and its rows commit');

done_testing();
