# The reserve, the history and the witness hold no message. If they cannot be written, the server log says so and the queues work.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

my $reserve_bytes = 2 * 1024 * 1024;
my $library = QlogPlatform::library('no_fallocate', <<'C');
#include <errno.h>
#include <fcntl.h>

int
fallocate(int fd, int mode, off_t offset, off_t length)
{
	errno = EOPNOTSUPP;
	return -1;
}
C
my $node = do
{
	local $ENV{LD_PRELOAD} = $library;
	QlogNode->started('main', conf => [ 'qlog.disk_reserve = 2MB', 'qlog.history_interval = 1', 'fsync = off' ]);
};
my $reserve = $node->qlog_dir . '/pgsql_tmp.qlog_reserve';
my $messages = q{select string_agg(payload::text, '') from queue_peek('mail')};

$node->sql(q{select queue_push('mail', '1')});
$node->wait_until(sub { (-s $reserve // 0) >= $reserve_bytes }, 'the reserve');
is(-s $reserve, $reserve_bytes, 'a file system without fallocate() gets the whole reserve');
$node->stop;

my @files = ($reserve, $node->qlog_dir . '/HISTORY', $node->data_dir . '/qlog.witness');
foreach my $file (@files)
{
	unlink $file;
	append_to_file($file, '');
	chmod 0, $file or die "chmod: $!";
}
$node->start;
$node->sql(q{select queue_push('mail', '2'); checkpoint});
foreach my $complaint ('make the reserve in "[^"]*"', 'open file "[^"]*HISTORY"', 'write to file "[^"]*HISTORY"',
	'read file "qlog.witness"', 'write file "qlog.witness"')
{
	ok($node->wait_for_log(qr/could not $complaint: Permission denied/), "the server log has: could not $complaint");
}
is($node->sql($messages), '12', 'the queues work without these files');

$node->kill9_everything;
chmod 0600, @files or die "chmod: $!";
$node->start;
is($node->sql($messages), '12', 'a crash loses nothing');
$node->wait_until(sub { -s $reserve == $reserve_bytes }, 'the reserve');
$node->stop;

done_testing();
