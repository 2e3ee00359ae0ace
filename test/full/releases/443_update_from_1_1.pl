# What users have built on 1.1 keeps its meaning after the update, or the update says what has changed.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);

$node->sql(q{
	create extension qlog version '1.1';
	create role consumer;
	select queue_push('mail', '1'), queue_push('mail', '2'), queue_push('mail', '3', delay => '1 h'), queue_grant('mail', 'consumer', 'pop');
	select queue_set('mail', 'retry_limit', '0');
	select queue_nack(lease_id, reason => 'private') from queue_pop('mail');
	select from queue_pop('mail', lease => '1 h');

	create function all_leases() returns setof qlog_leases language sql as 'select * from qlog_leases()';
	create function all_groups() returns setof qlog_stat_consumer_groups language sql as 'select * from qlog_stat_consumer_groups';
	create view old_leases as select * from qlog_leases();
	create view old_groups as select g.*, n from qlog_stat_consumer_groups() with ordinality g, generate_series(1, 1) n;

	create view lends as select * from qlog_messages;
	create schema other;
	create view other."Lends too" as select count(*) from qlog_messages;
	create view asks with (security_invoker) as select * from qlog_messages;
	create view above as select * from asks;
	create view letters as select * from qlog_dead_letters;
	grant select on lends, asks, above, letters to consumer});

foreach my $case (
	[ 'nothing', 'select', 'private', undef, undef ],
	[ 'the view', 'revoke select on qlog_dead_letters from public', '', '42501', undef ],
	[ 'the function', 'revoke execute on function qlog_dead_letters from public', '', '42501', '42501' ])
{
	my ($closed, $revoke, $error, $table, $wrapped) = @$case;
	my $prepare = "begin; $revoke; set client_min_messages = error; alter extension qlog update; set role consumer";

	is($node->sql("$prepare; select last_error from qlog_messages where state = 'dead'"), $error, "$closed is closed: last_error");
	is($node->sql("$prepare; reset role; select from queue_grant('mail', 'consumer', 'manage'); set role consumer;
		delete from qlog_messages where state = 'dead' returning last_error"), $error, "$closed is closed: last_error in RETURNING");
	is($node->sqlstate("$prepare; select reason from qlog_dead_letter_rows"), $table, "$closed is closed: the table behind the view");
	is($node->sqlstate("$prepare; select reason from letters"), $wrapped, "$closed is closed: a user's view on the view");
}
is( $node->sqlstate(q{begin; revoke select on qlog_delayed_messages from public; alter extension qlog update; set role consumer;
		select from qlog_delayed_message_rows}),
	'42501', 'a REVOKE on qlog_delayed_messages closes its table too');

my $use = q{select (select count(*) from all_leases()), (select count(*) from all_groups());
	select lease_id, queue, messages, in_transaction from old_leases; select queue, leased, ordinality, n from old_groups};
my $before = $node->sql($use);
like($before, qr/\A1\|1\n\d+\|mail\|.*\nmail\|1\|1\|1\z/, 'functions and views of users work on 1.1');

my (undef, undef, $warnings) = $node->psql('postgres', 'alter extension qlog update');
is(join(', ', $warnings =~ /WARNING:  view (.*) reads and changes/g), 'lends, other."Lends too"', 'the update names the views that lend privileges');
like($warnings, qr/HINT: .*ALTER VIEW lends SET \(security_invoker = true\)/, 'with the remedy');
is($node->sql($use), $before, 'functions and views of users work after it');

is( $node->sql(q{
		select count(*) > 20, string_agg(distinct relname, ' ' order by relname)
			filter (where (of_view.names, of_view.types) is distinct from (proargnames[pronargs + 1:], proallargtypes[pronargs + 1:]))
		from pg_class c join pg_proc on proname = relname,
		lateral (select array_agg(attname::text order by attnum), array_agg(atttypid order by attnum) from pg_attribute where attrelid = c.oid) of_view (names, types)
		where relkind = 'v' and relname ~ '^qlog_'}),
	't|qlog_queues qlog_stat_consumer_groups', 'each view has the columns of the function of its name, but for the two that add the settings of groups');

my $check = q{select status, detail from qlog_check_setup() where name = 'views'};
like($node->sql($check), qr/^warning\|.*: public\.lends, other\."Lends too"\.$/, 'qlog_check_setup names those views too');
$node->sql(q{alter view lends set (security_invoker = true); alter view other."Lends too" set (security_invoker = false)});
like($node->sql($check), qr/^ok\|/, 'until each has made its choice');
is($node->sql(q{select queue_revoke('mail', 'consumer', 'pop'); set role consumer; select count(*) from lends; select count(*) from above}),
	"\n0\n0", 'the remedy brings back the rule of 1.1');
$node->stop;

done_testing();
