# The SQL of doc/howto/results.md runs, and outcomes and flows survive a dump, a clone and a move of qlog to another schema.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogPage;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;

sub as_app { my ($database, $sql) = @_; return $node->safe_psql($database, "set role app; set search_path = qlog; set client_min_messages = error;\n$sql"); }

page_database($node, 'shop');
page_sql_ok($node, 'shop', 'doc/howto/results.md', 'app');
$node->sql('create role web');
block_sql_ok($node, 'shop', example_block('status_without_pop.sql'), 'app');
as_app('shop', q{
	select flow_push_batch(flow_open('albums'), 'thumbnails', '{8,9}');
	select job_ack(lease_id, message_id, payload::text) from queue_pop('thumbnails', 2);
	call job_upkeep();
	select queue_pop('albums', auto_ack => true)});
my $photo = as_app('shop', q{select message_id from job_outcomes where result->>'file' = '7.png'});
my $as_web = sub { return ($node->psql('shop', "set role web; $_[0]"))[ $_[1] ] };
is($as_web->("select state, result from public.thumbnail_status('$photo')", 1), 'done|{"file": "7.png"}', 'the web tier reads a status through its function');
like($as_web->("select qlog.$_", 2), qr/permission denied/, "but may not call $_") foreach "job_status('thumbnails', '$photo')", "queue_pop('thumbnails')";

as_app('shop', q{select queue_purge_dead('thumbnails')});
my $flow = as_app('shop', q{select distinct f from flow_open('albums', on_failure => 'continue') f, flow_push_batch(f, 'thumbnails', '{1,2,3}')});
as_app('shop', q{
	select job_ack(lease_id, message_id, '1') from queue_pop('thumbnails');
	select queue_rename('thumbnails', 'previews');
	call job_upkeep();
	create table public.exported as select m from queue_export('previews') m limit 1});
my $outcomes = 'select * from job_outcomes order by message_id';
my $members = "call job_upkeep(); select state, array(select state from flow_members(flow_id)) from job_flows where flow_id = '$flow'";
my $before = as_app('shop', $outcomes);
is(scalar(() = $before =~ /^previews/mg), 4, 'there are outcomes to lose');

$node->sql('create role dumper in role pg_read_all_data; create database restored owner app');
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
command_ok([ 'pg_dump', '--role=dumper', WITHOUT_MESSAGES, '-Fc', '-f', "$dir/dump", 'shop' ], 'pg_read_all_data can dump');
command_ok([ 'pg_restore', '--exit-on-error', '-j2', '-d', 'restored', "$dir/dump" ], 'the dump is restored');
is(as_app('restored', $outcomes), $before, 'with its outcomes');
is(as_app('restored', $members), 'open|{done,stranded,stranded}', 'a flow waits for the messages that were left behind');
as_app('restored', "select queue_import('previews', m, null) from public.exported");
$node->safe_psql('restored', 'select qlog.qlog_finish_move()');
is(as_app('restored', $members), 'open|{done,ready,lost}', 'an imported message is a member again');
as_app('restored', "select job_ack(lease_id, message_id) from queue_pop('previews')");
is(as_app('restored', $members), 'finished|{done,done,lost}', 'and the flow finishes');
like(as_app('restored', "select flow_open('new')"), qr/-/, 'a further queue gets an unused id');

$node->sql('create database clone template shop');
is(as_app('clone', "call job_upkeep(); $outcomes"), $before, 'a clone has the outcomes');

$node->sql(q{
	create extension qlog version '1.2'; create extension qlog_jobs; alter extension qlog update;
	create schema "Else where"; alter extension qlog set schema "Else where";
	select flow_push(flow_open('sums'), 'parts', '1');
	select job_ack(lease_id, message_id, '2') from "Else where".queue_pop('parts');
	call job_upkeep()});
is($node->sql('select state, result from job_flows, job_outcomes'), 'finished|2', 'qlog may be updated, and move to another schema');
$node->stop;

done_testing();
