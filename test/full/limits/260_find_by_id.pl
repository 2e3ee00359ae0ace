# Finding a message by its id reads little, wherever it lies, and whatever has become of the indexes of ids.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.segment_size = '1MB'", 'qlog.default_replication = none', "qlog.checkpoint_timeout = '100ms'" ]);

# About 12 MB: one large transaction, single pushes to many keys, dedup ids, delayed messages, and ids from the past and the future.
$node->sql(
	q{select queue_create('q');
	create table ids (kind text, n int, id uuid); create table ledger (message_id uuid primary key);
	create function body(n int) returns text language sql as $$ select to_json(n || ' ' || md5(n::text) || md5('a' || n) || md5('b' || n))::text $$;
	create function imported(id uuid, n int) returns uuid language sql as $$
		select id from queue_import('q', json_populate_record(null::qlog_export_row, json_build_object('message_id', id, 'payload', body(n)::json)), 'ledger') $$;
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;
	insert into ids values ('future', 1, imported('7fffffff-0000-7000-8000-000000000001', 1));
	insert into ids select 'bulk', n, queue_push('q', body(n)) from generate_series(1, 80000) n;
	insert into ids select 'keyed', n, queue_push('q', body(n), 'k' || n % 100) from generate_series(1, 3000) n;
	insert into ids select 'dedup', n, queue_push('q', body(n), dedup_id => n::text) from generate_series(1, 3000) n;
	insert into ids select 'delayed', n, queue_push('q', body(n), delay => '1 h') from generate_series(1, 3000) n;
	insert into ids values ('past', 1, imported('01000000-0000-7000-8000-000000000001', 1));
	delete from ids where n % 499 <> 1});
my $sample = $node->sql('select count(*) from ids');
my $directory = $node->qlog_dir . '/' . $node->sql("select directory from qlog_queues where queue = 'q'");
my $found = "select count(*) from ids, queue_peek_message('q', id) where payload::text = body(n)";
my $joined = "select count(*) from ids, lateral (select * from qlog_messages where queue = 'q' and message_id = id offset 0) m where payload::text = body(n)";

sub indexes { return glob "$directory/*.qids"; }

my $closed = $node->sql("select count(*) from qlog_files where file like (select directory || '/%' from qlog_queues) and state = 'closed'");
cmp_ok($closed, '>=', 7, "$closed closed files");
$node->wait_until(sub { (() = indexes()) >= $closed }, 'indexes of ids');
is($node->sql($found), $sample, 'queue_peek_message finds every kind of message');
is($node->sql($joined), $sample, 'and so does qlog_messages');

# The most bytes that one call reads. The first call of a session also reads the heads of the indexes.
sub most_read
{
	my ($call) = @_;
	my $session = QlogWire->to($node);
	my $most = 0;

	$session->value(sprintf $call, '00000000-0000-7000-8000-000000000000');
	foreach my $id (split /\n/, $node->sql('select id from ids order by md5(id::text) limit 40'))
	{
		my $before = $session->value('select bytes_read()');

		$session->value(sprintf $call, $id);
		my $bytes = $session->value('select bytes_read()') - $before;
		$most = $bytes if $bytes > $most;
	}
	$session->close;
	return $most;
}

foreach my $call ("select count(*) from queue_peek_message('q', '%s')", "select count(*) from qlog_messages where message_id = '%s'",
	"select queue_cancel('q', overlay('%s' placing '00000000' from 29)::uuid)")
{
	my $bytes = most_read($call);

	cmp_ok($bytes, '<', 300_000, "$bytes bytes at most: $call");
}

# An index is only a copy.
my %harm = (
	'a wrong byte in each last block' => sub { QlogNode::patch($_, (-s) - 5, "\xa5") foreach indexes() },
	'wrong heads' => sub { QlogNode::patch($_, 50, "\xa5\x5a") foreach indexes() },
	'files cut short' => sub { truncate $_, (-s) - 16 or die foreach indexes() },
	'files that have changed places' => sub { my @all = indexes(); rename $all[$_], $all[ $_ - 1 ] or die foreach 1 .. $#all },
	'no files' => sub { unlink indexes() });
foreach my $what (sort keys %harm)
{
	$harm{$what}->();
	is($node->sql($found), $sample, "all are found despite $what");
}
cmp_ok(most_read("select count(*) from queue_peek_message('q', '%s')"), '<', 300_000, 'and the indexes are written again');

# A session follows the log as it grows and rolls, and as reclaim rewrites or removes its files.
my $session = QlogWire->to($node);
my $missed = 0;
foreach my $round (1 .. 12)
{
	my $id = $node->sql("select max(queue_push('q', body(n), 'more')::text) from generate_series(1, $round * 300) n");

	$missed += 1 - $session->value("select count(*) from queue_peek_message('q', '$id')");
}
is($missed, 0, 'a session finds what was pushed since its last search');
is($session->value($found), $sample, 'and all the rest');
my $bytes = "select sum(bytes) from qlog_files where file like (select directory || '/%' from qlog_queues) and state = 'closed'";
my $before = $node->sql($bytes);
$node->sql("select queue_purge('q', ''), queue_purge('q', 'more'); delete from ids where kind not in ('keyed', 'delayed');
	select queue_set('q', 'dedup_window', '0'); select qlog_checkpoint(true)");
$sample = $node->sql('select count(*) from ids');
$node->poll_sql("select ($bytes) < $before / 3 from qlog_checkpoint(true)");
is($session->value($found), $sample, 'after reclaim it finds those that are left');
$session->close;
ok($node->wait_until(sub { !grep { !-e s/qids$/qlog/r } indexes() }), 'an index goes with its file');

$node->kill9_everything;
$node->start;
is($node->sql($joined), $sample, 'they are found after a crash');
is($node->sql("select count(*) from ids where queue_cancel('q', id)"), $sample, 'and can be cancelled');
is($node->sql($joined), 0, 'after which none is found');
unlike(slurp_file($node->logfile), qr/qids/, 'nothing complains of the indexes');

done_testing();
