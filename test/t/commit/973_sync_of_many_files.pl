# A sync takes the dirty files in batches of 256. A synchronous commit needs all earlier entries to be durable (C7), in however many logs.
# A preloaded library notes the syncs.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

QlogNode::plain_layout();

my $queues = 600;
my $events = "$PostgreSQL::Test::Utils::tmp_check/events";
my $library = QlogPlatform::library('syncs', <<'C');
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int
fdatasync(int fd)
{
	char		link[64];
	char		path[4096] = "";
	int			out = open(getenv("EVENTS"), O_WRONLY | O_APPEND | O_CREAT, 0600);

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) > 0)
		dprintf(out, "%s\n", path);
	close(out);
	return 0;
}
C
local @ENV{qw(LD_PRELOAD EVENTS)} = ($library, $events);
my $node = QlogNode->started('main',
	conf => [ 'qlog.sync_method = files', 'qlog.default_replication = none', "qlog.log_flush_interval = '1 min'" ]);
my $pushes = qq{set synchronous_commit = off;
	do \$\$ begin for i in 1 .. $queues loop perform queue_push('q' || i, '1'); commit; end loop; end \$\$;};

# The first pushes make the files, which syncs them for another reason.
$node->sql("select count(queue_create('q' || i)) from generate_series(1, $queues) i; $pushes select qlog_checkpoint()");
my @logs = split /\n/, $node->sql('select distinct log_id from qlog_queues');
is(scalar @logs, $queues, 'each queue has a log of its own');

my $offset = -s $events;
$node->sql("$pushes reset synchronous_commit; select queue_push('q1', '1')");
my %synced = map { $_ => 1 } slurp_file($events, $offset) =~ m{/q(\d+)/r[^/]*\.qlog$}mg;
is(join(' ', grep { !$synced{$_} } @logs), '', 'each log is synced when the commit returns');

$node->kill9_everything;
$node->start;
is($node->sql('select sum(ready) from qlog_stat_queues'), 2 * $queues + 1, 'a start finds all messages');
$node->stop;

done_testing();
