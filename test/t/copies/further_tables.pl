# A further foreign table on a queue neither doubles its messages silently, nor fails a dump, nor displaces the owner's table.

use strict;
use warnings;

use IPC::Run;
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $file = PostgreSQL::Test::Utils::tempdir() . '/dump';
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

my $whole = 'message_id uuid, payload json, payload_bytes bytea, partition text, dedup_id text, headers json, '
  . 'deliver_at timestamptz, ttl interval';
my $copies = 0;

sub add_table
{
	my ($name, $owner, $queue, $columns) = @_;
	my $options = defined $queue ? "options (queue '$queue')" : '';

	$node->sql("create foreign table $name ($columns) server queue_copy $options; alter table $name owner to $owner");
	return;
}

# Runs a command that must succeed, and returns its warnings.
sub warnings_of
{
	my @command = @_;
	my $errors;

	IPC::Run::run(\@command, '2>', \$errors) or fail("$command[0] succeeds: $errors");
	return [ sort $errors =~ /(?:WARNING|ERROR): +(.*)/gi ];
}

# Returns the warnings of a dump and of its restore, and the restored messages of each queue. A star marks headers.
sub dump_and_restore
{
	my @options = @_;
	my $copy = 'copy_' . ++$copies;
	my $dumped = warnings_of(qw(pg_dump --verbose -Fc --include-foreign-data=queue_copy -f), $file, @options, 'postgres');

	$node->sql("create database $copy");
	my $restored = warnings_of(qw(pg_restore --verbose --single-transaction -d), $copy, $file);
	my $rows = $node->safe_psql(
		$copy, q{set client_min_messages = error;
		select queue, string_agg(shown, ' ' order by shown collate "C") from qlog_messages,
			concat(payload, payload_bytes, case when headers is not null then '*' end, nullif(state, 'ready')) shown
		group by 1});
	return ($dumped, [ grep { /more than once/ } @$restored ], { split /[|\n]/, $rows });
}

$node->sql(
	q{create role billing; create role web; create role worker; grant create on database postgres to billing;
	set role billing;
	select queue_push('charges', '1', dedup_id => 'one', headers => '{}'), queue_push('charges', '2', delay => '7 days'),
		queue_push('charges', '\x00'::bytea), queue_push('charges', '"\u0000"'), queue_push('lone', '1');
	select queue_grant('charges', 'web', 'push'), queue_grant('charges', 'worker', 'pop')});
add_table('m_charges', 'billing', 'charges', $whole);
my $once = '"\u0000" 1* 2delayed \x00';
my $twice = 'the dump has the messages of queue "charges" more than once';

sub skipped { my ($table) = @_; return "rows of table public.$table are skipped, because $twice" }

sub setup_check { return $node->sql(q{select status, detail from qlog_check_setup() where name = 'dump_tables'}) }

like(setup_check(), qr/^ok/, 'one table passes the check');

subtest 'the tables of a role that may not read the queue' => sub {
	add_table('a_all', 'web', undef, 'queue text, payload json');
	add_table('a_load', 'web', 'charges', 'payload text, dedup_id text');
	add_table('a_unfit', 'web', 'charges', 'colour int');
	add_table('z_whole', 'web', 'charges', $whole);
	my ($dumped, $restored, $queues) = dump_and_restore();

	is_deeply($queues, { charges => $once, lone => 1 }, 'bring only the queue that has no other table');
	is_deeply($dumped, [ (map { qq{table public.$_ is dumped without the messages of queue "charges"} } qw(a_all a_load a_unfit)), $twice ],
		'the dump names each');
	is_deeply($restored, [ skipped('z_whole') ], 'the restore skips the one with all columns');
	is((dump_and_restore('--exclude-table-data=m_charges'))[2]{charges}, $once, 'which serves alone too');
	is(setup_check(), 'warning|Queue "charges" has the tables public.m_charges, public.a_all, public.a_load, public.z_whole; dump only public.m_charges.',
		'the check says which to dump');
	is($node->sql('set row_security = off; select count(*) from z_whole'), 4, 'a query still reads such a table');
	$node->sql('drop foreign table a_all, a_load, a_unfit, z_whole');
};

