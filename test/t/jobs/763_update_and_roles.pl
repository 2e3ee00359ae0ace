# The update of qlog_jobs names the roles and objects that it affects. And qlog_jobs works if its owner is no longer a superuser.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogRelease qw(old_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = warning' ]);
my $update = 'alter extension qlog_jobs update';
my $grant = 'grant select on all tables in schema _qlog_jobs to backup';

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create role backup login; create role reports; create role app superuser');

sub warnings_of { return join "\n", ($node->psql('postgres', "begin; $_[0]; $update; rollback"))[2] =~ /(?:WARNING|ERROR):  (.*)/g }

my $old = q{create extension qlog_jobs version '1.3'};
is(warnings_of($old), '', 'an update that affects nobody is silent');
is(warnings_of("$old; $grant; grant select (result) on _qlog_jobs.members to reports"),
	join("\n", map { "role $_ loses its privileges on the tables in schema _qlog_jobs" } qw(backup reports)), 'it names each role that loses a grant');
is(warnings_of("$old; create table history (flow job_flows, flows job_flows[]); create view counted as select count(*) from job_flows;
		create function open_flows() returns setof job_flows begin atomic select * from job_flows; end"),
	join("\n", map { "$_ uses the type job_flows, which gains three columns" }
		'column flow of table public.history', 'column flows of table public.history', 'function public.open_flows()'),
	'and each user of the type job_flows');

# An import creates the extensions as the application's role, and then demotes it.
$node->sql(qq{set role app; @{[ old_jobs($node, '1.4') ]}; $grant; reset role; alter role app nosuperuser; $update});
command_ok([qw(pg_dump -U backup -n _qlog_jobs -e qlog_jobs postgres)], 'a backup role of 1.4 can still dump');
is($node->sql(q{select distinct owner::regrole from (select relowner, relnamespace from pg_class union select proowner, pronamespace from pg_proc) o (owner, schema)
	where schema = '_qlog_jobs'::regnamespace}), 'app', 'new objects get the owner of the old ones');

my $finished = q{call job_upkeep(); select count(*) from job_flows where state = 'finished'};
$node->sql(q{select queue_create(q), queue_grant(q, 'app', 'all') from unnest('{parts, after}'::text[]) q;
	select flow_push(flow_open('after'), 'parts', '1'); select job_ack(lease_id, message_id, '1') from queue_pop('parts')});
is($node->sql($finished), 1, 'upkeep works for an owner who is no superuser');

$node->sql(q{select queue_create('hidden'); select flow_push(flow_open('after', on_failure => 'continue'), 'hidden', '1')});
like(($node->psql('postgres', 'call job_upkeep()'))[2], qr/permission denied for queue "hidden".*HINT:  Run queue_grant\('hidden', 'app', 'all'\)/s,
	'it refuses to judge a queue that the owner cannot read');
is($node->sql("select from queue_grant('hidden', 'app', 'all'); $finished") =~ s/\s//gr, 1, 'and has not taken its member for lost');

my $check = q{select status, hint from qlog_check_setup() where name = 'owners'};
is($node->sql($check), 'ok|', 'the update has given the event trigger to a superuser');
$node->sql('alter role app superuser; alter foreign data wrapper queue_copy owner to app; alter event trigger qlog_jobs_restored_grants owner to app;
	alter role app nosuperuser');
my ($commands) = $node->sql($check) =~ /^warning\|As a superuser, run: (ALTER EVENT TRIGGER .* ALTER FOREIGN DATA WRAPPER queue_copy .*)/;
ok($commands, 'qlog_check_setup finds what would fail pg_upgrade');
is($node->sql("$commands $check"), 'ok|', 'and its commands mend that');

# A restore without messages holds the open flow.
my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';
$node->sql('create database restored');
system_or_bail('pg_dump', WITHOUT_MESSAGES, '-Fc', '-f', $dump, 'postgres');
system_or_bail('pg_restore', '--no-owner', '--no-privileges', '-d', 'restored', $dump);
like(($node->psql('restored', q{select queue_pop('parts')}))[2], qr/WARNING:  queue "parts" was moved here.*flows .* held until qlog_finish_move/s,
	'the warning at first use names the held flows');
$node->stop;

done_testing();
