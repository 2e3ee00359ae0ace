# The rows of a dump may be deleted, masked and reordered. Contradictions are refused, and no rows harm the server.

use strict;
use warnings;

use List::Util qw(first shuffle);
use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none' ]);
my $drop_queues = "select queue_drop(queue) from qlog_queues;\n";
my $states = q{select queue, consumer_group, message_id, state = 'dead', attempt from qlog_messages order by 1, 2, 3, 4};

note "QLOG_SEED=$seed";
srand $seed;
fill_states($node, 'postgres');
$node->sql(q{select queue_drop(queue) from qlog_queues where queue not in ('mixed', 'numbered')});
my $contents = contents_of($node, 'postgres');
my $expected_states = $node->sql($states);
my ($begin, @rows) = rows_of(run_tool($node, qw(pg_dump postgres))->{output});
my $end = pop @rows;
my @queues = grep { $_->{kind} eq 'queue' } @rows;
my @messages = grep { $_->{kind} eq 'message' } @rows;

sub run_script { my ($script, @options) = @_; return run_tool($node, qw(psql -Xq -v VERBOSITY=verbose), @options, \$script) }
sub restore { return run_script($drop_queues . copy_of($begin, @_, $end), 'postgres')->{errors} }

restore(shuffle @rows);
is_deeply(contents_of($node, 'postgres'), $contents, 'the order of the rows does not matter');

my %is_deleted = map { $_->{message_id} => 1 } grep { $_->{ordinal} % 2 == 0 } @messages;
like(restore(grep { !$is_deleted{ $_->{message_id} } } @rows), qr/WARNING: .* has only \d+ of/, 'a restore counts the deleted rows');
is_deeply(
	[ split /\n/, $node->sql($states) ],
	[ grep { !$is_deleted{ (split /\|/)[2] } } split /\n/, $expected_states ],
	'deleting rows omits exactly their messages');

foreach my $mask ('"masked"', '\N')
{
	restore(@queues, map { +{ %$_, payload_bytes => '\N', map { $_ => $mask } qw(payload headers partition dedup_id) } } @messages);
	is($node->sql($states), $expected_states, "masking payloads, keys and dedup ids with $mask loses no message");
}

my $plain = first { $_->{state} eq 'ready' && $_->{groups} eq '\N' && $_->{payload} ne '\N' } @messages;
my %contradictions = (
	'an unknown kind' => { kind => 'letter' },
	'an unknown state' => { state => 'done' },
	'an undefined queue' => { queue => 'other' },
	'an undefined group' => { groups => '{"other": {"state": "done"}}' },
	'an ordinal that is taken' => { ordinal => $plain->{ordinal} },
	'no id' => { message_id => '\N' },
	'an id that no push makes' => { message_id => '00000000-0000-4000-8000-000000000000' },
	'two payloads' => { payload_bytes => 'x' },
	'a delay without its time' => { state => 'delayed' },
	'a due time without a delay' => { deliver_at => '2999-01-01' },
	'a dead letter without its group' => { state => 'dead' },
	'a ready message that is dead' => { groups => '{"": {"state": "dead"}}' },
	'negative attempts' => { groups => '{"": {"state": "retry", "attempts": -1}}' });
foreach my $name (sort keys %contradictions)
{
	like(restore(@rows, { %$plain, ordinal => 1000, %{ $contradictions{$name} } }), qr/ERROR: +22023/, "a row with $name is refused");
}
like(run_script(copy_of({ %$begin, details => '{"version": 2}' }, $end), 'postgres')->{errors},
	qr/does not know the version/, 'a later version of the format is refused');
is($node->sql('select count(*) from qlog_queues'), 0, 'a refused restore creates no queue');
is(restore(@queues, map { +{ %$_, details => '{"added_later": [1]}' } } @messages), '', 'unknown fields are ignored');