subtest "a reader's smaller table" => sub {
	add_table('a_load', 'worker', 'charges', 'payload jsonb, dedup_id text');
	my ($dumped, $restored, $queues) = dump_and_restore();

	is($queues->{charges}, '"\u0000" 1 1* 2 2delayed \x00', "leaves all rows of the owner's table whole");
	is_deeply($dumped, [ (map { qq{table public.a_load is dumped without $_ of queue "charges"} } 'some messages', 'the dedup ids'), $twice ],
		'the dump warns');
	is_deeply($restored, [$twice], 'and so does the restore');
	is_deeply(warnings_of(qw(psql -X -c), 'select qlog_finish_move()', "copy_$copies"),
		['a restore may have pushed the messages of queue "charges" more than once'], 'and the end of the move');
	$node->sql('drop foreign table a_load');
};

subtest 'a table with all columns, but of type jsonb' => sub {
	add_table('a_jsonb', 'billing', 'charges', $whole =~ s/json/jsonb/gr);
	my ($dumped, $restored) = dump_and_restore();

	is(scalar(grep { /a_jsonb is dumped without the dedup ids/ } @$dumped), 1, 'displaces no exact payload');
	is_deeply($restored, [$twice], 'and the restore warns');
	$node->sql('drop foreign table a_jsonb');
};

subtest "a stranger's table with all columns that comes first" => sub {
	add_table('a_whole', 'web', 'charges', $whole);
	is((dump_and_restore())[2]{charges}, $once, 'brings each message once');
	foreach my $columns ($whole =~ s/json/jsonb/gr, $whole =~ s/headers json/headers json generated always as (null) stored/r)
	{
		$node->sql('drop foreign table a_whole');
		add_table('a_whole', 'web', 'charges', $columns);
		like((dump_and_restore())[2]{charges}, qr/^"\\u0000".* 1\*? 1\* /, 'and takes the place of none if it alters them');
	}
	$node->sql('drop foreign table a_whole');
};

subtest "a stranger's table beside an owner's that is not exact" => sub {
	my $jsonb = $whole =~ s/json/jsonb/gr;
	my %columns_of = (equal => [ 'payload json', 'payload json' ], fewer => [ 'payload json, headers json', 'payload json' ], jsonb => [ $jsonb, $jsonb ]);
	my %wanted = (charges => $once);
	my @tables;

	foreach my $kind (sort keys %columns_of)
	{
		foreach my $place (qw(a z))
		{
			my $queue = "${kind}_$place";

			$node->sql(qq{set role billing; select queue_push('$queue', '1', dedup_id => 'one'), queue_push('$queue', '2')});
			add_table("m_$queue", 'billing', $queue, $columns_of{$kind}[0]);
			add_table("${place}_$queue", 'web', $queue, $columns_of{$kind}[1]);
			push @tables, "m_$queue", "${place}_$queue";
			$wanted{$queue} = '1 2';
		}
	}
	is_deeply((dump_and_restore())[2], \%wanted, 'doubles no message');
	is($node->safe_psql("copy_$copies", q{select count(dedup_id) from qlog_messages where queue ~ 'jsonb'}), 2, 'and costs no dedup id');
	$node->sql('drop foreign table ' . join ', ', @tables);
};

subtest 'a table for loads behind the table for dumps' => sub {
	add_table('z_load', 'billing', 'charges', 'partition text, dedup_id text, payload text');
	is_deeply([ (dump_and_restore())[ 1, 2 ] ], [ [ skipped('z_load') ], { charges => $once } ], 'is skipped');
	$node->sql('drop foreign table z_load');
};

