# What a barrier and a sync of a file system promise: no barrier passes an entry whose WAL record is still to come, also when that belongs to no
# transaction (a standby's restartpoint relies on it), and a file system is synced through descriptors from before the writes, so
# that a failure which somebody else was told of is seen.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

# The names of log directories stand in here.
QlogNode::plain_layout();

my $tmp = $PostgreSQL::Test::Utils::tmp_check;

# Notes for each syncfs() whether its descriptor was there when the process was forked.
open(my $fh, '>', "$tmp/forked.c") or die $!;
print $fh <<'C';
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static char inherited[1024];

static void
look(void)
{
	for (int fd = 0; fd < 1024; fd++)
		inherited[fd] = fcntl(fd, F_GETFD) >= 0;
}

__attribute__((constructor)) static void
begin(void)
{
	pthread_atfork(NULL, NULL, look);
}

int
syncfs(int fd)
{
	int			(*next) (int) = (int (*) (int)) dlsym(RTLD_NEXT, "syncfs");
	char		line[64];
	int			out = open(getenv("FORKED_EVENTS"), O_WRONLY | O_APPEND | O_CREAT, 0600);
	int			n = snprintf(line, sizeof(line), "%s\n", fd < 1024 && inherited[fd] ? "inherited" : "own");

	if (out < 0 || write(out, line, n) != n)
		abort();
	close(out);
	return next(fd);
}
C
close $fh;
system('gcc', '-O1', '-shared', '-fPIC', '-o', "$tmp/forked.so", "$tmp/forked.c", '-ldl') == 0 or die 'gcc failed';
$ENV{FORKED_EVENTS} = "$tmp/events";

my $node = QlogNode->new('main');
$node->init;
{
	local $ENV{LD_PRELOAD} = "$tmp/forked.so";
	$node->start;
}
$node->sql(q{create extension qlog; create table t(n int); select queue_create('a'); select queue_create('b')});

# ------------------------------------------------------------------------------------------------
# Descriptors
# ------------------------------------------------------------------------------------------------
SKIP:
{
	skip 'syncfs is not reliable here', 2 unless QlogPlatform::uses_syncfs();
	$node->sql(q{alter system set qlog.sync_method = 'syncfs'});
	$node->sql('select pg_reload_conf()');
	$node->poll_sql('show qlog.sync_method', 'syncfs');
	$node->sql(q{begin; select queue_push('a', '1'); select queue_push('b', '1'); commit}) for 1 .. 3;
	my @events = split /\n/, slurp_file("$tmp/events");
	cmp_ok(scalar(@events), '>=', 3, 'file systems were synced');
	is(scalar(grep { $_ ne 'inherited' } @events), 0, 'each time through a descriptor from before the process');
}

# ------------------------------------------------------------------------------------------------
# Barriers
# ------------------------------------------------------------------------------------------------
{
	# The partition is made by an entry of its own, which nobody has to commit, and which the WAL carries.
	my $stopped = $node->stop_at('before-wal-insert', q{begin; insert into t values (1); select queue_push('a', '2', 'a new partition'); commit});
	my $mark = -s $node->logfile;

	$node->sql(q{alter system set qlog.debug_stop = 'guard-after-barrier'; });
	$node->sql('select pg_reload_conf()');
	$node->poll_sql('show qlog.debug_stop', 'guard-after-barrier');
	my $joint = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', q{begin; insert into t values (2); select queue_push('b', '2'); commit} ],
		'<', \undef, '>', \my $out, '2>', \my $err);
	for (1 .. 20)
	{
		$joint->pump_nb if $joint->pumpable;
		select undef, undef, undef, 0.1;
	}
	ok(!$node->log_contains('stopped at "guard-after-barrier"', $mark), 'no barrier passes an entry whose record is not in the WAL yet');
	$node->kill9_everything;
	$_->finish foreach $stopped, $joint;
	$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = ''\n");
	$node->start;
	is($node->sql(q{select count(*) from t t full join queue_peek('b', batch => 10) p on (p.payload #>> '{}')::int = t.n where t.n = 2 and p.payload is null}), '0',
		'and row and message are still one');
}
$node->stop;

done_testing();
