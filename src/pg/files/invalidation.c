/*
 * invalidation.c
 *		Log files that were removed or replaced.
 */
#include "pg/files/invalidation.h"

#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "storage/procsignal.h"
#include "storage/sinval.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#define RING_MAX	64			/* a process further behind forgets all its files */

/* A file that was removed or replaced. File 0 means all files of the log. */
typedef struct InvalidFile
{
	uint64		log;
	uint64		file;
} InvalidFile;

/* The newest invalidations, under the state lock, and how far each process has followed them. */
typedef struct InvalShared
{
	pg_atomic_uint64 count;		/* noted so far */
	InvalidFile ring[RING_MAX];
	int			nprocs;

	/*
	 * Indexed by process number: 0 if the process has no file open, otherwise 1 + the number of
	 * invalidations that it has handled.
	 */
	pg_atomic_uint64 followed[FLEXIBLE_ARRAY_MEMBER];
} InvalShared;

static InvalShared *inval;
static uint64 followed;			/* invalidations that this process has handled */
static bool counted;			/* is its element of inval->followed nonzero? */

Size
qlog_inval_size(void)
{
	return add_size(offsetof(InvalShared, followed), mul_size((Size) QLOG_MAX_PROCS, sizeof(pg_atomic_uint64)));
}

void
qlog_inval_init(void *block, bool fresh)
{
	inval = block;
	if (!fresh)
		return;
	pg_atomic_init_u64(&inval->count, 0);
	inval->nprocs = QLOG_MAX_PROCS;
	for (int i = 0; i < inval->nprocs; i++)
		pg_atomic_init_u64(&inval->followed[i], 0);
}

void
qlog_inval_note(uint64 log, uint64 file)
{
	uint64		count;

	qlog_lock_state();
	count = pg_atomic_read_u64(&inval->count);
	inval->ring[count % RING_MAX] = (InvalidFile) {log, file};
	pg_write_barrier();
	pg_atomic_write_u64(&inval->count, count + 1);
	qlog_unlock_state();
}

uint64
qlog_inval_count(void)
{
	return pg_atomic_read_u64(&inval->count);
}

/* Set this process's element of inval->followed. Needs no lock. */
static void
invalidation_publish_progress(uint64 value)
{
	int			number = MyProc == NULL ? -1 : QLOG_PROC_NUMBER();

	if (number >= 0 && number < inval->nprocs)
		pg_atomic_write_u64(&inval->followed[number], value);
	counted = value != 0;
}

void
qlog_inval_opened(void)
{
	if (inval != NULL && !counted)
		invalidation_publish_progress(followed + 1);
}

bool
qlog_inval_receive(QlogForgetFile forget)
{
	InvalidFile noted[RING_MAX];
	uint64		count = pg_atomic_read_u64(&inval->count);
	uint64		n;

	if (likely(count == followed))
		return false;
	qlog_lock_state_shared();
	count = pg_atomic_read_u64(&inval->count);
	n = count - followed;
	for (uint64 i = 0; i < n && n <= RING_MAX; i++)
		noted[i] = inval->ring[(followed + i) % RING_MAX];
	qlog_unlock_state();
	if (n > RING_MAX)
		forget(QLOG_ALL_LOGS, 0);
	for (uint64 i = 0; i < n && n <= RING_MAX; i++)
		forget(noted[i].log, noted[i].file);
	followed = count;
	return true;
}

void
qlog_inval_caught_up(bool has_files)
{
	invalidation_publish_progress(has_files ? followed + 1 : 0);
}

/*
 * If this process number is one of our workers, set its latch and return true. Workers catch up
 * whenever they wake, so they need no signal.
 */
static bool
invalidation_wake_worker(int number)
{
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		if (qlog_shared->workers[i].pid == 0 || qlog_shared->workers[i].pgprocno != number)
			continue;
		qlog_worker_wake((QlogWorkerKind) i);
		return true;
	}
	return false;
}

void
qlog_inval_wake(void)
{
	uint64		count = pg_atomic_read_u64(&inval->count);

	for (int i = 0; i < inval->nprocs; i++)
	{
		uint64		value = pg_atomic_read_u64(&inval->followed[i]);
		pid_t		pid = ProcGlobal->allProcs[i].pid;

		if (value == 0 || value - 1 >= count || pid == 0 || pid == MyProcPid || invalidation_wake_worker(i))
			continue;
		(void) SendProcSignal(pid, PROCSIG_CATCHUP_INTERRUPT, QLOG_NO_BACKEND);
	}
}
