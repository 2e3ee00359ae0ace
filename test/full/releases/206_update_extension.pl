# The SQL objects of each release work with today's library, on a standby too, except for those in retired_functions.pl.
# Their update leaves the objects of a new installation, and keeps the views and privileges of users, also through a dump.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', 'jit = off' ]);
my $portrait = slurp_file("$inputs/test/lib/portrait.sql");
my $installed = $node->sql($portrait);

$node->sql('create role app; create role stranger');
QlogRelease::install($node, $_) foreach QlogRelease::names();
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

# Calls each routine whose declaration has changed since the first release, and returns what a user would see.
sub work
{
	my ($database, $queue, $is_outdated) = @_;
	my $answers = $is_outdated ? qq{
		select count(queue_push('$queue', '9'));
		call queue_wait('$queue', interval '1 s');
		select payload from queue_pop('$queue', wait => interval '1 s', auto_ack => true);
		select queue_renew(lease_id, interval '1 h') > now() + interval '59 min', payload, headers from queue_pop('$queue');
		select payload from queue_pop('$queue', auto_ack => true);} : qq{
		select jsonb_array_length(queue_transaction('[{"op": "push", "queue": "$queue", "payload": 9}]'::jsonb));
		call queue_wait('$queue', interval '1 s');
		select queue_ack(lease_id) from queue_pop('$queue', wait => interval '1 s');
		select queue_renew(lease_id, interval '1 h') > now() + interval '59 min', queue_reject(lease_id) from queue_pop('$queue');
		select queue_redrive('$queue');
		select queue_reject(lease_id) from queue_pop('$queue');
		select queue_purge_dead('$queue');};

	return $node->safe_psql($database, qq{
		select count(*) from (values (queue_push('$queue', '1')), (queue_push('$queue', '2'::json, headers => '{"h": 1}')),
			(queue_push('$queue', '3'::jsonb, dedup_id => 'd')), (queue_push('$queue', 'four'::bytea)),
			(queue_push('$queue', '0', deliver_at => now() + interval '1 day'))) pushed;
		select count(*) from queue_push_batch('$queue', array['5', '6'], headers => array['{}', null]);
		select count(*) from queue_push_batch_bytea('$queue', array['seven'::bytea]);
		select count(*) from queue_push_batch_json('$queue', '[8]', null, '{}');
		$answers
		select queue_nack(lease_id, retry_after => interval '1 h') from queue_pop('$queue');
		select string_agg(concat(payload, encode(payload_bytes, 'escape'), headers), ' ') from queue_pop('$queue', 9, auto_ack => true);
		select from queue_grant('$queue', 'app', 'push, pop');
		select from queue_revoke('$queue', 'app', 'pop');
		select has_queue_privilege('app', '$queue', 'push'), has_queue_privilege('app', '$queue', 'pop');}) =~ s/\n+/; /gr;
}
my $worked = '5; 2; 1; 1; 1; 1; t|1; 1; 1; 1; 1; 5{} 6 seven 8{} 9 2{"h": 1}; t|f';
my $worked_outdated = '5; 2; 1; 1; 1; 1; t|2|{"h": 1}; 3; 1; 5{} 6 seven 8{} 9; t|f';

# Reads every view of the extension.
my $read_views = q{
	select format('select from (select count(v::text) from %s v) n', objid::regclass) from pg_depend join pg_class c on c.oid = objid
	where classid = c.tableoid and deptype = 'e' and relkind = 'v' \gexec};

# Users' objects that call routines which the update replaces.
my $objects = q{
	create view backlog as select queue, pushed from qlog_stat_queues;
	create view owners as select queue, has_queue_privilege(owner::text::%1$s, queue, 'push') from qlog_queues();
	create view next_message as select payload from queue_pop('mine', auto_ack => true);
	create function send(body jsonb) returns uuid return queue_push('mine', body);
	create function send_all(bodies text[]) returns bigint return (select count(*) from queue_push_batch('mine', bodies));
	create function allow() returns void begin atomic select queue_grant('mine', 'app'::text::%1$s, 'pop'); end;
	create function finish() returns bigint return queue_ack(1);
	create function the_rest() returns void begin atomic
		select queue_push('rest', '1'), queue_push('rest', '1'::json), queue_push('rest', '1'::bytea),
			queue_push_batch_bytea('rest', '{1}'), queue_push_batch_json('rest', '[1]'), queue_transaction('[]');
		select queue_nack(1), queue_renew(1), queue_redrive('rest'), queue_purge_dead('rest');
		select from qlog_stat_queues() q, qlog_stat_partitions() p, qlog_stat_consumer_groups() g, qlog_stat_log() l;
		select queue_revoke('rest', 'app'::text::%1$s, 'pop');
	end;};
