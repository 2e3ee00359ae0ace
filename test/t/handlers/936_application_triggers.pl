# The triggers and cascades of an application's tables run when a superuser's trigger on one of qlog's tables writes
# them. Only a trigger that would run an ordinary role's code as a superuser fails the statement.
#
# The trigger on the table of outcomes runs the statement in the setting dba.statement. Each case creates its triggers
# and acks a job in one transaction, which is rolled back. A sequence counts the calls of the application's code with a
# superuser's rights, so that the rollback hides none.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = warning' ]);

$node->sql(q{
	create extension qlog_jobs;
	create role app;
	create schema app authorization app;
	create table log (who text);
	create table orders (id int primary key, state text, price int);
	create table visits (id int) partition by range (id);
	create table all_visits partition of visits default;
	insert into orders values (1, 'open', 10);
	grant all on log, orders to app;

	create function audit() returns trigger language plpgsql
		as $$ begin insert into public.log values ('audit'); return null; end $$;
	create function is_audited() returns boolean language plpgsql as 'begin return true; end';
	create function follow() returns trigger language plpgsql
		as $$ begin execute current_setting('dba.statement'); return null; end $$;
	create trigger follow after insert on _qlog_jobs.outcomes for each row execute function follow();

	set role app;
	create sequence app.as_superuser;
	create function app.note() returns boolean language plpgsql as $$ begin
		perform nextval('app.as_superuser') from pg_roles where rolname = current_user and rolsuper;
		insert into public.log values (current_user);
		return true;
	end $$;
	create function app.fire() returns trigger language plpgsql
		as 'begin perform app.note(); return coalesce(new, old); end';
	create domain app.noted as text check (app.note());
	create type app.color as enum ('red');
	create table app.lines (id int references orders on delete cascade, color app.color);
	insert into app.lines values (1, 'red'), (1, 'red')});

my $session = QlogWire->to($node);
my $close_order = q{update public.orders set state = 'closed'};

# Runs `setup`, and then `statement` in the trigger. Returns the log and the number of lines, or else the error.
sub after_ack
{
	my ($setup, $statement) = @_;

	$node->sql(q{select queue_push('q', '1')});
	$session->value("begin; $setup; set local dba.statement = \$\$$statement\$\$");
	my $ack = $session->query(q{select job_ack(lease_id, message_id, '1') from queue_pop('q')});
	my $answer =
	  $ack->{error}
	  ? "$ack->{error} $ack->{message}"
	  : $session->value(q{select format('log: %s; lines: %s', string_agg(who, ' '), (select count(*) from app.lines))
		from log});
	$session->query('rollback');
	return $answer;
}

sub trigger
{
	my ($event, $function, $condition) = @_;

	return "create trigger t $event for each row when (" . ($condition // 'true') . ") execute function $function()";
}

sub refusal { return qq{42501 trigger "t" on "$_[0]" would run an ordinary role's code as a superuser} }

subtest "a superuser's trigger fires, whatever its harmless condition" => sub {
	is(after_ack(trigger('after update on orders', 'audit', $_), $close_order), 'log: audit; lines: 2', $_)
	  foreach 'to_jsonb(old) <> to_jsonb(new)', 'is_audited()', 'clock_timestamp() >= now()', q{new.id::text = '1'};
	is( after_ack(
			trigger('after update on app.lines', 'audit', q{old.* = new.* and new.color::text::app.color = 'red'}),
			'update app.lines set id = 1'),
		'log: audit audit; lines: 2',
		"also on an ordinary role's table, with its enum");
};

subtest "a cascade reaches an ordinary role's table" => sub {
	is(after_ack('select', 'delete from public.orders'), 'log: ; lines: 0', 'the lines are deleted');
	is(after_ack(trigger('before delete on app.lines', 'app.fire'), 'delete from public.orders'),
		'log: app app; lines: 0', 'a BEFORE trigger runs as the owner of that table');

	my $keeps_role = $node->sql('show server_version_num') >= 180000;
	is( after_ack(trigger('after delete on app.lines', 'app.fire'), 'delete from public.orders'),
		$keeps_role ? 'log: app app; lines: 0' : refusal('lines'),
		'an AFTER trigger does so since PostgreSQL 18, and before that would run as the superuser');
};

subtest "an ordinary role's code fails the statement" => sub {
	is(after_ack(trigger("$_ update on orders", 'app.fire'), $close_order), refusal('orders'), "$_ the write")
	  foreach qw(before after);
	is(after_ack(trigger('after update on orders', 'audit', $_), $close_order), refusal('orders'), "in WHEN: $_")
	  foreach 'app.note()', q{new.state::app.noted > ''}, q{query_to_xml('select app.note()', true, true, '') is null};

	my %writes = (
		'in a WITH query' => "with w as ($close_order) insert into public.visits values (1)",
		'by ON CONFLICT' => q{insert into public.orders values (1) on conflict (id) do update set state = 'closed'},
		'by MERGE' => q{merge into public.orders using (select) s on true when matched then update set price = 0});
	is(after_ack(trigger('after update on orders', 'app.fire'), $writes{$_}), refusal('orders'), $_)
	  foreach sort keys %writes;
	is(after_ack(trigger('after insert on all_visits', 'app.fire'), 'insert into public.visits values (1)'),
		refusal('all_visits'), 'on a partition');
	is(after_ack('create trigger t after truncate on visits execute function app.fire()', 'truncate public.visits'),
		refusal('visits'), 'by TRUNCATE');
};

subtest 'but not if it does not run as a superuser' => sub {
	my $on_update = trigger('after update on orders', 'app.fire');

	is(after_ack(trigger("after $_ on orders", 'app.fire'), $close_order), 'log: ; lines: 2', "a trigger for $_")
	  foreach 'insert or delete', 'update of price';
	is(after_ack("$on_update; alter table orders disable trigger t", $close_order),
		'log: ; lines: 2', 'a disabled one');
	is(after_ack("$on_update; alter function app.fire security definer", $close_order),
		'log: app; lines: 2', 'a SECURITY DEFINER function runs as its owner');
};

is($node->sql(q{select pg_sequence_last_value('app.as_superuser') is null}), 't', 'none of it ran as a superuser');
is($node->sql('begin;' . trigger('after update on orders', 'app.fire') . "; $close_order; select count(*) from log"),
	1, "a superuser's own statement fires any trigger");
$session->close;
$node->stop;
done_testing();
