# Space comes back without a long wait: that of young files when the disk runs short, and that of a dropped queue
# although an idle session has used it. A preloaded library reports the disk's use from the length of a file.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use QlogWire;
use Test::More;

QlogNode::plain_layout();

my $gauge = "$PostgreSQL::Test::Utils::tmp_check/percent";
my $library = QlogPlatform::library('disk_use', <<'C');
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

int
statvfs(const char *path, struct statvfs *fs)
{
	struct stat gauge;

	if (stat(getenv("GAUGE"), &gauge) != 0)
		return -1;
	*fs = (struct statvfs) {.f_frsize = 1 << 30, .f_blocks = 100};
	fs->f_bfree = fs->f_bavail = 100 - gauge.st_size;
	return 0;
}
C
append_to_file($gauge, '');
local @ENV{qw(LD_PRELOAD GAUGE)} = ($library, $gauge);
my $node = QlogNode->started('main',
	conf => [ 'qlog.disk_high_pct = 85', 'qlog.reclaim_naptime = 100ms', 'qlog.retention_naptime = 100ms',
		'qlog.compression_level = 0', 'fsync = off' ]);

$node->sql(q{select queue_create('q')});
my $directory = $node->log_dir($node->sql('select log_id from qlog_queues'));
my $push = q{select count(queue_push('q', payload_bytes => repeat('x', 300000)::bytea))};
my $pop = q{select count(*) from queue_pop('q', auto_ack => true)};

sub file_numbers
{
	return map { /r0*(\d+)\.qlog$/ } sort glob "$directory/r*.qlog";
}

# Finishes a large message, and then fills the disk so far. Returns the number of the newest file some passes later.
sub newest_file_at
{
	my ($percent) = @_;
	my $reclaim = q{from qlog_stat_workers where role = 'reclaim'};

	$node->sql("$push; $pop");
	$node->poll_sql('select first_position = next_position from qlog_stat_partitions');
	truncate $gauge, $percent or die "$gauge: $!";
	$node->poll_sql('select pushes_refused from qlog_stat_log') if $percent > 85;
	my $passes = $node->sql("select passes $reclaim");
	$node->poll_sql("select passes > $passes + 3 $reclaim");
	return (file_numbers())[-1];
}

is(newest_file_at(81), 1, 'a young file stays open just above the low mark');
is(newest_file_at(83), 2, 'a young file is closed halfway between the marks');
is(newest_file_at(84), 2, 'its successor stays open during the same shortage');
newest_file_at(81);
is(newest_file_at(83), 2, 'a disk that hovers around the middle closes no further file');
newest_file_at(79);
is(newest_file_at(83), 3, 'a new shortage begins after the disk has been below the low mark');
is(newest_file_at(90), 4, 'a young file is closed when pushes are refused');
$node->wait_until(sub { file_numbers() == 1 }, 'the closed files to go');
is_deeply([ file_numbers() ], [4], 'the closed files are deleted');

# Reclaim would wake the idle session too, so it rests from here on.
$node->sql(q{alter system set qlog.reclaim_naptime = '1 h'});
truncate $gauge, 0 or die "$gauge: $!";
$node->restart;
my $idle = QlogWire->to($node);

sub open_files
{
	my ($name) = $directory =~ m{([^/]+)$};

	return scalar grep { (readlink($_) // '') =~ m{/qlog/$name\b} } glob '/proc/' . $idle->pid . '/fd/*';
}

$idle->value($_) foreach $push, $pop;
cmp_ok(open_files(), '>', 0, 'an idle session keeps the log of its queue open');
$node->sql(q{select queue_drop('q')});
$node->wait_until(sub { open_files() == 0 }, 'the idle session to close the files');
is($idle->value('select 1'), 1, 'the session lives on after it has closed the files of a dropped queue');
$node->stop;

done_testing();
