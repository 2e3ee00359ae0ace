# A condition on dedup_id reads little, and gives the same rows as a walk: in each state, after a kill, and on a standby.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

srand($ENV{SEED} // 1);
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ["qlog.segment_size = '1MB'"]);

$node->sql(
	q{create role pusher; select queue_create('q', '{"retry_delay": "1 h"}'), queue_subscribe('q', ''), queue_subscribe('q', 'g'), queue_grant('q', 'pusher', 'push');
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;});
$node->sql("select count(queue_push('q', to_json(md5(n::text) || md5('a' || n)), dedup_id => 'order ' || n, delay => '1 day')) from generate_series($_, 30000, 30) n") foreach 1 .. 30;
my $directory = $node->qlog_dir . '/' . $node->sql("select directory from qlog_queues where queue = 'q'");

sub indexes { return glob "$directory/*.qdup"; }

sub count_of { return "select count(*) from qlog_messages where queue = 'q' and consumer_group = '' and dedup_id = '$_[0]'"; }

is(scalar(() = indexes()), 0, 'pushes write no index');
is($node->sql(count_of('order 7')), 1, 'a search finds its message');
cmp_ok(scalar(() = indexes()), '>=', 2, 'and writes the indexes');

my $session = QlogWire->to($node);

sub bytes_for
{
	my $before = $session->value('select bytes_read()');

	$session->value($_[0]);
	return $session->value('select bytes_read()') - $before;
}

$session->value(count_of('order 8'));
cmp_ok(bytes_for(count_of('order 20000')) * 10, '<', bytes_for(count_of('order 20000') =~ s/dedup_id/dedup_id || ''/r), 'a search reads less than a tenth of a walk');
is($node->sql('set role pusher; ' . count_of('order 7')), 0, 'a role that may only push finds nothing');

my @names = ((map { "id $_" } 1 .. 12), 'long' x 60);

sub one_of { return $_[ rand @_ ]; }

sub push_one
{
	my ($name, $key, $delay, $rule) = (one_of(@names), one_of('null', "'a'", "'b'"), one_of('null', 'null', "'1 day'"), one_of('ignore', 'replace'));

	return "select queue_push('q', '1', dedup_id => '$name', partition => ${key}::text, delay => ${delay}::interval, on_duplicate => '$rule')";
}

sub change_one
{
	my ($group, $name) = (one_of('', 'g'), one_of(@names));

	return one_of(
		(map { "select $_(lease_id) from queue_pop('q', 1, '$group')" } qw(queue_ack queue_reject queue_nack)),
		"select from queue_pop('q', 1, '$group', lease => '1 h')",
		"select queue_redrive('q', '$group', 1)",
		"delete from qlog_messages where queue = 'q' and dedup_id = '$name'",
		"update qlog_messages set visible_at = now() + '1 h' where queue = 'q' and dedup_id = '$name' and state <> 'dead'",
		"select queue_set('q', 'dedup_window', '" . one_of('0', '1 h') . "')");
}

my ($rows, %states) = (0);

# The expression hides the column from the planner.
sub finds_same
{
	my ($client, @wanted) = @_;
	my $list = join ', ', map { "'$_'" } @wanted;
	my ($found, $walked) = map {
		$client->value("select string_agg(concat_ws(' ', state, consumer_group, partition, message_id, dedup_id), ',' order by message_id, consumer_group, state, place)
			from qlog_messages where queue = 'q' and $_ in ($list)") // ''
	} 'dedup_id', "dedup_id || ''";

	$rows++, $states{ s/ .*//r } = 1 foreach split /,/, $walked;
	return $found eq $walked || !diag("$list: $found\ninstead of $walked");
}

foreach my $round ('before', 'after')
{
	my $wrong = 0;

	foreach (1 .. 30)
	{
		$session->value($_) foreach push_one(), change_one(), push_one(), change_one();
		$session->value($_) foreach 'begin', push_one();
		$wrong++ unless finds_same($session, one_of(@names), one_of(@names, '', 'none'), one_of(@names, 'order 5'));
		$session->value('rollback');
	}
	is($wrong, 0, "searches agree with walks $round a kill");
	$node->kill9_everything;
	$node->start;
	$session = QlogWire->to($node);
}
is_deeply([ sort keys %states ], [qw(dead delayed leased ready retrying uncommitted)], "the $rows rows had every state");

my $standby = $node->synchronous_standby('standby');
$node->sql("select queue_push('q', '1', dedup_id => 'newest')");
$standby->poll_sql(count_of('newest') =~ s/count\(\*\)/count(*) = 1/r);
ok(finds_same(QlogWire->to($standby), @names, 'order 9'), 'a standby finds the same');

is(($node->qlog_dump('--verify'))[0], 0, 'qlog_dump verifies the indexes');
like(($node->qlog_dump((indexes())[0]))[1], qr/dedup_index/, 'and prints one');
QlogNode::patch($_, -s ($_) - 100, 'x' x 100), QlogNode::patch($_, 40, 'x') foreach indexes();
is($node->sql(count_of('order 29999')), 1, 'a damaged index is built again');

# The indexes go with their files.
my ($oldest) = indexes();
$standby->stop;
$node->sql("alter system reset synchronous_standby_names; select pg_reload_conf()");
$node->sql("select queue_set('q', 'dedup_window', '0')");
$node->sql("delete from qlog_messages where queue = 'q'");
$node->wait_until(sub { $node->sql('select qlog_checkpoint()'); !-e $oldest }, 'the removal of an index');
ok(!-e $oldest, 'an index is erased with its messages');

done_testing();
