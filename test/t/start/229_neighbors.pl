# qlog beside things that it does not control: the signal handlers and cleanup blocks of other code, another LMDB, and a
# commit log that has wrapped around.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

my $neighbor = QlogPlatform::library('neighbor', <<'C', "-I$ENV{PG_INCLUDEDIR_SERVER}");
#include "postgres.h"

#include <signal.h>
#include <sys/prctl.h>

#include "executor/spi.h"
#include "storage/ipc.h"
#include "utils/builtins.h"

PG_MODULE_MAGIC;

static volatile sig_atomic_t sender;

static void
handle(int signo, siginfo_t *info, void *context)
{
	sender = info->si_signo == signo && context != NULL ? info->si_pid : -1;
}

static void
clean_up(int code, Datum arg)
{
}

static void
run(Datum sql)
{
	SPI_connect();
	SPI_execute(TextDatumGetCString(sql), false, 0);
	SPI_finish();
}

PG_FUNCTION_INFO_V1(in_cleanup_block);
Datum
in_cleanup_block(PG_FUNCTION_ARGS)
{
	PG_ENSURE_ERROR_CLEANUP(clean_up, 0);
	run(PG_GETARG_DATUM(0));
	PG_END_ENSURE_ERROR_CLEANUP(clean_up, 0);
	PG_RETURN_INT32(0);
}

/* Handle the signal of the postmaster's death with three arguments, as PostgreSQL 19 does. Returns who sends it next. */
PG_FUNCTION_INFO_V1(under_handler);
Datum
under_handler(PG_FUNCTION_ARGS)
{
	struct sigaction action = {.sa_sigaction = handle, .sa_flags = SA_SIGINFO};
	int			signo;

	prctl(PR_GET_PDEATHSIG, &signo);
	sigaction(signo, &action, NULL);
	run(PG_GETARG_DATUM(0));
	sigaction(signo, NULL, &action);
	sender = 0;
	raise(signo);
	PG_RETURN_INT32(action.sa_sigaction != handle && (action.sa_flags & SA_SIGINFO) ? sender : -2);
}
C
my $new_lmdb = QlogPlatform::library('lmdb', 'char *mdb_version(int *major, int *minor, int *patch) { *major = 1; *minor = 0; return ""; }');
my $node = QlogNode->started('main', conf => [ 'autovacuum = off', 'qlog.default_replication = none' ]);

$node->sql("create function $_(text) returns int language c as '$neighbor'") foreach 'in_cleanup_block', 'under_handler';
$node->sql(q{create table t(n int); select queue_create('q'), queue_create('empty'); select queue_push('q', '1')});

my $pop = q{select from queue_pop('q')};
is($node->sql("begin; select under_handler(\$\$$pop\$\$) = pg_backend_pid(); rollback"), 't', 'the previous signal handler gets all its arguments');
foreach my $sql (q{select from queue_pop('empty', wait => '10 ms')}, q{select queue_push('q', '2', 'new')}, q{select from queue_pop('q')}, 'select from qlog_verify()')
{
	is($node->sqlstate("begin; select in_cleanup_block(\$\$$sql\$\$); rollback"), undef, "first use in a cleanup block: $sql");
}

# Starts with the other LMDB, and returns the error of a call.
sub refusal_by_lmdb
{
	local $ENV{LD_PRELOAD} = $new_lmdb;

	$node->start;
	return ($node->psql('postgres', q{select from queue_peek('q')}))[2];
}

$node->stop;
like(refusal_by_lmdb(), qr/out of service.*LMDB is version 1\.0.*install LMDB 0\.9/s, 'LMDB 1.0 is refused by name');
is_deeply([ glob $node->qlog_dir . '/store.damaged*' ], [], 'and the store is not taken for damaged');
$node->stop;
$node->start;
is($node->sql(q{select payload from queue_peek('q')}), '1', 'with 0.9 the message is back');

# An entry stays undecided through a refusal that lasts for 2^32 transactions.
my $stopped = $node->stop_at('commit-event-before-settle', q{with r as (insert into t values (1)) select queue_push('q', '3')});
$node->kill9_everything;
$stopped->finish;
refusal_by_lmdb();
$node->stop;
system_or_bail('pg_resetwal', '-e', 1, '-D', $node->data_dir);
$node->start;
like(($node->psql('postgres', q{select from queue_peek('q')}))[2],
	qr/commit log does not reach back/, 'the status of a later transaction with the same short xid is not used');

$node->stop;
done_testing();
