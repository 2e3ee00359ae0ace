# What the tests of stored handlers and schedules share: a database that has some, and ways to look at them.

package QlogWork;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(define_work work_of held_of handles);

# Gives alice a handler and two schedules on the queue mail, and "Bob B" a handler and a schedule on his queue.
# The roles and the extension must exist. No tick is due for years.
sub define_work
{
	my ($node, $database) = @_;

	$node->safe_psql($database, q{
		set client_min_messages = error;
		create table public.seen (role name default current_user, payload jsonb);
		grant all on public.seen to public;
		create schema code;
		grant usage on schema code to public;
		create function code.note(p jsonb) returns void language sql as 'insert into public.seen (payload) values (p)';
		select queue_create('mail'), queue_owner('mail', 'alice'), queue_create('bob''s'), queue_owner('bob''s', '"Bob B"');
		set role alice;
		select handler_set('mail', 'code.note', batch => 7, timeout => '90 s');
		select schedule_set('mail', 'daily', '1000 days', payload => ' {"secret":  1.10, "secret": "a\\\\b\u0000"}', partition => 'NULL', headers => '{"b": 1,"a": 2}');
		select schedule_set('mail', 'it''s {off}', '0 6 29 2 *', payload => 'null', time_zone => 'Europe/London', paused => true);
		set role "Bob B";
		select handler_set('bob''s', 'code.note'), schedule_set('bob''s', 'his', '1000 days', payload => '"bob"')});
	return;
}

# All columns of the stored rows but the stamp, exactly as they print.
sub work_of
{
	my ($node, $database) = @_;

	return $node->safe_psql($database, q{
		select regexp_replace(h::text, ',-?\d+\)$', '') from qlog_stored_handlers h order by queue, consumer_group;
		select regexp_replace(s::text, ',-?\d+\)$', '') from qlog_stored_schedules s order by queue, name});
}

# Which handlers and schedules are held, as "queue/name", and for which of the usual reasons. A paused schedule gives none.
sub held_of
{
	my ($node, $database) = @_;

	return $node->safe_psql($database, q{set client_min_messages = error;
		select string_agg(queue || '/' || name || ' ' || coalesce(substring(held from 'copy|owner'), held), ', ' order by queue collate "C", name collate "C")
		from (select queue, consumer_group, held from qlog_handlers union all select queue, name, held from qlog_schedules) w (queue, name, held)
		where held is not null});
}

# Pushes a number, waits until a handler has noted it, and returns the role as which it ran.
sub handles
{
	my ($node, $database, $queue, $number) = @_;
	my $query = "select string_agg(role, ',') from public.seen where payload = '$number'";
	my $role;

	$node->safe_psql($database, "set client_min_messages = error; select queue_push(\$\$$queue\$\$, '$number')");
	$node->wait_until(sub { $role = $node->safe_psql($database, $query) }, "the handler of $queue");
	return $role;
}

1;
