# A physical standby follows its primary over restarts, with large records and a torn stash, and keeps seeks and purges in order.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ "qlog.max_message_size = '4MB'" ]);
my $number = 0;

$node->sql("select queue_create('q'); create table t(n int primary key, len int)");
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
chmod 0700, $standby->qlog_dir or die $!;
$standby->start;

# Rows with messages of a few bytes and of three million, in turn.
sub joint
{
	my ($n) = @_;

	foreach my $i (1 .. $n)
	{
		my $len = 32 * ($i % 3 == 0 ? 94000 : $i);

		$number++;
		$node->sql("begin; insert into t values ($number, $len); select queue_push('q', json_build_object('n', $number, 'x', (select string_agg(md5(i::text || $number), '') from generate_series(1, $len / 32) i))::text); commit");
	}
	return;
}

sub segments { return glob $standby->qlog_dir . '/replication/stash.*' }

sub agrees
{
	my ($server) = @_;
	my $rows = $server->sql("select string_agg(n || ':' || len, ',' order by n) from t");
	my $messages = $server->sql(
		q{select string_agg((payload->>'n') || ':' || length(payload->>'x'), ',' order by (payload->>'n')::int)
		from queue_peek('q', batch => 1000000)});

	return $rows eq $messages ? $rows : "$rows against $messages";
}

joint(7);
QlogLine::same($standby, $node, 'following');
is(agrees($standby), agrees($node), 'a standby shows the messages of its rows');
is($standby->sql('select state, stash_bytes > 2000000 from qlog_stat_server'), 'standby|t', 'it tells its role, and the size of its stash');
is($node->sql('select state, stash_bytes from qlog_stat_server'), 'ready|0', 'and so does the primary');
my $size = $standby->sql('select stash_bytes from qlog_stat_server');

# Restarts read the stash again; a crash in the middle of a record leaves a torn tail.
$standby->restart;
QlogLine::replayed($standby, $node);
cmp_ok($standby->sql('select stash_bytes from qlog_stat_server'), '<', $size + 1000, 'a restart does not add to the stash');
joint(5);
$node->wait_for_catchup($standby);
$standby->kill9_everything;
open(my $fh, '>>', (segments())[-1]) or die $!;
binmode $fh;
print $fh pack('V', 5000000) . 'half of a record, then nothing';
close $fh;
$standby->start;
joint(4);
$node->wait_for_catchup($standby);

# Seeks, subscriptions and purges keep their place among the pushes and acks around them. In each queue, message 1 is
# acknowledged before the change and message 2 waits; 3 and the delayed 4 come after it, and then one more is acknowledged.
my %changes = (
	to_end => [ "queue_seek('to_end', '', to_end => true)", '4' ],
	anew => [ "queue_unsubscribe('anew', '', force => true), queue_subscribe('anew', '')", '4' ],
	purged => [ "queue_purge('purged')", '4' ],
	back => [ "queue_seek('back', '', '', 0)", '2,3,4' ],
	timed => [ "queue_seek('timed', '', to_time => (select pushed_at from queue_peek('timed')))", '3,4' ]);
foreach my $q (sort keys %changes)
{
	my $ack = "select queue_pop('$q', auto_ack => true)";

	$node->sql(qq{select queue_create('$q', '{"consumed_retention": "1 h"}');
		select queue_push('$q', '1'); $ack; select queue_push('$q', '2'); select $changes{$q}[0];
		select queue_push('$q', '3'); select queue_push('$q', '4', delay => '1 ms')});
	$node->poll_sql('select count(*) = 0 from qlog_delayed_messages');
	$node->sql($ack);
}
$node->wait_for_catchup($standby);

# Promotion.
my $expected = agrees($node);
$node->stop;
$standby->promote;
is(agrees($standby), $expected, 'promoted: every row has its message');
is_deeply([ segments() ], [], 'and the stash is gone');
is($standby->sql("select string_agg(payload::text, ',') from queue_pop('$_', 10)"),
	$changes{$_}[1], "promoted: queue $_ delivers what the primary would") foreach sort keys %changes;
$standby->sql("begin; insert into t values (1000, 1); select queue_push('q', '{\"n\": 1000, \"x\": \"y\"}'); commit");
$standby->kill9_everything;
$standby->start;
is(agrees($standby), "$expected,1000:1", 'work goes on, over a crash too');
$standby->stop;

done_testing();
