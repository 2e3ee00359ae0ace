# A dump keeps the ids of messages. No dump or export parks a job, or lets it repeat its steps without a warning.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', "search_path = 'public, qlog'", 'client_min_messages = warning' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $extensions = 'create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog;';
my $messages = q{select string_agg(concat_ws(' ', payload, state), ', ' order by payload::text, state) from qlog_messages where queue = 'orders'};
my $ids = "select string_agg(message_id::text, ' ' order by message_id) from qlog_messages where state <> 'dead'";

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
sub in_db { return $node->safe_psql(@_) }
sub warnings_of { return ($node->psql(@_))[2] }

# Delivers the next job of a partition. It does one step, and ends once it is paid. Returns whether the step has run.
sub work
{
	my ($db, $partition) = @_;
	my $job = in_db($db, "select format('%s, %L', lease_id, message_id) from queue_pop('orders', partition => '$partition')") or return 'no job';
	my $is_new = in_db($db, "select count(*) = 0 from job_resume($job) where kind = 'step'") eq 't';

	in_db($db, "select job_step($job, 'charge')") if $is_new;
	in_db($db, in_db($db, "select state from job_wait_for($job, 'paid')") eq 'done' ? "select job_ack($job)" : "select job_suspend($job, 'paid')");
	return $is_new ? 'charged' : 'resumed';
}

sub restore
{
	my ($db, @options) = @_;

	system_or_bail('pg_dump', '-Fc', @options, '-f', "$dir/$db", 'shop');
	$node->sql("create database $db");
	return system_or_bail('pg_restore', '--exit-on-error', '-d', $db, "$dir/$db");
}

# Restores what an earlier release has dumped through these foreign tables.
sub restore_old
{
	my ($db, @tables) = @_;

	$node->sql("create database $db");
	return in_db($db, old_dump($node, 'shop', @tables));
}

sub key_goes_on_ok
{
	my ($db) = @_;

	is(in_db($db, $messages), '"alone" delayed, "first" delayed, "first" ready, "second" ready, "twin" ready', "$db: the sleeper of a key is ready, and delays no other job");
	is(join(', ', map { work($db, 'key') } 1, 2), 'resumed, no job', 'it goes back to sleep in its place');
	in_db($db, "select job_send('orders', id, 'paid') from first");
	return is(join(', ', map { work($db, 'key') } 1, 2), 'resumed, charged', 'and its event lets the key go on');
}

# The first job of the key has a delayed twin, and a dead job has one that is ready.
$node->sql('create database shop; create role ann');
in_db('shop', $extensions . q{select queue_create('orders', '{"lease": "1 h"}');
	create foreign table orders_copy (message_id uuid, payload json, payload_bytes bytea, partition text, dedup_id text, headers json, deliver_at timestamptz, ttl interval)
	server queue_copy options (queue 'orders');
	create table first as select queue_push('orders', '"first"', 'key') id;
	select queue_push('orders', '"second"', 'key', dedup_id => 'two'), queue_push('orders', '"first"', 'key', delay => '1 day'), queue_push('orders', '"alone"')});
work('shop', $_) foreach 'key', '';
in_db('shop', q{select queue_push('orders', '"twin"', 'twins'), queue_push('orders', '"twin"', 'twins');
	select job_step(lease_id, message_id, 'charge') from queue_pop('orders', partition => 'twins');
	select queue_reject(lease_id) from qlog_leases;
	select queue_create('numbered', '{"numbered": true}');
	create foreign table numbered_copy (message_id uuid, payload json) server queue_copy options (queue 'numbered');
	select queue_push('numbered', '1'), queue_push('numbered', '2');
	select queue_pop('numbered', auto_ack => true)});

restore('whole');
is(warnings_of('whole', 'select qlog_finish_move()'), '', 'a dump has the steps of each job');
is(in_db('whole', $messages), in_db('shop', $messages), 'and each job in its state');

restore_old('with_ids', qw(numbered_copy orders_copy));
is(in_db('with_ids', $ids), in_db('shop', $ids), 'a dump keeps the ids');
is(in_db('with_ids', "select queue_push('orders', '0', 'key', dedup_id => 'two') in (select message_id from qlog_messages where dedup_id = 'two')"), 't', 'and the dedup ids');
like(warnings_of('with_ids', 'select qlog_finish_move()'), qr/the steps of 1 job of/, 'the steps of the dead job find no message');
key_goes_on_ok('with_ids');
is(work('with_ids', 'twins'), 'charged', 'its twin does not get them');

