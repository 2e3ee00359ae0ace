# Whatever happens to a queue while it is read, the result is complete, or there is an error. A dump that cannot be so warns.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', 'fsync = off', 'max_connections = 20');
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
my $writer = QlogWire->to($node);

$writer->value('create extension pgmq; create foreign table copied (queue text, payload json) server queue_copy');

# A reader with a point is stopped there. The others are cursors that have fetched a row.
my %readers = (
	'qlog_messages' => [ "qlog_messages where queue = 'Q'", 900 ],
	'a table on queue_copy' => [ "copied where queue = 'Q'", 600 ],
	'a table of pgmq' => [ 'pgmq.q_Q', 600 ],
	'qlog_dead_letters' => [ "qlog_dead_letters where queue = 'Q'", 300 ],
	'qlog_delayed_messages' => [ "qlog_delayed_messages where queue = 'Q'", 300 ],
	'queue_export' => [ "queue_export('Q')", 600, 'export-after-row' ],
	'an export of dead letters' => [ "queue_export('Q', dead_letters => true)", 300, 'export-after-row' ],
	'queue_peek' => [ "queue_peek('Q', batch => 999)", 300, 'between-partitions' ]);
$_->[3] = QlogWire->to($node) foreach values %readers;

# Each change has the error that it causes, and the readers with another outcome.
my @changes = (
	[ "select queue_set('Q', 'replication', 'wal')", 40001 ],
	[ "select pgmq.drop_queue('Q')", 40001 ],
	[ "select queue_unsubscribe('Q', '', force => true)", 40001, queue_peek => 300 ],
	[ "select queue_seek('Q', '', to_time => '-infinity', force => true)", 40001, queue_peek => 300 ],
	[ "select queue_subscribe('Q', 'g'), queue_set('Q', 'ordered', 'true'), queue_pause('Q', 'both'), qlog_checkpoint()" ],
	[ "update qlog_messages set visible_at = now() + '2 days' where queue = 'Q' and state = 'delayed'" ],
	[ "update qlog_messages set visible_at = now() + '2 days' where queue = 'Q' and state = 'ready'", undef, qlog_delayed_messages => 600 ]);

while (my ($i, $change) = each @changes)
{
	my ($sql, $error, %other) = @$change;
	my $named = sub { return $_[0] =~ s/Q/q$i/gr };

	$writer->value($named->($_))
	  foreach "select pgmq.create_unlogged('Q')",
	  "select pgmq.send('Q', to_jsonb(n), case when n > 600 then 86400 else 0 end) from generate_series(1, 900) n",
	  "select queue_reject(min(lease_id)) from queue_pop('Q', 300)";

	# A drop would wait for the reader of its table.
	my @names = grep { $sql !~ /drop/ || !/pgmq/ } sort keys %readers;
	foreach (@readers{@names})
	{
		my ($source, undef, $point, $session) = @$_;
		my $offset = -s $node->logfile;

		if ($point)
		{
			$session->send_query($named->("set qlog.debug_stop = '$point'; select 1 from $source"));
			$node->wait_for_log(qr/\Q$point\E(?!')/, $offset);
		}
		else { $session->value($named->("begin; declare c cursor for select 1 from $source; fetch c")) }
	}
	$writer->value($named->($sql));
	append_to_file($go_on, '');
	foreach my $name (@names)
	{
		my (undef, $count, $point, $session) = @{ $readers{$name} };
		my $result = $point ? $session->result : $session->query('fetch all c');

		is($result->{error} // @{ $result->{rows} } + !$point, $other{$name} // $error // $count, "$name: $sql");
		$session->query('rollback');
	}
	unlink $go_on;
}

my $reader = QlogWire->to($node);
$writer->value(q{select queue_create('later', '{"replication": "none"}'), queue_push('later', '1')});
$reader->value('begin; declare c cursor for select 1 from qlog_messages; fetch c');
$writer->value("select queue_set('later', 'replication', 'wal')");
is($reader->query('fetch all c')->{error}, 40001, 'a queue is replaced before the scan reaches it');
$reader->query('rollback');

is( $node->sql("begin; select from queue_push('later', '2'); select from queue_pop('later', auto_ack => true); select from queue_subscribe('later', 'g', 'oldest');
		select payload from queue_export('later') union all select payload from queue_export('later', null, 'g'); rollback"),
	"1\n1", 'an export ignores the work of its transaction');

my $standby = QlogLine::standby('standby', $node);
my $remote = QlogWire->to($standby);
QlogLine::same($standby, $node, 'a standby');
$remote->value("begin; declare c cursor for select 1 from qlog_messages where queue = 'q0'; fetch c");
$writer->value("select queue_set('q0', 'replication', 'none')");
$standby->poll_sql("select not replicated from qlog_queues where queue = 'q0'");
is($remote->query('fetch all c')->{error}, 40001, 'loses a queue during a scan');
$standby->stop;

$node->sql('create database shop');
sub shop { return $node->safe_psql('shop', $_[0]) }
shop(q{create extension qlog; create extension pgmq; select pgmq.create('p'), pgmq.create('idle');
	create foreign table copied (payload json) server queue_copy options (queue 'p');
	select queue_push('p', '1', dedup_id => 'job'); select queue_pop('p', lease => '1 day'); select queue_push('p', '2', dedup_id => 'job', on_duplicate => 'replace')});
is(shop("select $_"), 2, "a running job that was replaced is not revived: $_")
  foreach "payload from queue_export('p')", 'payload from copied';
is(join(' ', run_tool($node, qw(pg_dump shop))->{output} =~ /^message\tp\t(?:[^\t]*\t){10}(\d)\t/mg), 2, 'nor by a dump');

# Returns what a program has printed as its errors and warnings.
sub told
{
	my @command = @_;

	IPC::Run::run(\@command, '>', \my $output, '2>', \my $errors) or die "@command failed";
	return $errors;
}

my $file = PostgreSQL::Test::Utils::tempdir() . '/dump';
my $holder = QlogWire->to($node, dbname => 'shop');

shop("select pgmq.send('p', '3'), pgmq.send('p', '4')");
my $snapshot = $holder->value('begin isolation level repeatable read read only; select pg_export_snapshot()');
shop("select pgmq.pop('p')");
shop("select pgmq.archive('p', 3)");
is(told('pg_dump', '-f', $file, '-d', $node->connstr('shop'), "--snapshot=$snapshot"), '', 'messages are finished during a dump');
$node->sql('create database restored');
$node->safe_psql('restored', "\\i $file");
is($node->safe_psql('restored', 'select msg_id from pgmq.q_p order by 1'), "2\n3\n4", 'the dump has them all the same');

done_testing();