subtest 'a session skips only what its restore has brought' => sub {
	my $begins = q{select set_config('search_path', '', false); set check_function_bodies = false};
	my $first = q{insert into public.first (message_id, payload) select message_id, '1' from public.ids};
	my $further = q{insert into public.further values ('1'), ('1')};
	my @cases = (
		[ 'the second copy', '1 1', $begins, $first, $further ],
		[ 'no further message', '1 1 1 2', $begins, $first, "$further, ('1'), ('2')" ],
		[ 'nothing after a rollback', '1 1', $begins, 'begin', $first, 'rollback', $further ],
		[ 'nothing after a rollback to a savepoint', '1 1', $begins, 'begin; savepoint s', $first, 'rollback to s', $further, 'commit' ],
		[ 'nothing after a failed copy', '1 1', $begins, ($first =~ s/'1'/'1'::json/r) . ' union all select null, null', $further ],
		[ 'the second copy after another error', '1 1', $begins, $first, 'select 1 / 0', $further ],
		[ 'nothing of another dump', '1 1 1 1', $begins, $first, $begins, $further ],
		[ 'nothing after the restore', '1 1 1 1', $begins, $first, 'reset all', $further ],
		[ 'nothing without a restore', '1 1 1 1', $first, $further ]);

	add_table('first', 'billing', 'merged', $whole);
	add_table('further', 'billing', 'merged', 'payload text');
	$node->sql(q{create table ids as select message_id from m_charges limit 2});
	foreach my $case (@cases)
	{
		my ($name, $wanted, @statements) = @$case;
		my $session = QlogWire->to($node);

		$session->query($_) foreach @statements;
		is($node->sql(q{select string_agg(payload, ' ' order by payload) from further}), $wanted, $name);
		$node->sql(q{select queue_drop('merged')});
	}

	my %messages_after = ('(payload) from stdin' => 2, '(payload) from stdin csv' => 3, 'from stdin' => 3, '(payload) from stdin where true' => 3);
	foreach my $form (sort keys %messages_after)
	{
		$node->safe_psql('postgres', "$begins; $first; copy public.further $form;\n1\n\\.\n");
		is($node->sql('select count(*) from further'), $messages_after{$form}, "only a COPY as in a dump: $form");
		$node->sql(q{select queue_drop('merged')});
	}
	$node->sql('drop foreign table first, further; drop table ids');
};

subtest 'two equal tables of the owner' => sub {
	add_table('z_whole', 'billing', 'charges', $whole);
	is_deeply([ dump_and_restore('--inserts') ], [ [$twice], [ skipped('z_whole') ], { charges => $once } ], 'give one copy, and one warning each time');
	is_deeply([ dump_and_restore('--exclude-table-data=m_charges') ], [ [], [], { charges => $once } ], 'the second serves alone too');
	$node->sql('drop foreign table z_whole');
};

subtest "a table for dumps that belongs to a role without privileges, beside the owner's table for loads" => sub {
	$node->sql('alter table m_charges owner to web');
	add_table('a_load', 'billing', 'charges', 'payload text');
	is_deeply([ dump_and_restore('--exclude-table-data=a_load') ], [ [], [], { charges => $once } ], 'keeps the messages');
};

subtest 'the only table of a queue fails rather than lose a message' => sub {
	my @dump = (qw(pg_dump --include-foreign-data=queue_copy -f), $file, 'postgres');

	$node->sql('drop foreign table m_charges');
	command_fails_like(\@dump, qr/cannot show a binary message/, 'with a missing column');
	$node->sql('alter table a_load add colour int');
	command_fails_like(\@dump, qr/cannot show messages/, 'with an unknown column');
	$node->sql('drop foreign table a_load');
};

subtest 'a queue that pgmq dumps' => sub {
	$node->sql(q{create extension pgmq; select pgmq.create('sent'); select pgmq.send('sent', '1')});
	add_table('z_sent', 'web', 'sent', 'payload json');
	is((dump_and_restore())[2]{sent}, 1, "is not doubled by another role's table");
	$node->sql('alter table z_sent owner to current_user');
	is_deeply((dump_and_restore())[0], [ $twice =~ s/charges/sent/r ], "the owner's table gives a warning");
	add_table('z_whole', 'current_user', 'sent', $whole);
	is((dump_and_restore())[2]{sent}, 1, 'and the restore skips such tables');
	like(setup_check(), qr/dump only pgmq._dumped_messages/, 'the check names the table of pgmq');
};
$node->stop;

done_testing();