# The format is frozen, so these rows must restore in every later release.
run_script("create extension qlog_dump_messages;\n" . $drop_queues . slurp_file("$ENV{TEST_INPUTS}/test/stored/dumped_messages_1.sql"), 'postgres');
is( $node->sql(q{select consumer_group, partition, coalesce(payload::text, payload_bytes::text), state, attempt
	             from qlog_messages order by message_id, consumer_group}),
	join("\n", '|ann|1|retrying|2', '|bob|\x00ff|ready|0', 'audit|bob|\x00ff|delayed|0', '||3|delayed|0', 'audit||3|delayed|0',
		'audit|eve|4|dead|1', 'audit||5|ready|2'),
	'the rows of version 1 are restored');

# An ordinary role restores rows with random values, and then uses whatever it has got.
my @times = ('\N', '4713-01-01 BC', '1970-01-01 00:00+00', '2001-01-01', '2999-01-01', '294276-12-30', 'infinity');
my @numbers = (0, 1, 2, 3, 16, 17, 16384, 2**31 - 2);

sub one_of { return $_[ rand @_ ] }

sub random_groups
{
	my ($row) = @_;
	my $state = $row->{state} eq 'dead' ? 'dead' : one_of(qw(done ready leased retry exhausted postponed));
	my @fields = (
		(map { qq{"$_": } . one_of(@numbers) } qw(attempts spared_failures max_batch position)),
		'"failure": "' . one_of(qw(rejected nacked crash unreadable lasting_conflict)) . '"',
		'"due_at": "' . one_of(@times[ 1 .. 5 ]) . '"');

	return sprintf '{"%s": {%s}}', one_of('', 'audit'), join ', ', qq{"state": "$state"}, grep { rand() < 0.4 } @fields;
}

my %draw = (
	groups => \&random_groups,
	queue => sub { one_of(qw(mixed numbered closed)) },
	ordinal => sub { one_of(0, 100 + int rand 1000, '9223372036854775807') },
	message_id => sub { one_of(one_of(@messages)->{message_id}, map { "ffffffff-ffff-${_}fff-bf0f-ffffffffffff" } 7, 8) },
	partition => sub { one_of('\N', '', 'key2', 'x' x 255, 'x' x 256) },
	state => sub { one_of(qw(ready delayed dead)) },
	dedup_id => sub { one_of('\N', '', 'id1', 'x' x 1024, 'x' x 1025) },
	headers => sub { one_of('\N', 'null', '[]') },
	details => sub { one_of('[]', '{"only_group": "audit"}', '{"only_group": "gone"}', '{"earlier_attempts": 2147483647}') },
	map { $_ => sub { one_of(@times) } } qw(pushed_at deliver_at expires_at));

$node->sql($drop_queues . q{create role clerk login; grant create on database postgres to clerk; select queue_create('closed')});
my $rounds = $ENV{QLOG_ROUNDS} // sized(60, 2000);
my $script = '';
foreach my $round (1 .. $rounds)
{
	my @edited = map { +{%$_} } grep { rand() < 0.8 } @messages;

	foreach my $column ('groups', map { one_of(sort keys %draw) } 1 .. 2)
	{
		my $row = one_of(@edited);

		$row->{$column} = $draw{$column}->($row);
	}
	$script .= $drop_queues . copy_of($begin, @queues, { %{ $queues[0] }, queue => 'closed' }, @edited, $end) . q{
		select 'was accepted' from qlog_queues where queue = 'mixed';
		select * from qlog_messages;
		select queue_nack(lease_id, array[message_id]) from queue_pop('mixed', 5);
		select queue_redrive('mixed');
		select queue_pop('mixed', 100, 'audit', auto_ack => true);
		select queue_pop('numbered', 100, auto_ack => true);
		select count(*) from qlog_health;
		};
}
my $result = run_script($script, qw(-U clerk postgres));
my $accepted = () = $result->{output} =~ /was accepted/g;

note "$accepted of $rounds edited dumps were accepted";
is($result->{status}, 0, 'the session survives all edited dumps');
cmp_ok($accepted, '>', $rounds / 10, 'many edited dumps are accepted');
is(join("\n", $result->{errors} =~ /(ERROR: +XX.*)/g), '', 'no edited dump causes an internal error');
is($node->sql(q{select count(*) from qlog_messages where queue = 'closed'}), 0, 'no row reaches the queue of another role');
like(read_dump(begin_dump($node, 'postgres')), qr/^\d+$/, 'the entries of all these restores can be replayed');

$node->stop;
done_testing();
