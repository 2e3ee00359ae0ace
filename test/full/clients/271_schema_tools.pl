# Installed as the README shows, qlog is out of the way of schema tools, and moves with dumps, subscriptions and pg_upgrade.
# The queries are those of the tools that test/long/272_real_schema_tools.pl runs, without the parts that choose no objects.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogStored;
use Test::More;

sub install_in { return page_installation() =~ s/\bshop\b/$_[0]/gr }

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 'logical' }, conf => [ 'fsync = off', 'logical_decoding_work_mem = 64kB' ]);
$ENV{PGOPTIONS} = '-c search_path=public,qlog';
my $app = 'create table users (id int primary key); create view names as table users; insert into users values (1);';
my %listings = (
	'Active Record' => q{SELECT c.relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = ANY (current_schemas(false)) AND c.relkind IN ('r','v','m','p','f')},
	'drizzle-kit' => q{SELECT c.relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relkind IN ('r', 'v', 'm') AND n.nspname = 'public'},
	'TypeORM' => q{SELECT viewname FROM "pg_views" WHERE "schemaname" IN (current_schema())
		UNION ALL SELECT tablename FROM "pg_tables" WHERE "schemaname" IN (current_schema()) AND "tablename" NOT IN ('spatial_ref_sys')},
	'Alembic' => q{SELECT c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE pg_table_is_visible(c.oid) AND n.nspname <> 'pg_catalog'
		AND c.relkind in ('r', 'p')},
	'inspectdb' => q{SELECT c.relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.relkind IN ('f', 'p', 'r') AND n.nspname NOT IN ('pg_catalog', 'pg_toast') AND pg_table_is_visible(c.oid)},
	'Database Cleaner' => q{SELECT schemaname || '.' || tablename FROM pg_tables
		WHERE tablename !~ '_prt_' AND tablename <> 'schema_migrations' AND schemaname = ANY (current_schemas(false))});

# The manual gives two tools a filter for names, and two the search path "public". The others need nothing.
my %has_filter = map { $_ => 1 } 'Active Record', 'Alembic';
my %has_path = map { $_ => 1 } 'inspectdb', 'Database Cleaner';

sub listed
{
	my ($database, $tool) = @_;

	local $ENV{PGOPTIONS} = $has_path{$tool} ? '-c search_path=public' : '';
	return $node->safe_psql($database, "$listings{$tool} ORDER BY 1");
}

$node->sql('create role owner; ' . join '', map { "create database $_ owner owner;\n" } qw(bare app plain restored subscriber elsewhere));
$node->safe_psql($_, "set role owner; $app") foreach qw(bare app plain subscriber elsewhere);
$node->safe_psql('app', install_in('app'));
like(complaints($node, 'bare', 'create extension qlog schema pg_catalog'), qr/permission denied to create "pg_catalog\./,
	'pg_catalog is refused, as pg_upgrade transfers none of its tables');
$node->safe_psql('plain', 'create extension qlog');
$node->safe_psql($_, q{select queue_create('mail', '{"retry_limit": 9}'), queue_subscribe('mail', 'audit'), queue_push('mail', '1', partition => 7)})
  foreach qw(app plain);
my $definitions = definitions_of($node, 'app');
my $waiting = q{set search_path = ''; select partition, payload, depth from qlog.queue_peek('mail', 7), qlog.qlog_stat_queues};

foreach my $tool (sort keys %listings)
{
	my @found = grep { !($has_filter{$tool} && /^qlog_/) } split /\n/, listed('app', $tool);

	is(join("\n", @found), listed('bare', $tool), "$tool finds what it would without qlog");
	like(listed('plain', $tool), qr/qlog_/, 'but finds an installation in public');
}
is($node->safe_psql('app', $waiting), '7|1|1', 'qualified calls need no search path');

# Rails loads a schema in this way: by the names of the extensions, in their order.
$node->safe_psql('plain', 'create extension if not exists qlog_own_schema');
is(listed('plain', 'Active Record'), listed('bare', 'Active Record'), 'nothing is left there after a move');
is($node->safe_psql('plain', $waiting), '7|1|1', 'and the messages are there');
$node->safe_psql('plain', 'set role owner; drop schema public cascade; create schema public');
is($node->safe_psql('plain', $waiting), '7|1|1', 'also after the schema public was dropped');

# A dump has the definitions, and the objects and privileges that depend on ours.
$node->safe_psql('app', q{create view next as select payload from queue_peek('mail', 7); grant select on qlog_stat_log to owner});
command_ok([ 'pg_dump', '-f', $node->basedir . '/dump', $node->connstr('app') ], 'pg_dump');
$node->safe_psql('restored', '\i ' . $node->basedir . '/dump');
is(definitions_of($node, 'restored'), $definitions, 'a restored dump has the queues');
is($node->safe_psql('restored', q{set role owner; select has_table_privilege('qlog_stat_log', 'select'), to_regclass('next')}), 't|next', 'and the rest');

