# Whatever a queue may hold can be dumped and restored. Each queue here is at a limit.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogSize;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

# Copies a database by dump and restore, and returns the errors and warnings.
sub copy_database
{
	my ($database) = @_;
	my $file = $node->basedir . '/dump.sql';
	my $errors = run_tool($node, qw(pg_dump -f), $file, $database)->{errors};

	$node->sql("create database ${database}_copy");
	return $errors . run_tool($node, qw(psql -Xq -v ON_ERROR_STOP=1 -f), $file, "${database}_copy")->{errors};
}

# Runs these transactions in a new database, and checks that its copy is the same.
sub survives_dump
{
	my ($database, $name, @transactions) = @_;

	$node->safe_psql(new_database($node, $database), join ";\n", @transactions);
	is(copy_database($database), '', "$name: the restore says nothing");
	return ok(join("\n", @{ contents_of($node, "${database}_copy") }) eq join("\n", @{ contents_of($node, $database) }), "$name: the copy is the same");
}

sub named_groups
{
	my ($queue, $count) = @_;

	return "select queue_subscribe('$queue', rpad(n::text, 255, '\"')) from generate_series(1, $count) as n";
}

# Each group gets a dead letter, a retry, a waiting message and a delayed one.
sub each_state
{
	my ($queue) = @_;
	my $pop = "qlog_stat_consumer_groups as g, queue_pop('$queue', 1, g.consumer_group) where g.queue = '$queue'";

	return (
		"select queue_push('$queue', to_json(n), delay => case when n = 4 then interval '1 h' end) from generate_series(1, 4) as n",
		"select queue_reject(lease_id, reason => repeat('r', 2000)) from $pop",
		"select queue_release(lease_id, delay => '1 h') from $pop");
}

my @only_named = (q{select queue_create('named'), queue_unsubscribe('named', '')}, named_groups('named', 64), each_state('named'));
survives_dump('groups', '64 groups', @only_named, q{select queue_create('mixed')}, named_groups('mixed', 63), each_state('mixed'));

my $messages = copy_of(rows_of(run_tool($node, qw(pg_dump groups))->{output}));
is(run_tool($node, qw(psql -Xq -1 groups_copy), \"truncate qlog_dumped_messages;\n$messages")->{errors},
	'', 'queues that have 64 groups already take their messages');
is_deeply(contents_of($node, 'groups_copy'), contents_of($node, 'groups'), 'those queues are the same again');

# A queue is replaced by a copy in the same way when its replication is switched on.
$node->safe_psql('groups_copy', q{select queue_set('named', 'replication', 'none'); select queue_set('named', 'replication', 'auto')});
$node->stop('immediate');
$node->start;
is($node->safe_psql('groups_copy', q{select count(*) from qlog_messages where queue = 'named'}),
	$node->safe_psql('groups', q{select count(*) from qlog_messages where queue = 'named'}),
	'a queue with 64 named groups can switch its replication on');

survives_dump(
	'names', 'the longest names',
	q{select queue_push(repeat('\', 255), '1', repeat('''', 255), repeat(E'\t\001\002\n', 256), delay => d * interval '1 h')
	  from generate_series(0, 1) as d});

survives_dump(
	'sizes', 'the largest dead letter',
	q{select queue_push('large', '1', repeat('k', 255), repeat('d', 1024), to_json(repeat('x', 16 * 1024 * 1024 - 3)))},
	q{select queue_reject(lease_id, reason => repeat('r', 1024)) from queue_pop('large')}) if is_release_run();

survives_dump(
	'options', 'the highest options',
	q{select queue_create('highest', '{"lease": "365 d", "retry_limit": 1000000, "retry_delay": "365 d", "retry_delay_max": "365 d",
	  "dedup_window": "365 d", "delay": "365 d", "compression_level": 19, "trace_every": 1000000000, "partition_concurrency": 1000000,
	  "rate_limit": 100000000, "rate_period": "365 d", "retry_jitter": 100, "concurrency_limit": 1000000,
	  "partition_rate_limit": 100000000, "partition_rate_period": "1 min"}')},
	q{select queue_push('highest', '1', dedup_id => 'id', ttl => '36500 d')});

# The owner has no place among the grants.
$node->sql(q{do $$ begin for n in 1..1000 loop execute format('create role r%s', n); end loop; end $$});
survives_dump(
	'grants', '1,000 grants',
	q{select queue_push('shared', '1'), queue_revoke('shared', current_user::text, 'all')},
	q{select queue_grant('shared', 'r' || n, 'pop') from generate_series(1, 1000) as n});

# The owner restores a queue on which it has left itself no privilege.
$node->sql('create database modest owner r1');
$node->safe_psql(new_database($node, 'unprivileged'),
	q{select queue_push('own', '1'), queue_subscribe('own', 'audit'), queue_pause('own', 'both'), queue_owner('own', 'r1'), queue_revoke('own', 'r1', 'all')});
$node->safe_psql('modest', 'create extension qlog; alter role r1 login');
$messages = copy_of(rows_of(run_tool($node, qw(pg_dump unprivileged))->{output}));
is(run_tool($node, qw(psql -Xq -U r1 modest), \$messages)->{errors}, '', 'an owner without privileges restores its queue');
is_deeply(contents_of($node, 'modest'), contents_of($node, 'unprivileged'), 'that queue is the same');

# A stream that has outgrown its limit loses its oldest messages in any case.
$node->safe_psql(
	new_database($node, 'stream'), q{
	select queue_create('events', '{"retention_bytes": "20kB"}'), queue_unsubscribe('events', '');
	select queue_push('events', to_json(repeat('hello', 500) || n)) from generate_series(1, 200) as n;
	select queue_set('events', 'compression_level', '0')});
like(copy_database('stream'), qr/\A\S+ WARNING: .* exceed its retention_bytes/, 'a queue without groups only draws a warning for retention_bytes');

$node->stop;
done_testing();