my $use_objects = q{select from allow(), the_rest(); select from finish(); select send('1') is not null, send_all('{2}'); table next_message; table next_message;
	select has_queue_privilege from owners where queue = 'mine'; select pushed > 0 from backlog where queue = 'mine'};

my $grants = q{
	revoke execute on function queue_ack, queue_grant, queue_drop from public;
	grant execute on function queue_ack to app with grant option;
	grant execute on function qlog_stat_log, qlog_stat_reset to app;
	revoke execute on function qlog_files from pg_monitor;
	revoke select on qlog_queues from public;
	grant select on qlog_stat_log to app;
	select format('revoke execute on function %s from public', oid::regprocedure) from pg_proc
	where proname = 'queue_push' and proargtypes[1] = 'bytea'::regtype \gexec};
my $privileges = q{
	select string_agg(distinct concat(proname, proacl), ' ') from pg_proc
	where proname in ('queue_ack', 'queue_grant', 'queue_drop', 'qlog_stat_log', 'qlog_stat_reset', 'qlog_files')
		and obj_description(oid, 'pg_proc') !~ '^Overload:';
	select string_agg(proargtypes[1]::regtype::text, ' ') from pg_proc
	where proname = 'queue_push' and not has_function_privilege('stranger', oid, 'execute');
	select relacl from pg_class where relname in ('qlog_queues', 'qlog_stat_log') order by relname};

foreach my $release (QlogRelease::names())
{
	my $sql = sub { $node->safe_psql($release, $_[0]) };
	my $is_outdated = $release =~ /^[12]\./;

	is(work($release, 'before', $is_outdated), $is_outdated ? $worked_outdated : $worked, "$release: its calls work before the update");
	$sql->($read_views);
	$node->wait_for_catchup($standby);
	$standby->safe_psql($release, $read_views);
	ok($standby->poll_query_until($release, q{select has_queue_privilege('app', queue, 'push') and pushed = 10 from qlog_stat_queues}),
		"$release: and on a standby");

	# Functions that a stranger has put into the schema must not run with the rights of the updater.
	$sql->(q{create function unnest(pg_proc[]) returns setof pg_proc language plpgsql as $$ begin raise 'trapped'; end $$});
	is($sql->("begin; alter extension qlog update; $portrait rollback"), $installed, "$release: updated = installed");

	$sql->(q{drop function public.unnest; select queue_create('mine');} . sprintf($objects, $release eq '1.0-f6931f8' ? 'regrole' : 'text') . $grants);
	my $granted = $sql->($privileges);
	$sql->('alter extension qlog update');
	is(work($release, 'after'), $worked, "$release: the same calls work after the update");
	is($sql->($use_objects), "t|1\n1\n2\nt\nt", "$release: so do the views and functions of users");
	is($sql->($privileges), $granted, "$release: grants and revokes have survived");
	is($sql->('set role app; select count(*) from qlog_stat_log'), 1, "$release: a granted function for administrators works");
	is($sql->(q{select count(*) from pg_shdepend join pg_proc p on p.oid = objid where refobjid = 'app'::regrole and proname = 'queue_ack'}),
		1, "$release: the grant holds on to its role");

	my $dump = $node->basedir . "/$release.sql";
	command_ok([ 'pg_dump', '-f', $dump, '-d', $node->connstr($release) ], "$release: dumped");
	$node->sql(qq{create database "restored_$release"});
	$node->safe_psql("restored_$release", "\\i $dump");
	is($node->safe_psql("restored_$release", $privileges), $granted, "$release: a dump has the privileges");
	is($node->safe_psql("restored_$release", $use_objects), "t|1\n1\n2\nt\nt", "$release: and the objects of users");

	$sql->('drop view backlog, owners, next_message; drop function send, send_all, allow, finish, the_rest; drop extension qlog');
	is($sql->(q{select count(*) from pg_proc where pronamespace = 'public'::regnamespace}), 0, "$release: DROP EXTENSION leaves nothing");
}
$standby->stop;
$node->stop;

done_testing();
