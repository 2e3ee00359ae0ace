# The store of traces: restarts, damage, failing writes, a full buffer, and the limits of size and age.

use strict;
use warnings;

use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ["qlog.trace_max_size = '1MB'"]);
my $dir = $node->qlog_dir . '/traces';

sub files { my @files = sort glob "$dir/*.qtrc"; return @files }
sub written { return $node->poll_sql('select buffered_bytes = 0 from qlog_stat_traces') }
sub story { return $node->sql("select string_agg(event, ' ') from queue_traces(message_id => '$_[0]')") }
sub push_one { return $node->sql("select queue_push('q', '1')") }
sub push_many { return $node->sql("select count(*) from queue_push_batch('q', array_fill('1'::text, array[$_[0]]))") }

$node->sql(q{select queue_create('q', '{"trace_every": 1, "lease": "1 h"}')});
my $first = push_one();
my $lease = $node->sql("select lease_id from queue_pop('q')");
$node->poll_sql("select pid is not null from qlog_stat_workers where role = 'sweeper'");
$node->restart;
is(story($first), 'pushed delivered', 'a shutdown stores the buffer');
$node->sql("select queue_ack($lease)");
is(story($first), 'pushed delivered acked', 'an answer finds its delivery across a restart');

# A push that is rolled back leaves its dedup id to the next.
my $session = $node->background_psql('postgres');
my $loser = $session->query_safe("begin; select queue_push('q', '1', dedup_id => 'x')");
$session->query_safe('rollback');
$session->quit;
my $winner = $node->sql("select queue_push('q', '1', dedup_id => 'x')");
is(story($winner) . '/' . story($loser), 'pushed/', 'a push that is rolled back leaves no event');

$node->sql('create database other');
is($node->safe_psql('other', 'create extension qlog; select count(*) from queue_traces()'), 0, 'another database sees nothing');

written();
$node->kill9_everything;
append_to_file((files())[-1], substr(slurp_file((files())[0]), 0, 60));
$node->start;
my (undef, $out, $err) = $node->psql('postgres', 'select count(*) from queue_traces()');
is("$out$err", 4, 'written events survive a crash, and a torn block is ignored');
QlogNode::patch((files())[0], 20, 'damage');
(undef, $out, $err) = $node->psql('postgres', 'select message_id from queue_traces()');
is($out, $winner, 'damage hides only its own file');
like($err, qr/WARNING:  skipped unreadable traces.*r00000001.qtrc/s, 'and is reported');

chmod 0500, $dir;
my $lost = push_one();
$node->poll_sql("select last_error ~ 'could not store traces' from qlog_stat_workers where role = 'sweeper'");
is($node->sql("select dropped, payload from qlog_stat_traces, queue_peek_message('q', '$lost')"), '1|1',
	'a failed write costs the event, not the message');
is($node->sql(q{select severity, detail from qlog_health where finding = 'traces_dropped'}), 'info|The traces lack 1 event.', 'the gap is a finding');
ok($node->poll_sql(q{select count(*) = 1 from qlog_health where finding = 'duty_failing' and severity = 'warning' and detail ~ '"sweeper".*could not store traces'}),
	'and so is the failure');
chmod 0700, $dir;
unlink files();

# Without the writer, the buffer overflows. While the writer catches up, each search must find the same events.
$node->sql("alter system set qlog.trace_max_size = '8MB'");
$node->reload;
my $sweeper = $node->sql("select backend_type from pg_stat_activity join qlog_stat_workers using (pid) where role = 'sweeper'");
$node->freeze($sweeper);
is(push_many(30000), 30000, 'commits go on while the writer is stuck') foreach 1, 2;
my ($events, $kept) = split /\|/, $node->sql('select events, events - dropped from qlog_stat_traces');
ok($events == 60001 && $kept > 30000 && $kept < 40000, "the buffer kept $kept events and counted the others");
$session = $node->background_psql('postgres');
$node->thaw;
is($session->query_safe('select count(*), count(distinct message_id) from queue_traces(batch => 100000)'),
	"$kept|$kept", 'a search sees each event once') foreach 1, 2;
$session->quit;
written();
is($node->sql("select last_error from qlog_stat_workers where role = 'sweeper'"), '', 'the writer has recovered');
is($node->sql(q{select count(*) from qlog_health where finding = 'duty_failing'}), 0, 'and no duty is failing');
is( $node->sql(q{select array(select message_id from queue_traces(batch => 700) order by at desc, 1 desc)
		= array(select message_id from queue_traces(batch => 100000) order by at desc, 1 desc limit 700)}),
	't', 'a small batch holds exactly the newest events');

$node->sql("alter system reset qlog.trace_max_size");
$node->reload;
$first = push_one();
foreach (1 .. 5)
{
	push_many(20000);
	$node->poll_sql('select buffered_bytes < 65536 from qlog_stat_traces');
}
my $last = push_one();
written();
my $bytes = sum0 map { -s } files();
ok($bytes > 700_000 && $bytes <= 1024 * 1024, "the files use qlog.trace_max_size and no more: $bytes bytes");
is($node->sql('select bytes from qlog_stat_traces'), $bytes, 'as the view says');
is(story($first) . '/' . story($last), '/pushed', 'the oldest events made room');

$node->sql("alter system set qlog.trace_retention = '1s'");
$node->reload;
$node->wait_until(sub { !files() }, 'old files to be deleted');
is(story($last), '', 'qlog.trace_retention ends the rest');

$node->stop;
done_testing();
