# The logging collector outlives a crash, but does not keep the old state in RAM if that had a mapping of its own.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use QlogWire;
use Test::More;

# Only root could see the pages that the collector keeps. So this library looks for them when the postmaster unmaps the state.
my $report = "$PostgreSQL::Test::Utils::tmp_check/pages";
my $library = QlogPlatform::library('kept_pages', <<'C');
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

int
munmap(void *address, size_t length)
{
	unsigned char is_resident;

	/* No other mapping is so large, and a state always uses its first page. */
	if (length > 400 << 20 && mincore(address, 1, &is_resident) == 0)
	{
		FILE	   *report = fopen(getenv("REPORT"), "a");

		fprintf(report, "%s\n", is_resident & 1 ? "kept" : "freed");
		fclose(report);
	}
	return syscall(SYS_munmap, address, length);
}
C

# System V memory lowers the default ceiling, so a noted need above it moves the state out of the segment.
my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', "shared_memory_type = sysv\nlogging_collector = on");
$node->start;
$node->sql(q{create extension qlog; select queue_push('q', '1')});
$node->stop;
append_to_file($node->qlog_dir . '/MEMORY_NEED', "format_version = 1\nstate_kb = 409600\n");
local @ENV{qw(LD_PRELOAD REPORT)} = ($library, $report);
$node->start;
is($node->sql(q{select count(*) from pg_shmem_allocations where name = 'qlog state'}), 0, 'the state has a mapping of its own');

my $victim = QlogWire->to($node);
unlink $report;
kill 'KILL', $victim->pid;
$victim->abandon;
$node->wait_until(sub { -s $report }, 'the postmaster to unmap the state');
like(slurp_file($report), qr/\Afreed\n/, 'the pages of the old state are freed');
ok($node->poll_sql('select count(*) from qlog_messages', 1), 'the new state has the message');
$node->stop;

done_testing();
