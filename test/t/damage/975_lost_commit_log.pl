# A start asks the commit log about a joint transaction that qlog's log has not decided. If the commit log cannot be read, the start is refused.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogNode;
use Test::More;

my $xids_in_segment = 1024 * 1024;
my $node = QlogNode->started('main', conf => [ 'autovacuum = off', 'fsync = off' ]);
my $segment = $node->data_dir . '/pg_xact/0002';
my $messages = q{select string_agg(payload::text, ' ' order by position) from queue_peek('q')};

$node->sql(q{select queue_push('q', '1')});
$node->stop;

# The joint transaction is among the last of a segment, of which no table needs anything.
append_to_file($segment, "\0" x ($xids_in_segment / 4));
system_or_bail('pg_resetwal', '-x', 3 * $xids_in_segment - 50, '-D', $node->data_dir);
$node->start;
my $session = $node->stop_at('commit-event-before-settle', q{select pg_current_xact_id(), queue_push('q', '2')});
$node->kill9_everything;
eval { $session->finish };

# While qlog's start is held up, PostgreSQL moves on to the next segment. After the checkpoint, redo no longer restores the commit.
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'recovery-replay'");
$node->start;
$node->wait_for_log(qr/stopped at "recovery-replay"/);
$node->sql('select pg_current_xact_id();' x 100 . 'checkpoint');
$node->kill9_everything;
$node->append_conf('postgresql.conf', "qlog.debug_stop = ''");
rename $segment, $node->basedir . '/segment' or die "rename: $!";

my $copy = QlogCopy::of('copy', $node->data_dir);
$node->start;

# The words are PostgreSQL's, and version 19 has changed their order.
like(QlogCopy::error($node), qr{58030: qlog is out of service\nDETAIL:  Could not (?=.*status of transaction).*"pg_xact/0002".*[^.]\.$}m,
	'the start is refused with a sentence that names the file');
$node->stop;
rename $node->basedir . '/segment', $segment or die "rename: $!";
$node->start;
is($node->sql($messages), '1 2', 'with the file back, the committed message is there');
$node->stop;

$copy->start;
like(QlogCopy::error($copy), qr/Could not access (?:commit )?status of transaction/, 'a copy is refused too');
QlogCopy::give_up($copy);
is($copy->sql($messages), '1', 'qlog.allow_gap gives up that transaction alone');
ok($copy->log_contains(qr/queue work of transaction \d+ is given up/), 'and the server log says so');
$copy->stop;

done_testing();
