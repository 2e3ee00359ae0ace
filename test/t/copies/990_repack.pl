# pg_repack of a whole database keeps each change that qlog makes to its tables meanwhile, as it does for the table "twin".
#
# pg_repack copies one table at a time, and then waits for the transactions that are older than the copy.
# The test keeps such a transaction open, and does the same work during the wait for each table.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0,
	conf => [ 'fsync = off', 'autovacuum = off', "search_path = 'public, qlog'", 'client_min_messages = error', 'qlog.max_handler_workers = 0' ]);

plan skip_all => 'this PostgreSQL has no pg_repack' unless $node->sql("select count(*) from pg_available_extensions where name = 'pg_repack'");

$node->sql(q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog; create extension pg_repack;
	create role billing; create role web; grant create on database postgres to billing; grant create on schema public to billing;
	set role billing;
	create table twin (queue text primary key, retry_limit int, web_pops boolean);
	create function handle(qlog_message) returns void language sql as 'select';
	select queue_create('after')});

# Round n creates a queue, changes that of round n - 1, renames that of round n - 2, and drops that of round n - 3. It also writes to each table of qlog_jobs.
sub work
{
	my ($n) = @_;
	my ($new, $changed, $renamed, $dropped) = map { 'q' . ($n - $_) } 0 .. 3;
	my @transactions = (
		qq{select queue_create('$new', '{"retry_limit": 1, "lease": "1 h"}'), queue_grant('$new', 'web', 'pop'); insert into twin values ('$new', 1, true);
			select handler_set('$new', 'handle'), schedule_set('$new', 'nightly', '0 3 * * *')},
		qq{select flow_push(flow, '$new', to_json(i)) from flow_open('after', '0') as flow, generate_series(1, 2) as i},
		qq{select job_ack(lease_id, message_id, '1') from queue_pop('$new')},
		qq{select job_step(lease_id, message_id, 'first', '2'), job_report('$new', message_id, '3') from queue_pop('$new')});

	push @transactions, qq{select queue_set('$changed', 'retry_limit', '9'), queue_revoke('$changed', 'web', 'pop');
		update twin set retry_limit = 9, web_pops = false where queue = '$changed';
		select handler_set('$changed', 'handle', workers => 2), schedule_set('$changed', 'nightly', '0 4 * * *')} if $n > 1;
	push @transactions, qq{select queue_rename('$renamed', 'was_$renamed'); update twin set queue = 'was_$renamed' where queue = '$renamed'} if $n > 2;
	push @transactions, qq{select queue_drop('was_$dropped'); delete from twin where queue = 'was_$dropped'} if $n > 3;
	$node->sql(join '', 'set role billing;', map { "begin; $_; commit;" } @transactions);

	# The row of a queue that a push has created is written late in the commit, if the transaction has changed no table.
	$node->sql("set role billing; select queue_push('pushed_$n', '0'); insert into twin select queue, (options->>'retry_limit')::int, false from qlog_queues where queue = 'pushed_$n'");
	return;
}

sub rows_of { return $node->sql("select t::text from only $_[0] as t order by 1") }

sub open_transaction
{
	my $session = QlogWire->to($node);

	$session->query('begin; select');
	return $session;
}

my $round = 0;
work(++$round) foreach 1 .. 3;

my @tables = split /\n/, $node->sql('select relname from repack.tables where pkid is not null');
my $blocker = open_transaction();
my $log = $node->basedir . '/pg_repack.log';
my $repack = IPC::Run::start([ 'pg_repack', '--dbname', 'postgres', '--host', $node->host, '--port', $node->port ], '<', \undef, '>', $log, '2>&1');
my %seen;

foreach (@tables)
{
	my $table;

	# pg_repack builds the indexes of the copy just before it waits.
	$node->wait_until(
		sub {
			($table) = grep { !$seen{$_} } split /\n/, $node->sql(q{select relname from repack.tables where to_regclass('repack.index_' || pkid) is not null});
			return defined $table;
		},
		'the next copy');
	my $file = $node->sql("select pg_relation_filenode('$table')");
	my $copied = rows_of($table);

	work(++$round);
	my $rows = rows_of($table);
	$seen{$table} = $rows eq $copied ? 'unchanged' : 'changed';

	# The next transaction is too young for this table, and holds up the next one.
	my $next = open_transaction();
	$blocker->close;
	$blocker = $next;
	$node->poll_sql("select pg_relation_filenode('$table') <> $file");
	is(rows_of($table), $rows, "$table is repacked, and keeps its rows");
}
$blocker->close;
ok($repack->finish, 'pg_repack succeeds') or diag slurp_file($log);
is(join(' ', grep { $seen{$_} eq 'unchanged' } sort keys %seen), '_qlog_jobs.restored_queues', 'each table was changed meanwhile, but for the one that only a restore writes');

$node->sql('create database copy');
command_ok([ 'pg_dump', '--file', $node->basedir . '/dump.sql', $node->connstr('postgres') ], 'a dump is made');
$node->safe_psql('copy', '\i ' . $node->basedir . '/dump.sql', on_error_stop => 1);
is($node->safe_psql('copy', q{select queue, options->>'retry_limit', has_queue_privilege('web', queue, 'pop') from qlog_queues where queue <> 'after' order by queue collate "C"}),
	$node->sql('select * from twin order by queue collate "C"'), 'the dump has the queues and grants that the table has');

my $tasks = 'select queue, workers from qlog_handlers order by 1; select queue, schedule from qlog_schedules order by 1';
is($node->safe_psql('copy', $tasks), $node->sql($tasks), 'and the current handlers and schedules');

# No other code runs in the middle of a commit.
$node->sql(q{create function refuse() returns trigger language plpgsql as $$ begin raise 'fired'; end $$;
	create trigger repack_trigger after insert on qlog_dumped_queues for each row execute function refuse()});
is($node->sqlstate(q{select queue_create('last')}), undef, 'a trigger that only has the name of that of pg_repack is not called');

done_testing();
