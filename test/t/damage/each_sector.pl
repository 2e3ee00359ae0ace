# Each sector of a log is zeroed in turn. Only PostgreSQL's checkpoint has made its messages durable, so no record says that they are.
# A sector costs the messages that it holds, whether it lies within one of them or between two, and each repair is needed at most once.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $SECTOR = 512;
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'qlog.checkpoint_timeout = 1h', 'qlog.log_flush_interval = 3s' ]);

$node->sql(q{select queue_create('q', '{"compression_level": 0}'), queue_create('other')});
$node->sql(q{select queue_push('other', '0'); select qlog_checkpoint()});

my $popped_at = length(slurp_file($node->log_dir(0) . '/r00000001.qlog') =~ s/\0+\z//r);

$node->sql(q{select queue_pop('other', auto_ack => true)});
$node->sql(qq{select queue_push('q', '["message $_.", "} . ('x' x 1100) . q{"]'); select queue_push('other', '1')}) foreach 1 .. 3;
$node->backup('base');

my $name = '/qlog/q' . $node->sql(q{select log_id from qlog_queues where queue = 'q'}) . '/r00000001.qlog';
my $bytes = slurp_file($node->qlog_dir . $name) =~ s/\0+\z//r;

$node->kill9_everything;

# The messages whose records lie outside a sector. A record begins with its length, and the file with a header of 32 bytes.
sub outside
{
	my ($from) = @_;
	my @numbers;

	for (my $at = 32; $at < length $bytes;)
	{
		my $size = 4 + unpack 'V', substr $bytes, $at, 4;

		push @numbers, substr($bytes, $at, $size) =~ /message (\d)/ if $at + $size <= $from || $at >= $from + $SECTOR;
		$at += $size;
	}
	return "@numbers";
}

foreach my $origin (qw(kill backup))
{
	for (my $at = 0; $at < length $bytes; $at += $SECTOR)
	{
		my $copy = QlogCopy::of("$origin$at", $origin eq 'kill' ? $node->data_dir : $node->backup_dir . '/base');
		my $what = "$origin, byte $at";

		unlink $copy->qlog_dir . '/pgsql_tmp.qlog_place' if $origin eq 'kill';    # it is the original, not a copy
		QlogNode::patch($copy->qlog_dir . $name, $at, "\0" x $SECTOR);
		$copy->start;
		$copy->sql('select qlog_repair(NULL, dry_run => false)') if QlogCopy::error($copy) ne '';
		$copy->sql(q{select qlog_repair('q', dry_run => false)});
		is($copy->sql(q{select string_agg(substring(payload->>0 from '\d'), ' ' order by message_id) from qlog_messages where queue = 'q'}),
			outside($at), "$what: the other messages stay");
		is($copy->sql(q{select count(*) from qlog_messages where queue = 'other'}), 3, "$what: and those of the other queue");
		is($copy->sql('select string_agg(finding, $$, $$) from qlog_verify()'), '', "$what: the logs are sound");
		QlogCopy::discard($copy);
	}
}

# Zeros from the beginning of a record on leave no bad bytes. Only the later entries of other logs show that the pop is missing.
my $copy = QlogCopy::of('system', $node->backup_dir . '/base');
my $system = $copy->log_dir(0) . '/r00000001.qlog';

QlogNode::patch($system, $popped_at, "\0" x (length(slurp_file($system) =~ s/\0+\z//r) - $popped_at));
$copy->start;
like(QlogCopy::error($copy), qr/XX001.*qlog_repair\(NULL\)/s, 'a backup without the end of its system log asks for a repair');
$copy->sql('select qlog_repair(NULL, dry_run => false)');
is($copy->sql(q{select string_agg(n::text, ' ') from (select count(*) as n from qlog_messages group by queue order by queue) queues}), '4 3',
	'which forgets only the pop');
$copy->stop;

done_testing();
