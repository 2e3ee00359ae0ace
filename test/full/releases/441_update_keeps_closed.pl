# The update from 1.1 opens nothing that an administrator has closed, and closes nothing that was open.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);

$node->sql(q{
	create extension qlog version '1.1';
	create extension qlog_own_schema;
	create role reader in role pg_monitor;
	select qlog.queue_push('q', '1', delay => '1 h'), qlog.queue_push('q', '2');
	select qlog.queue_set('q', 'retry_limit', '0');
	select qlog.queue_nack(lease_id) from qlog.queue_pop('q');

	create function readable(relation regclass) returns boolean language plpgsql as $$
	begin
		set local role reader;
		execute format('select count(r::text) from %s r', relation);
		reset role;
		return true;
	exception when insufficient_privilege then
		return false;
	end $$;
	create table released as select oid::regclass as view from pg_class where relkind = 'v' and relnamespace = 'qlog'::regnamespace});

my $closed = q{select coalesce(string_agg(view::text, ' ' order by view::text) filter (where not readable(view)), '-') from released};
my $options = q{select string_agg(concat(relname, reloptions), ' ' order by relname) from released join pg_class on oid = view};

# Returns what a query says before and after the update of a database that some statements have changed.
sub around_update
{
	my ($statements, $query) = @_;

	return split /\n/, $node->sql("begin; $statements; $query; alter extension qlog update; $query; rollback");
}

foreach my $chosen ('security_invoker = true', 'security_barrier = true', 'security_barrier = true, security_invoker = true')
{
	my $all = join '; ', map { "alter view $_ set ($chosen)" } split /\n/, $node->sql('table released');
	my ($before, $closed_before, $after, $closed_after) = around_update($all, "$options; $closed");

	like($before, qr/qlog_dead_letters\{security_/, "$chosen: is set");
	is($after, $before, "$chosen: every view keeps it");
	is("$closed_before $closed_after", '- -', "$chosen: and can be read as before");
}

# The views whose definitions are replaced. qlog_metrics reads the last two as well.
foreach my $name (qw(qlog_leases qlog_dead_letters qlog_delayed_messages qlog_stat_consumer_groups qlog_limits))
{
	my ($before, $after) = around_update("revoke execute on function qlog.$name() from public", $closed);

	like($before, qr/\b$name\b/, "a REVOKE on $name() closes the view");
	is($after, $before, "and the same views are closed after the update");
}
my ($before, $after) = around_update('revoke select on all tables in schema qlog from public, pg_monitor', $closed);
is(scalar(split ' ', $before), $node->sql('select count(*) from released'), 'a REVOKE on all tables closes every view');
is($after, $before, 'and they stay closed');

# The new objects are no way around a REVOKE on the functions.
$node->sql('alter extension qlog update');
foreach my $case (
	[ 'qlog_stat_consumer_groups', 'qlog_stat_backlog' ],
	[ 'qlog_dead_letters', 'qlog_dead_letter_rows' ],
	[ 'qlog_delayed_messages', 'qlog_delayed_message_rows' ],
	map { [ $_, 'qlog_health' ] } qw(qlog_stat_queues qlog_stat_consumer_groups qlog_limits))
{
	my ($function, $new) = @$case;
	my $revoke = "begin; revoke execute on function qlog.$function() from public";
	my $read = "set role reader; select count(*) > -1 from qlog.$new; rollback";

	is($node->sqlstate("$revoke; $read"), '42501', "$new needs EXECUTE on $function()");
	is($node->sql("$revoke; grant execute on function qlog.$function() to reader; $read"), 't', 'and a GRANT opens it again');
}

$node->sql(q{
	create extension pgmq version '1.12.0';
	grant create on database postgres to reader;
	grant all on schema pgmq to reader;
	grant all on all tables in schema pgmq to reader;
	create role maker in role reader;
	revoke execute on function pgmq.create_partitioned from public;
	grant execute on function pgmq.create_partitioned to maker;
	alter extension pgmq update});
like(($node->psql('postgres', "set role reader; select pgmq.create_partitioned('refused')"))[2],
	qr/permission denied for function \w*create_partitioned/, 'a function of pgmq that gains an argument stays closed');
is($node->sql("set role maker; select from pgmq.create_partitioned('made', premake => 2); select queue_name from pgmq.list_queues()"),
	'made', 'and open to the role that had a GRANT');
$node->stop;

done_testing();
