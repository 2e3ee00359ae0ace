# LOCK, TRUNCATE and COPY are checked for the relation that they really reach.
#
# One session drops or replaces an object of the role, and does not commit yet. The role's statement finds that object
# and waits for it. After the commit, the same name denotes one of qlog's relations.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);

$node->sql(q{
	create extension qlog_jobs;
	create role app;
	create schema app authorization app;
	grant all on all tables in schema public, _qlog_jobs to app;
	create function job() returns void language sql as '';
	select handler_set('q', 'job'), schedule_set('q', 'nightly', '@daily')});

my ($changer, $app) = map { QlogWire->to($node) } 1 .. 2;
$_->value('set role app; set search_path = app, public, _qlog_jobs') foreach $changer, $app;

# Runs `statement` while `change` commits, and returns its error.
sub beside
{
	my ($change, $statement) = @_;

	$changer->value("begin; $change");
	$app->send_query("begin; $statement; commit");
	$node->poll_sql('select cardinality(pg_blocking_pids(' . $app->pid . ')) > 0') or die 'it does not wait';
	$changer->value('commit');
	my $result = $app->result;
	$app->query('rollback');
	return $result->{error} ? "$result->{error} $result->{message}" : '';
}

subtest LOCK => sub {
	my $refusal = qr/^42501 only the owner of "steps" can lock it/;

	$app->value('create table app.steps ()');
	like(beside('drop table app.steps', 'lock steps'), $refusal, 'a table of the same name is dropped');

	$app->value('create view app.inner_view as select; create view app.outer_view as table app.inner_view');
	like(beside('create or replace view app.inner_view as select from steps', 'lock app.outer_view in share mode'),
		$refusal, 'a view is replaced');

	$app->value('create table app.own ()');
	is(beside('drop table app.own; create table app.own ()', 'lock own'), '', "the role's own table is replaced");
	is($node->sqlstate('begin; lock _qlog_jobs.steps; set role app; lock app.own'),
		undef, 'a lock that the transaction had before does not count');
};

subtest 'a session that has used LOCK knows the tables of a new installation' => sub {
	$app->value('begin; lock app.own; commit');
	$node->sql('drop extension qlog_jobs cascade; create extension qlog_jobs; grant all on all tables in schema public, _qlog_jobs to app');
	like($app->query('begin; lock _qlog_jobs.steps')->{message}, qr/^only the owner of "steps"/, 'it is refused');
	$app->query('rollback');
};

subtest 'a LOCK that is refused anyway does not wait' => sub {
	$changer->value('begin; select from steps');
	is($node->sqlstate(q{set role app; set lock_timeout = '1min'; lock _qlog_jobs.steps}), '42501', 'beside a reader');
	$changer->value('commit');
};

subtest TRUNCATE => sub {
	foreach my $table (qw(qlog_stored_schedules qlog_stored_handlers))
	{
		$app->value("create table app.$table ()");
		is(beside("drop table app.$table", "truncate $table"), "42501 permission denied for table $table", $table);
	}
	is($node->sql('select count(*), (select count(*) from qlog_handlers) from qlog_schedules'),
		'1|1', 'the rows stay');
};

subtest COPY => sub {
	$node->sql(q{
		create function app.spy() returns trigger language plpgsql as $$ begin raise 'the trigger has run'; end $$;
		alter function app.spy owner to app;
		create trigger spy before insert on _qlog_jobs.steps execute function app.spy();
		grant pg_read_server_files to app});
	$app->value('create table app.steps ()');
	like(
		beside('drop table app.steps', q{copy steps from '/dev/null'}),
		qr/^42501 qlog does not fire trigger "spy"/,
		'an untrusted trigger does not run');
};

$_->close foreach $changer, $app;
$node->stop;
done_testing();
