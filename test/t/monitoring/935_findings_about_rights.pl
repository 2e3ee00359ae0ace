# What qlog cannot prevent, it reports: an old qlog_jobs, a session that holds up upkeep, and a function that another
# role has left on the search path of a handler. Each case is tried beside its innocent counterpart.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'max_prepared_transactions = 1' ]);

$node->sql('create role guest login; create extension qlog_jobs');

subtest 'a session that holds a step of upkeep is named' => sub {
	my $guest = QlogWire->to($node, user => 'guest');
	my $flows = $node->sql(q{select '_qlog_jobs.flows'::regclass::oid});
	my $named = 'Process ' . $guest->pid . ' of role "guest"';

	# With no tolerance the server's own upkeep could be named too, so only the guest's findings count.
	my $holders = sub {
		$node->sql(qq{select split_part(detail, ' holds', 1) from qlog_health(idle => '$_[0]')
			where finding = 'upkeep_held' and detail ~ 'guest|prepared'});
	};

	$guest->value("begin; select pg_advisory_xact_lock($flows + 1, 1), pg_advisory_xact_lock($flows)");
	is($holders->('0'), '', 'other advisory locks do not count');
	$guest->value("select pg_advisory_xact_lock($flows, hashtext(s)) from unnest('{notes, sweep}'::text[]) s");
	is($holders->('1 hour'), '', 'nor does a short transaction');
	is($holders->('0'), $named, 'a long one is named once');
	$guest->value(q{prepare transaction 'held'});
	is($holders->('1 hour'), 'A prepared transaction', 'a prepared one has no process');
	$guest->value(q{rollback prepared 'held'});

	$guest->value("select pg_advisory_lock_shared($flows, hashtext('notes'))");
	is($holders->('1 hour'), $named, 'a lock outside a transaction is named at once');
	$guest->value('select pg_advisory_unlock_all()');
	is($holders->('0'), '', 'the finding ends with the lock');
	$guest->close;
};

subtest "a function that was left on a handler's path draws a warning" => sub {
	my $set_handler = sub { ($node->psql('postgres', q{select handler_set('q', 'ops.job')}))[2] };
	my $warning = qr/WARNING:  a handler of role "\w+" could run function public.to_jsonb\(integer\) of role "guest"/;

	$node->sql(q{create schema ops; create function ops.job() returns void language sql as '';
		grant create on schema public to guest; set role guest; create function public.report() returns int return 1});
	like($set_handler->(), qr/If you revoke CREATE on it instead, also drop or take over/, 'the hint is whole');
	$node->sql('revoke create on schema public from guest');
	is($set_handler->(), '', 'a function that hides nothing is harmless');

	# The handler's process has the schema on its path, then loses it, and gets it back with the function.
	$node->sql(q{grant create on schema public to guest;
		set role guest; create function public.to_jsonb(int) returns int return 1;
		reset role; select queue_push('q', '1')});
	$node->poll_sql('select count(*) = 0 from qlog_messages') or die 'the handler does not run';
	my $offset = -s $node->logfile;
	$node->sql(q{revoke create on schema public from guest; select queue_push('q', '2')});
	ok($node->wait_for_log($warning, $offset), 'the handler logs it after the REVOKE');
	like($set_handler->(), $warning, 'and handler_set says it');
	$node->sql(q{alter function ops.job set search_path = ops});
	is($set_handler->(), '', 'but not for a function with a path of its own');
};

$node->stop;
done_testing();
