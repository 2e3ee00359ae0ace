# The trials that the example programs for Python, Node.js and the shell must pass (doc/howto/other-languages.md).
#
# A trigger on the examples' table lets the test hold a worker in the middle of a message, or make the message fail.
# Leases last an hour unless the test ends them, so nothing depends on the speed of the machine.

package QlogClient;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

our @EXPORT = qw(client_server save_block save_worker save_variant producer_ok answers_ok worker_ok template_ok);

my ($node, $db, $worker, $output);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $runs = 0;

END { local $?; $worker->kill_kill(grace => 1) if $worker; }

# Starts a server with the examples' schema, and points the PG* variables at it.
# The programs run as the ordinary role "app". Only the test's own role has qlog on its search path.
sub client_server
{
	$node = QlogNode->started('main', extension => 0, conf => [ "listen_addresses = '127.0.0.1'", 'fsync = off' ]);
	$node->sql(q{
		create role app login;
		alter database postgres owner to app;
		create extension qlog_own_schema cascade;
		alter role current_user in database postgres set search_path = public, qlog});
	$node->sql('set role app; set search_path = public;' . slurp_file("$ENV{TEST_INPUTS}/doc/clients/schema.sql") . q{
		reset search_path;
		select queue_set(queue, 'lease', '1 h'), queue_set(queue, 'retry_delay', '0'), queue_set(queue, 'retry_limit', '1') from qlog_queues;
		create sequence calls;
		create table failure (call int, state text);
		create function interfere() returns trigger language plpgsql as $$
		declare
			number int := nextval('calls');
			code text := (select state from failure where call = number);
		begin
			perform pg_advisory_xact_lock(1);
			if code is not null then
				raise 'planned failure' using errcode = code;
			end if;
			return new;
		end $$;
		create trigger interfere before insert on payment for each row execute function interfere()});
	$db = QlogWire->to($node);
	@ENV{qw(PGPORT PGDATABASE PGUSER PGSSLMODE)} = ($node->port, 'postgres', $db->value('select current_user'), 'disable');
	return $node;
}

# Writes a block of QlogPage to a file of this name, and returns its path.
sub save_block
{
	my ($block, $name) = @_;

	append_to_file("$dir/$name", $block->{code});
	return "$dir/$name";
}

# Like save_block, for a program with a runner of a package. The runner then prints "stopping", as the other workers do.
sub save_worker
{
	my ($block, $name) = @_;
	my $python = q{import os; stop = runner.stop; runner.stop = lambda: (stop(), os.write(1, b"stopping\n"))};
	my $js = q{const stop = runner.stop.bind(runner); runner.stop = () => { stop(); console.log('stopping'); };};
	my $addition = $name =~ /\.py$/ ? $python : $js;
	my $code = $block->{code};

	$code =~ s/^(?=runner\.stop_?on_?signals\(\))/$addition\n/im or die "$name does not stop on signals";
	return save_block({ code => $code }, $name);
}

# Copies a file of doc/clients, with more code after the match of a pattern. Returns the path of the copy.
sub save_variant
{
	my ($file, $pattern, $addition) = @_;
	my $code = slurp_file("$ENV{TEST_INPUTS}/doc/clients/$file");

	$code =~ s/$pattern\K/$addition/ or die "$file has no $pattern";
	return save_block({ code => $code }, $file =~ s{.*/}{}r);
}

sub await { my ($sql) = @_; return $node->wait_until(sub { $db->value($sql) eq 't' }, $sql); }
sub await_output { my ($pattern) = @_; return $node->wait_until(sub { slurp_file($output) =~ $pattern }, "$pattern in $output"); }

sub start_worker
{
	my ($command) = @_;

	local $ENV{PGUSER} = 'app';
	$worker = IPC::Run::start($command, '<', '/dev/null', '&>', $output);
	return;
}

sub block_ok
{
	my ($block, $command) = @_;

	local $ENV{PGUSER} = 'app';
	ok(IPC::Run::run($command, '<', \undef, '>', \my $printed, '2>', \my $errors), "$block->{place} runs");
	return is($printed, $block->{output}, "$block->{place} prints what it says") || diag $errors;
}

# The producer of each page pushes the same three payments. They stay in their queues.
sub producer_ok
{
	# The examples rely on the README's search path. The workers must do without it.
	$node->sql('alter role app set search_path = public, qlog');
	block_ok(@_);
	$node->sql('alter role app reset search_path');
	return is($db->value(q{select string_agg(concat_ws(' ', q, payload->>'amount', headers->>'from'), ', ')
		from unnest(array['urgent', 'payments']) as q, queue_peek(q)}), 'urgent 10 shop, payments 20, payments 30', 'the pushed messages');
}