# Within one cluster, the slots must be made beforehand.
sub subscribe
{
	my ($database, $publisher, $publications) = @_;

	$node->safe_psql($publisher, "select pg_create_logical_replication_slot('$database', 'pgoutput')");
	$node->safe_psql($database, qq{truncate users; create subscription $database connection '${\ $node->connstr } dbname=$publisher'
		publication $publications with (create_slot = false, streaming = on)});
	$node->poll_query_until($database, q{select bool_and(srsubstate = 'r') from pg_subscription_rel}) or die 'no synchronization';
	return;
}
$node->safe_psql($_, 'create publication everything for all tables') foreach qw(app bare);
$node->safe_psql('app', 'create publication queues for table qlog.qlog_dumped_queues');
is($node->safe_psql('app', 'set role owner; select pubname, tablename from pg_publication_tables order by 1'),
	"everything|users\nqueues|qlog_dumped_queues", 'FOR ALL TABLES lists what it would without qlog');
is($node->safe_psql('app', q{begin; revoke execute on all functions in schema qlog from public; set role owner;
	select tablename from pg_publication_tables where pubname = 'everything' order by 1; rollback}),
	"qlog_dumped_messages\nqlog_dumped_queues\nqlog_dumped_work\nqlog_stored_handlers\nqlog_stored_schedules\nusers", 'a role that may call none of our functions can still list the published tables');
$node->safe_psql('subscriber', install_in('subscriber'));
subscribe('subscriber', 'app', 'everything, queues');
subscribe('elsewhere', 'app', 'everything');
$node->safe_psql('app', q{select queue_set('mail', 'ordered', true); select queue_create('gone'); update users set id = 2});
$node->wait_for_catchup('subscriber');
$node->safe_psql('app', q{select queue_drop('gone'); truncate users, qlog_dumped_queues;
	begin; insert into users select generate_series(1, 2000); select queue_create('streamed'); commit});
ok($node->poll_query_until($_, 'select count(*) = 2000 from users'), "$_ follows the tables") foreach qw(subscriber elsewhere);
$node->poll_query_until('subscriber', q{select count(*) = 1 from qlog_queues where queue = 'streamed'}) or die 'the queue does not follow its rows';
$node->safe_psql('subscriber', q{select queue_drop('gone')});
is(definitions_of($node, 'subscriber'), definitions_of($node, 'app'), 'a subscriber that asks for the definitions gets them');
$node->safe_psql($_, "drop subscription $_") foreach qw(subscriber elsewhere);
$node->safe_psql('app', q{select queue_drop('streamed')});
$definitions = definitions_of($node, 'app');

subscribe('elsewhere', 'bare', 'everything');
$node->safe_psql('bare', install_in('bare') . "select queue_push('mail', '1'); update users set id = 3");
ok($node->poll_query_until('elsewhere', 'select id = 3 from users'), 'a subscription outlives the installation on its publisher');
$node->safe_psql('elsewhere', 'alter subscription elsewhere refresh publication; drop subscription elsewhere');

# A standby says where a push belongs.
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
like(complaints($standby, 'app', q{select queue_push('mail', '1')}),
	qr/cannot execute queue_push\(\) during recovery\nHINT:  Send this call to the primary/, 'a push on a standby gets a hint');
like((run_command([ 'pg_dump', $standby->connstr('app') ]))[0], qr/^COPY qlog\.qlog_dumped_queues .*\nmail\t/m, 'its dump has the definitions');
$standby->stop;

$node->sql("drop database $_") foreach qw(bare plain restored subscriber elsewhere);
$node->stop;

# Returns a new cluster, and whether pg_upgrade has filled it.
sub upgraded
{
	my $new = QlogNode->new(shift);

	$new->init;
	return ($new, run_log([ 'pg_upgrade', '--no-sync', '-b', $node->config_data('--bindir'), '-d', $node->data_dir, '-D', $new->data_dir,
		'-s', $new->host, '-p', $node->port, '-P', $new->port ]));
}
my ($new, $worked) = upgraded('new');
ok($worked, 'pg_upgrade');
$new->start;
is($new->safe_psql('app', 'set role owner; select queue from qlog_dumped_queues'), 'mail', 'it transfers the definitions');
is($new->safe_psql('app', q{select tablename from pg_publication_tables where pubname = 'everything'}), 'users', 'and does not publish them');
is(definitions_of($new, 'app'), $definitions, 'the upgraded cluster has the queues');
is($new->safe_psql('app', 'table next'), 1, 'and their messages');
$new->stop;

# PostgreSQL lets an extension move to pg_catalog. An upgrade must then fail rather than lose the definitions.
$node->start;
$node->safe_psql('app', 'alter extension qlog set schema pg_catalog');
$node->stop;
($new, $worked) = upgraded('refused');
ok(!$worked, 'pg_upgrade fails after a move to pg_catalog');
like(join('', map { slurp_file($_) } glob $new->data_dir . '/pg_upgrade_output.d/*/log/pg_upgrade_dump_*.log'),
	qr/permission denied to create "pg_catalog\.qlog_/, 'for that reason');

done_testing();
