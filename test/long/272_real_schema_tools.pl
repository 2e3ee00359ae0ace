# With the manual's settings, real schema tools do the same in a database with qlog, installed as the README shows, as in one without.
# Needs: ruby-activerecord ruby-pg ruby-database-cleaner
# Needs from conda-forge: python=3.13 alembic=1.18.4 sqlalchemy=2.1.4 django=6.0.3 psycopg=3.2.3
# Needs from npm: pg@8 drizzle-kit@0.31.11 drizzle-orm@0.45.4 typeorm@1.1.4 reflect-metadata

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogRails;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

my $install = page_installation();
my $python = "$ENV{TEST_CONDA}/bin/python";
my ($alembic_filter, $django_setting) = map { slurp_file("$ENV{TEST_INPUTS}/doc/howto/frameworks.md") =~ /^\| $_ \| [^`]*`(.*?)`/m } 'Alembic', "Django's `inspectdb`";
my ($rails_filter) = QlogRails::block('rails', 'ignore_tables') =~ /^(.*)/;
my $node = QlogNode->started('main', extension => 0, conf => [ "listen_addresses = '127.0.0.1'", 'fsync = off' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $rails = q{require 'active_record'; ActiveRecord::Migration.verbose = false;
	ActiveRecord::Base.establish_connection(adapter: 'postgresql', database: ENV['PGDATABASE']);} . "$rails_filter\n";

# From Rails 7.2 on, the dumper takes a pool.
my $dump = q{source = ActiveRecord.version < Gem::Version.new('7.2') ? ActiveRecord::Base.connection : ActiveRecord::Base.connection_pool;
	ActiveRecord::SchemaDumper.dump(source, out = StringIO.new);};

append_to_file("$dir/schema.js", q{
	const { pgTable, integer, text } = require('drizzle-orm/pg-core');
	exports.users = pgTable('users', { id: integer('id').primaryKey(), name: text('name') });});

# Each tool, with a sign in its output or in the tables afterwards that it has done its work.
# Rails 7.2 dumps a create_schema for every schema but public, which fails in the same database.
my @tools = (
	[ 'Rails', qr/create_table "users".*users\z/s, 'ruby', '-e', qq{$rails $dump eval out.string.lines.grep_v(/create_schema/).join;
		$dump puts out.string.lines.grep(/\\S/).grep_v(/(enable_extension|create_schema) "qlog/)} ],
	[ 'Database Cleaner', qr/^0 rows/, 'env', 'PGOPTIONS=-csearch_path=public', 'ruby', '-e', qq{$rails require 'database_cleaner'; DatabaseCleaner.clean_with(:truncation);
		puts "#{ActiveRecord::Base.connection.select_value('select count(*) from users')} rows"} ],
	[ 'Alembic', qr/^\['add_column'\]/, $python, '-c', qq{
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
model = sa.MetaData()
sa.Table("users", model, sa.Column("id", sa.Integer, primary_key=True), sa.Column("name", sa.Text))
with sa.create_engine("postgresql+psycopg://").connect() as connection:
    print([change[0] for change in compare_metadata(MigrationContext.configure(connection, opts=dict($alembic_filter)), model)])} ],
	[ 'inspectdb', qr/^class Users/m, 'env', $django_setting, $python, '-c', q{
import os, django.conf, django.core.management
django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}})
django.core.management.execute_from_command_line(["manage.py", "inspectdb"])} ],
	[ 'drizzle-kit', qr/ADD COLUMN "name".*Changes applied/s, 'sh', '-c',
		q{node "$(dirname "$(node -p "require.resolve('drizzle-kit')")")/bin.cjs" push --verbose --force \
			--dialect=postgresql --schema=schema.js --url="postgresql://$PGUSER@$PGHOST:$PGPORT/$PGDATABASE"} ],
	[ 'TypeORM', qr/^dropped\n\z/, 'node', '-e', q{
		new (require('typeorm').DataSource)({ type: 'postgres', dropSchema: true, synchronize: true }).initialize()
			.then((source) => { console.log('dropped'); return source.destroy(); })} ]);

# Runs a tool as the owner of a new database, and returns its output followed by the tables.
sub outcome
{
	my ($database, $setup, @command) = @_;

	$node->sql("drop database if exists $database; create database $database owner app");
	$node->safe_psql($database, $setup =~ s/\bshop\b/$database/gr . "set role app; create table users (id int primary key); insert into users values (1)");
	IPC::Run::run(\@command, '<', \undef, '>&', \my $output, init => sub {
		@ENV{qw(PGHOST PGPORT PGUSER PGDATABASE HOME)} = ('127.0.0.1', $node->port, 'app', $database, $dir);
		chdir $dir or die $!;
	});

	# How often a spinner turns depends on the speed of the machine.
	return $output =~ s/^.*Pulling schema from database.*\n//mgr
	  . $node->safe_psql($database, q{select tablename from pg_tables where schemaname = 'public' order by 1});
}

$node->sql('create role app login');
foreach my $tool (@tools)
{
	my ($name, $worked, @command) = @$tool;
	my $queue = q{set search_path = public, qlog; select queue_push('mail', '1');};
	my $expected = outcome('bare', '', @command);

	like($expected, $worked, "$name works without qlog");
	is(outcome('app', "$install $queue", @command), $expected, "$name does the same with it");
	is($node->safe_psql('app', q{select payload from qlog.queue_peek('mail')}), 1, "$name leaves the message alone");

	# The filters of Rails and Alembic go by the names of the tables, in any schema.
	isnt(outcome('plain', "create extension qlog; $queue", @command), $expected, "$name notices an installation in public") unless $name =~ /Rails|Alembic/;
}

# Rails before 8 does not write the schema of an extension, and yet a fresh database gets the same installation.
my $schema = outcome('app', $install, 'ruby', '-e', "$rails $dump File.write('schema.rb', out.string); puts out.string");
like($schema, qr/enable_extension "(qlog\.)?qlog"/, 'schema.rb names the extension');
$node->sql('alter role app superuser');
like(outcome('loaded', '', 'ruby', '-e', "$rails load 'schema.rb'; $dump puts File.read('schema.rb') == out.string"),
	qr/^true$/m, 'a new database loads it, and gives the same dump');
$node->sql('alter role app nosuperuser');
is($node->safe_psql('loaded', q{set role app; select qlog.queue_create('mail')}), 't', 'the application finds qlog there');

# The trap of the query cache, and both remedies.
like(outcome('app', $install, 'ruby', '-e', $rails . q{db = ActiveRecord::Base.connection
	db.cache do
		2.times { db.select_value("select qlog.queue_push('cached', '1')") }
		2.times { db.execute("select qlog.queue_push('executed', '1')") }
		2.times { db.uncached { db.select_value("select qlog.queue_push('uncached', '1')") } }
	end
	puts db.select_values("select depth from qlog.qlog_stat_queues order by queue").join(' ')}), qr/^1 2 2$/m, 'the query cache swallows a push');
$node->stop;

done_testing();