# A helper package rejects the first of these payments, snoozes the second and acknowledges the third.
sub answers_ok
{
	block_ok(@_);
	is($db->value('select reason from qlog_dead_letters'), 'unknown customer', 'Reject makes a dead letter');
	return is($db->value("select (delayed, depth) from qlog_stat_queues where queue = 'payments'"), '(1,1)', 'Snooze delays');
}

# Pushes payments to one ordered partition. A negative id gives an amount that the table refuses.
sub push_payments
{
	my ($queue, @ids) = @_;

	return $db->value("select count(queue_push('$queue', json_build_object('id', id, 'amount', id), 'p')) from unnest(array[" . join(',', @ids) . ']) as id');
}

# Pushes payments, and returns when the worker is stuck in the first one.
sub hold_worker_in
{
	$db->value('select pg_advisory_lock(1)');
	push_payments('payments', @_);
	return await("select count(*) = 1 from pg_locks where locktype = 'advisory' and not granted");
}

sub expire_leases { return $db->value("select count(queue_renew(lease_id, '1 ms')) from qlog_leases"); }

# Waits until the queues are empty. Compares the rows in the order of their transactions, and the calls of the handler.
sub handled_is
{
	my ($ids, $calls, $what) = @_;

	await('select sum(ready + blocked + leased + delayed) = 0 from qlog_stat_queues');
	is($db->value("select string_agg(id::text, ' ' order by xmin::text::bigint) from payment"), $ids, $what);
	is($db->value('select last_value from calls'), $calls, "$what: calls of the handler") if defined $calls;
	return $db->value("delete from payment; delete from failure; select setval('calls', 1, false)");
}

sub try_failures
{
	$db->query("insert into failure values (1, 'P0001')");
	push_payments('payments', 1, 2);
	handled_is('1 2', 3, 'a failed message is retried before its successor');

	$db->query("insert into failure values (1, '40001'), (2, '40P01'), (3, '40001')");
	push_payments('urgent', 1);
	handled_is('1', 4, 'conflicts do not use up attempts');

	push_payments('payments', 1, -2, 3);
	handled_is('1 3', 4, 'a bad message does not stop the others');
	like($db->value('select reason from qlog_dead_letters'), qr/amount_positive/, 'its dead letter has the reason');

	hold_worker_in(1, 2);
	expire_leases();
	await('select count(*) = 0 from qlog_leases');
	$db->value('select pg_advisory_unlock(1)');
	return handled_is('1 2', 3, 'work under a lost lease is rolled back and done once');
}

# The server crashes in the middle of a message. It comes back without places for waiters.
sub try_crash
{
	hold_worker_in(1, 2);
	my $lease = $db->value('select lease_id from qlog_leases');
	$db->query('alter system set qlog.max_waiters = 0');
	$node->kill9_everything;
	await_output(qr/trying again/);
	my $mark = -s $node->logfile;
	$node->start;
	$db = QlogWire->to($node);
	$db->value("select queue_renew($lease, '1 ms')");
	handled_is('1 2', undef, 'the worker reconnects after a crash');

	$node->wait_until(sub { $node->log_contains('too many sessions are waiting', $mark) }, 'a refused wait');
	$db->query($_) foreach 'alter system reset qlog.max_waiters', 'select pg_reload_conf()';
	return await('select sum(waiting) = 2 from qlog_stat_queues');
}

sub try_stop
{
	my (%params) = @_;

	hold_worker_in(1, 2, 3);
	$worker->signal('TERM');

	# The tests of the releases cannot be changed, and their runners print nothing. Those get time for the signal instead.
	if   ($params{stops_silently}) { sleep 2 }
	else                           { await_output(qr/stopping$/m) }
	$db->value('select pg_advisory_unlock(1)');
	$worker->finish;
	is($?, 0, 'SIGTERM stops the worker');
	undef $worker;
	is($db->value("select string_agg((payload->>'id') || '/' || attempt, ' ') from queue_pop('payments', 10, auto_ack => true)"),
		'2/1 3/1', 'the rest of the batch is free, with all its attempts');
	unlike(slurp_file($output), qr/too many sessions/, 'a refused wait was not treated as a failure');
	return handled_is('1', 1, 'the current message was finished');
}