my $next_number = "select right(queue_push('numbered', '3')::text, 2)";
is(in_db('with_ids', $next_number), '03', 'a numbered queue goes on after its restored numbers');
$node->sql('create database at_once');
command_checks_all([ 'pg_restore', '--single-transaction', '-d', 'at_once', "$dir/whole" ], 0, [], [qr/\A(?!.*no numbers)/s], 'a restore does not miss the numbers');
$node->restart;
is(in_db('at_once', $next_number), '03', 'and the counter lasts');

in_db('shop', 'alter foreign table orders_copy drop column message_id');
restore_old('new_ids', 'orders_copy');
warnings_of('new_ids', 'select qlog_finish_move()');
key_goes_on_ok('new_ids');
like(warnings_of('shop', 'select * from orders_copy'), qr/WARNING:  queue "orders" has long jobs/, 'any other reader of the table is warned');
is(in_db('shop', "select count(*) from orders_copy where deliver_at > now() + '2 days'"), 0, 'and gets no parked job');

like(warnings_of('shop', "\\copy (select * from queue_export('orders')) to '$dir/export'"), qr/WARNING:  queue "orders" has long jobs/, 'an export warns');
like(warnings_of('shop', "select * from queue_export('orders', dead_letters => true)"), qr/has long jobs/, 'also of dead ones');
is(warnings_of('shop', "select * from queue_export('orders', 'twins')"), '', 'but only if it has any');

my $import = "create table incoming of qlog_export_row;\n\\copy incoming from '$dir/export'\nselect queue_import('orders', m, null) from incoming m order by ordinal";
restore('with_steps', WITHOUT_MESSAGES);
unlike(warnings_of('with_steps', "$import; select qlog_finish_move()"), qr/without its steps/, 'an import that finds the steps does not warn');
key_goes_on_ok('with_steps');

$node->sql('create database without_steps');
in_db('without_steps', "$extensions select queue_create('orders')");
is(scalar(() = warnings_of('without_steps', $import) =~ /WARNING:  long job \S+ is imported into queue "orders" without its steps/g), 2, 'one that does not warns of each job');
is(in_db('without_steps', $messages), '"alone" ready, "first" delayed, "first" ready, "second" ready, "twin" ready', 'and parks none');

# Both groups wait for an event. In the copy they share one delayed message.
in_db('shop', q{select queue_create('shared'), queue_subscribe('shared', 'g');
	create foreign table shared_copy (message_id uuid, payload json, deliver_at timestamptz) server queue_copy options (queue 'shared')});
my $shared = in_db('shop', "select queue_push('shared', '1')");
foreach my $group ('', 'g')
{
	my $job = in_db('shop', "select lease_id from queue_pop('shared', 1, '$group')") . ", '$shared'";

	in_db('shop', "select job_wait_for($job, 'paid', '3 days'); select job_suspend($job, 'paid')");
}
restore_old('two_groups', 'shared_copy');
warnings_of('two_groups', 'select qlog_finish_move()');
is(in_db('two_groups', "select job_send('shared', '$shared', 'paid', consumer_group => 'g')"), 'sent', 'a restored job of two groups takes an event');
$node->poll_query_until('two_groups', "select count(*) = 2 from qlog_messages where queue = 'shared' and position is not null") or die 'the job does not wake';
is(join(', ', map { in_db('two_groups', "select w.state from queue_pop('shared', 1, '$_') p, job_wait_for(lease_id, message_id, 'paid') w") } 'g', ''),
	'done, waiting', 'which ends the wait of only its group');

my $insert = "insert into orders_copy (message_id, payload) values";
in_db('with_ids', "grant insert on orders_copy to ann; select queue_grant('orders', 'ann', 'push')");
is(warnings_of('with_ids', "set role ann; $insert (null, '1')"), '', 'a row without an id is an ordinary push');
like(warnings_of('with_ids', "set role ann; $insert ('01890000-0000-7000-8000-000000000000', '1')"), qr/permission denied for queue/, 'choosing an id needs the privilege manage');
like(warnings_of('with_ids', "$insert ('01890000-0000-4000-8000-000000000000', '1')"), qr/UUID of version 7/, 'and an id of the right kind');
$node->stop;

done_testing();
