# QlogHandlerPools: handlers for the tests of their background processes.
#
# The function note() writes its queue, payload, process and role into the table done. It first waits for as long as a role
# named by the key "gate" of the payload exists, which any database can see. It fails while the table faults has a row.

package QlogHandlerPools;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT_OK = qw(prepare handle processes settle set_cap handler);

# prepare(NODE, DATABASE): creates the function and its tables, for all roles.
sub prepare
{
	my ($node, $database) = @_;

	return $node->safe_psql($database // 'postgres', q{
		alter schema public owner to current_user;
		create table done(n serial, payload jsonb, attempt int, pid int, role text);
		create table faults();
		grant all on done, done_n_seq, faults to public;
		create function note(message qlog_message) returns void language plpgsql as $$
		begin
			while exists (select from pg_roles where rolname = message.payload->>'gate') loop
				perform pg_sleep(0.02);
			end loop;
			if exists (select from public.faults) then
				raise 'could not handle %', message.payload;
			end if;
			insert into public.done(payload, attempt, pid, role) values (message.payload, message.attempt, pg_backend_pid(), session_user);
		end $$});
}

# handle(QUEUE, ROLE, ARGUMENTS): the SQL that creates a queue, and makes note() its handler as that role.
sub handle
{
	my ($queue, $role, $arguments) = @_;
	my $call = "select handler_set('$queue', 'note'" . ($arguments ? ", $arguments" : '') . ');';

	return "select queue_create('$queue'); $call" unless $role;
	return "select queue_create('$queue'); select queue_grant('$queue', '$role', 'all'); set role $role; $call reset role;";
}

# processes(KIND): the SQL that counts the processes of that kind, or of both.
sub processes
{
	my ($kind) = @_;

	return "select count(*) from pg_stat_activity where backend_type ~ '^qlog (" . ($kind // 'handler|scheduler') . ")\$'";
}

# Waits until all processes have left.
sub settle
{
	my ($node) = @_;

	return $node->poll_sql(processes(), 0);
}

sub set_cap
{
	my ($node, $cap) = @_;

	$node->sql("alter system set qlog.max_handler_workers = $cap");
	$node->reload;
	return $node->poll_sql('show qlog.max_handler_workers', $cap);
}

# handler(QUEUE, COLUMNS): the SQL that reads these columns of the queue's handler.
sub handler
{
	my ($queue, $columns) = @_;

	return "select $columns from qlog_handlers where queue = '$queue'";
}

1;