# worker_ok(COMMAND, stops_silently => it does not print "stopping")
sub worker_ok
{
	my ($command, %params) = @_;

	$db->value('select count(queue_cancel_delayed(queue) + queue_purge(queue) + queue_purge_dead(queue)) from qlog_queues');
	push_payments('payments', 2, 3);
	push_payments('urgent', 1);
	$output = $node->logfile =~ s/\.log$/_worker${\ ++$runs}.log/r;
	start_worker($command);
	handled_is('1 2 3', 3, 'the urgent queue comes first');
	try_failures();
	try_crash();
	try_stop(%params);

	$db->value("select queue_rename('urgent', 'away')");
	ok(!IPC::Run::run($command, '<', \undef, '&>', \my $said), 'a missing queue ends the worker');
	like($said, qr/"urgent" does not exist/, 'and it says why');
	return $db->value("select queue_rename('away', 'urgent')");
}

# A lease that is shorter than its job is renewed. A busy machine can hold up one renewal for longer than a short lease.
sub try_renewal
{
	my $expired;

	foreach my $seconds (1, 4, 12, 40)
	{
		$db->value("select queue_set('payments', 'lease', '$seconds s'), queue_set('payments', 'retry_limit', '-1')");
		my $before = $db->value("select expired from qlog_stat_queues where queue = 'payments'");
		$db->value('select pg_advisory_lock(1)');
		push_payments('payments', 1);
		await("select count(*) > 0 from pg_locks where locktype = 'advisory' and not granted");
		$db->value("select pg_sleep(1.5 * $seconds), pg_advisory_unlock(1)");
		handled_is('1', undef, "a job that outlasts a lease of $seconds s");
		$expired = $db->value("select expired - $before from qlog_stat_queues where queue = 'payments'") or last;
	}
	is($expired, 0, 'the lease was renewed');
	return $db->value("select queue_set('payments', 'lease', '1 h'), queue_set('payments', 'retry_limit', '1')");
}

# Returns the reason of the one dead letter that is about to come, and removes it.
sub take_dead_letter
{
	await('select count(*) = 1 from qlog_dead_letters');
	my $reason = $db->value('select reason from qlog_dead_letters');
	$db->value("select queue_purge_dead('payments')");
	return $reason;
}

# What the packages have as options, in the worker for the shell. The handler must swallow an error in the payment 99.
sub template_ok
{
	my ($command) = @_;

	$db->query($_) foreach 'create schema "Else where" authorization app', 'alter extension qlog set schema "Else where"', 'set search_path = public, "Else where"';
	$db->value('select count(queue_cancel_delayed(queue) + queue_purge(queue) + queue_purge_dead(queue)) from qlog_queues');
	local $ENV{CONCURRENCY} = 3;
	$output = $node->logfile =~ s/\.log$/_template.log/r;
	start_worker($command);

	$db->value('select pg_advisory_lock(1)');
	$db->value("select count(queue_push('payments', json_build_object('id', 1, 'amount', 1))) from generate_series(1, 4)");
	await("select count(*) = 3 from pg_locks where locktype = 'advisory' and not granted");
	$db->value('select pg_advisory_unlock(1)');
	handled_is('1 1 1 1', 4, 'three handlers run at once, with the extension off the search path');
	try_renewal();

	push_payments('payments', 99);
	like(take_dead_letter(), qr/caught/, 'a swallowed error is the reason of the dead letter');
	is(scalar(() = slurp_file($output) =~ /failed: .*caught/g), 2, 'and was reported and retried');

	push_payments('payments', 97);
	ok(await('select count(*) = 1 from payment where id = 97'), 'a handler may make its transaction read-only after its work');
	push_payments('payments', 98);
	like(take_dead_letter(), qr/rolled its transaction back/, 'one that rolls back and begins anew has failed');
	is($db->value('select count(*) from payment where id = 98'), 0, 'and its work is undone');

	# One of these lengths puts any cut inside a character.
	foreach my $padding ('', 'x', 'xx')
	{
		$db->value("select queue_push('payments', json_build_object('id', '$padding' || repeat(chr(8364), 700)))");
		like(take_dead_letter(), qr/invalid input syntax/, 'a long error text');
	}

	$db->query("insert into failure select call, '40001' from generate_series(1, 1000) as call");
	push_payments('payments', 1);
	ok(await("select count(*) = 1 from qlog_messages where state = 'retrying' and last_error ~ 'planned failure'"), 'a conflict waits, and shows its reason');
	$db->query('delete from failure');
	await('select count(*) = 1 from payment where id = 1');

	$db->value("select queue_set('payments', 'retry_delay', '50 min')");
	push_payments('payments', -2);
	ok(await("select count(*) = 1 from qlog_messages where state = 'retrying' and visible_at > now() + '40 min'"), "a retry waits for the queue's delay");

	$worker->signal('TERM');
	$worker->finish;
	undef $worker;
	return;
}

1;
