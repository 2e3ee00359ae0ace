# A push beside the commit that frees its dedup id, and a COMMIT that reads a twin which only the WAL has so far.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', 'autovacuum = off', "qlog.log_flush_interval = '1min'");
my $wire = QlogWire->to($node);
my $pid = $wire->pid;
my $n = 0;

sub waiting { return $node->sql("select string_agg(payload::text, ' ' order by payload::text) from qlog_messages where queue = '$_[0]' and state <> 'dead'") }

sub let_go
{
	my ($session) = @_;
	my $file = $node->data_dir . '/pgsql_tmp.qlog_go_on';

	append_to_file($file, '');
	$session->finish;
	unlink $file;
	return;
}

# Return a new queue.
sub create
{
	my ($until) = @_;

	$n++;
	$node->sql(qq{select queue_create('u$n', '{"dedup_until": "$until"}')});
	return "u$n";
}

# End the job of a queue and stop once its row shows. Then run a statement, until it is over or waits for that commit.
sub beside_end
{
	my ($queue, $end, $sql) = @_;

	$node->sql("select queue_push('$queue', '1', dedup_id => 'job')");
	my $session = $node->stop_at('commit-event-before-settle', "insert into done values ($n); " . $end =~ s/QUEUE/'$queue'/r);

	is($node->sql("select count(*) from done where n = $n"), 1, 'the row of the job shows');
	$wire->send_query("$sql /* $n */");
	$node->poll_sql("select query like '%/* $n */' and (state = 'idle' or wait_event_type = 'Lock') from pg_stat_activity where pid = $pid");
	let_go($session);
	$wire->result;
	return;
}

my %ends = (
	'an ack' => [ 'done', 'select from queue_pop(QUEUE, auto_ack => true)' ],
	'a reject' => [ 'done', 'select queue_reject(lease_id) from queue_pop(QUEUE)' ],
	'a purge' => [ 'done', 'select queue_purge(QUEUE)' ],
	'a delete' => [ 'done', 'delete from qlog_messages where queue = QUEUE' ],
	'a delete within the window' => [ 'window', 'delete from qlog_messages where queue = QUEUE' ]);

foreach my $how (sort keys %ends)
{
	my ($until, $end) = @{ $ends{$how} };
	my $queue = create($until);

	beside_end($queue, $end, "select queue_push('$queue', '2', dedup_id => 'job')");
	is(waiting($queue), 2, "a push after $how is stored");

	# The COMMIT of a purge waits for transactions with dedup ids.
	next if $how eq 'a purge';
	$queue = create($until);
	$wire->query("begin; select queue_push('$queue', '2', dedup_id => 'job', on_duplicate => 'replace')");
	beside_end($queue, $end, 'commit');
	is(waiting($queue), 2, 'so is a replacement whose COMMIT comes after it');
}

# A replacement that its transaction deletes takes the twin along, which COMMIT must read.
my $queue = create('done');
$wire->query("begin; select queue_delete('$queue', array[queue_push('$queue', '2', dedup_id => 'job', on_duplicate => 'replace')])");
$node->sql("insert into t values (2); select queue_push('$queue', '1', dedup_id => 'job')");
is($wire->query('commit')->{error}, undef, 'a record that is not written yet is not taken for damage');
is(waiting($queue), '', 'and the twin is deleted');

done_testing();
