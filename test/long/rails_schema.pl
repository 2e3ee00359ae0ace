# With the initializers of the pages for Ruby and pgmq, schema.rb loads into a new database, and into one that has the extensions.
# Rails writes create_schema only from 7.1 on, and the extensions' schemas from 8 on. So also run this with QLOG_RUBY (QlogRails).
# Needs: ruby ruby-pg ruby-railties ruby-activerecord ruby-activejob ruby-actionmailer

use strict;
use warnings;

use QlogNode;
use QlogPage;
use QlogRails;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $app = QlogRails->new('config/initializers/pgmq.rb' => QlogRails::block('pgmq', 'enable_extension'));
my $superuser = $node->sql('select current_user');

local @ENV{qw(PGHOST PGPORT RAILS_ENV)} = ($node->host, $node->port, 'production');

sub task_ok
{
	my ($task, $database, $role) = @_;

	return ok($app->start($task, PGDATABASE => $database, PGUSER => $role)->finish, "$task in $database") || diag $app->output;
}

foreach my $database (qw(shop live))
{
	page_database($node, $database);
	$node->safe_psql($database, 'create extension qlog_jobs schema qlog; create extension pgmq');
}
$node->sql('create database empty');
$node->safe_psql('shop', 'set role app; create table purchases (id bigserial primary key)');
task_ok('db:schema:dump', 'shop', 'app');
task_ok('db:schema:load', 'empty', $superuser);

# In an existing database, db:prepare of Rails 6.1 only migrates.
task_ok($ENV{QLOG_RUBY} ? 'db:prepare' : 'db:schema:load', 'live', 'app');
my $tables = 'purchases, pgmq.meta, qlog.qlog_queues, _qlog_jobs.steps, qlog.qlog_dumped_messages';
is($node->safe_psql($_, "select count(*) from $tables"), 0, "$_ has the table and the extensions") foreach qw(empty live);
$node->stop;

done_testing();
