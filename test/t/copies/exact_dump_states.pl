# Messages in every state come back from each format of pg_dump, and last as pushed ones do.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $standby = $node->synchronous_standby('standby');
my $dir = PostgreSQL::Test::Utils::tempdir;

fill_states($node, new_database($node, 'shop'));
$node->safe_psql(
	'shop', q{
	create extension pgmq;
	select pgmq.create('of_pgmq');
	select pgmq.send('of_pgmq', to_jsonb(n)) from generate_series(1, 5) as n;
	create foreign table mixed_copy (payload json, payload_bytes bytea) server queue_copy options (queue 'mixed')});
$node->safe_psql('shop', q{select queue_push('odd', '1', dedup_id => E'\\x01\\x02\\\\N \\t')});
my $expected = contents_of($node, 'shop');

sub restores_ok
{
	my ($database, $name, @command) = @_;

	is(run_tool($node, @command, '-d', $database)->{errors}, '', "$name: the restore says nothing");
	return is_deeply(contents_of($node, $database), $expected, "$name: all queues and messages are equal");
}

my %ways = (
	plain => [ [], [qw(psql -Xq -f)] ],
	inserts => [ ['--column-inserts'], [qw(psql -Xq -f)] ],
	custom => [ [qw(-Fc --serializable-deferrable)], [qw(pg_restore --single-transaction)] ],
	tar => [ ['-Ft'], ['pg_restore'] ],
	jobs => [ [qw(-Fd -j2)], [qw(pg_restore -j3)] ]);
foreach my $way (sort keys %ways)
{
	my ($options, $restore) = @{ $ways{$way} };

	run_tool($node, 'pg_dump', @$options, '-f', "$dir/$way", 'shop');
	$node->sql("create database $way");
	restores_ok($way, $way, @$restore, "$dir/$way");
}
restores_ok('tar', '--clean', 'pg_restore', '--clean', '--if-exists', "$dir/tar");

# pg_restore --jobs may load the definitions first.
my @entries = split /^/, run_tool($node, 'pg_restore', '--list', "$dir/custom")->{output};
append_to_file("$dir/list", join '', (grep { !/TABLE DATA \S+ qlog_dumped_messages/ } @entries), grep { /TABLE DATA \S+ qlog_dumped_messages/ } @entries);
$node->sql('create database late');
restores_ok('late', 'the messages after the definitions', 'pg_restore', '-L', "$dir/list", "$dir/custom");
is($node->safe_psql('late', 'select count(left_behind) from qlog_dumped_queues'), 0, 'no queue is said to lack its messages');

my @rows = rows_of(slurp_file("$dir/plain"));
is(scalar(grep { $_->{queue} eq 'of_pgmq' } @rows), 0, 'a queue of pgmq has its rows in the table of pgmq');
is(scalar(rows_of(run_tool($node, 'pg_dumpall')->{output} =~ s/.*\\connect shop//sr)), scalar(@rows), 'pg_dumpall has the same rows');

run_tool($node, 'pg_dump', '-f', "$dir/again", 'plain');
$node->sql('create database again');
restores_ok('again', 'the dump of a restored database', qw(psql -Xq -f), "$dir/again");

# The shared state serves until the queues change. A replay then goes on with the next row.
$node->safe_psql(new_database($node, 'changing'), join ';', (q{select queue_push('mail', to_json(n)) from generate_series(1, 100) as n}) x 30);
my $reader = begin_dump($node, 'changing');
my $filter = $reader->value(q{select f from pg_extension, unnest(extcondition) as f where f ~ 'qlog.dumped_messages'});
$reader->value("declare dumped cursor for select * from public.qlog_dumped_messages $filter");
my @fetched = @{ $reader->query('fetch 500 from dumped')->{rows} };
$node->safe_psql('changing', q{select queue_purge('mail'); select queue_push('mail', '0')});
push @fetched, @{ $reader->query('fetch all from dumped')->{rows} };
$reader->close;
is_deeply([ map { $_->[12] // $_->[0] } @fetched ], [ 'begin', 'queue', (1 .. 100) x 30, 'end' ], 'a change during the read costs no row, and doubles none');

$node->wait_for_catchup($standby);
$standby->promote;
is_deeply(
	contents_of($standby, 'late', q{queue <> 'renamed'}),
	contents_of($node, 'late', q{queue <> 'renamed'}),
	'a promoted standby has the restored messages of the replicated queues');
is( read_dump(begin_dump($standby, 'late')),
	scalar(grep { $_->{kind} eq 'message' && $_->{queue} ne 'renamed' } @rows),
	'a dump right after the promotion has them too');
$standby->stop;
$node->sql(q{alter system set synchronous_standby_names = ''; select pg_reload_conf()});

sub goes_on_ok
{
	my ($database, $when) = @_;

	# These dedup ids belong to a ready message, a delayed one and a dead letter.
	$node->safe_psql(
		$database, q{
		select queue_push('unique', '0', dedup_id => 'id1'), queue_push('unique', '0', 'key4', 'id10');
		select queue_push('mixed', '0', dedup_id => 'id5')});
	is_deeply(contents_of($node, $database), $expected, "$when, the dedup ids keep duplicates out");
	is($node->safe_psql($database, q{select right(queue_push('numbered', '0')::text, 4)}), '0004', "$when, the counter goes on");
	return is($node->safe_psql($database, q{select count(*) from qlog_health where severity = 'critical' and queue <> 'full'}),
		0, "$when, nothing is critical");
}

goes_on_ok('plain', 'after the restore');
$node->kill9_everything;
$node->start;
goes_on_ok('again', 'after a crash');

# A running job returns without losing an attempt, and a retry keeps the attempts that it has used.
new_database($node, 'running');
$node->safe_psql(
	'running', q{
	select queue_create('mail', '{"retry_limit": 1, "retry_delay": "0 s"}');
	select queue_push('mail', '1', 'first'), queue_push('mail', '2', 'second');
	select queue_nack(lease_id) from queue_pop('mail', partition => 'second');
	select queue_pop('mail', partition => 'first'), queue_pop('mail', partition => 'second')});
run_tool($node, qw(psql -Xq running), \run_tool($node, qw(pg_dump --clean running))->{output});
is( $node->safe_psql(
		'running', q{
		select attempt, queue_nack(lease_id) is not null from queue_pop('mail', partition => 'first');
		select attempt, queue_nack(lease_id) is not null from queue_pop('mail', partition => 'second')}),
	"1|t\n2|t",
	'leased messages are delivered again as the same attempt');
ok($node->poll_query_until('running', q{select string_agg(payload::text, ' ') = '2' from qlog_dead_letters}),
	'the attempts before the dump count against retry_limit');

$node->stop;
done_testing();
