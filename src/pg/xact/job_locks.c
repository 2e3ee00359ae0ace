/*
 * job_locks.c
 *		Releasing the advisory locks that a job has taken for its session (job_locks.h).
 *
 * A "span" is a period of the session, such as one job, whose advisory locks are kept or released
 * together.
 */
#include "pg/xact/job_locks.h"

#include "storage/lock.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"

/*
 * Return a list with a LockInstanceData for each advisory lock of this session, in
 * TopMemoryContext. Only the tag and the mask of held modes are set. Advisory locks never take the
 * fast path, so all of them are in the lists of our PGPROC.
 */
static List *
job_locks_held(void)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	List	   *held = NIL;

	for (int i = 0; i < NUM_LOCK_PARTITIONS; i++)
	{
		if (qlog_next_proclock(i, NULL) == NULL)
			continue;
		LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
		for (PROCLOCK *own = qlog_next_proclock(i, NULL); own != NULL; own = qlog_next_proclock(i, own))
		{
			LockInstanceData *copy;

			if (own->tag.myLock->tag.locktag_type != LOCKTAG_ADVISORY)
				continue;
			copy = palloc(sizeof(*copy));
			*copy = (LockInstanceData) {.locktag = own->tag.myLock->tag, .holdMask = own->holdMask};
			held = lappend(held, copy);
		}
		LWLockRelease(LockHashPartitionLockByIndex(i));
	}
	MemoryContextSwitchTo(caller);
	return held;
}

/*
 * Release the session's lock `tag` in this mode, unless the session had it before the span, as
 * listed in `earlier`.
 */
static void
job_locks_release_new(const List *earlier, const LOCKTAG *tag, LOCKMODE mode)
{
	for (int i = 0; i < list_length(earlier); i++)
	{
		const LockInstanceData *lock = list_nth(earlier, i);

		if (memcmp(&lock->locktag, tag, sizeof(*tag)) == 0 && (lock->holdMask & LOCKBIT_ON(mode)) != 0)
			return;
	}

	/* The lock may have been taken several times, and each call releases one of them. */
	while (QLOG_HOLDS_LOCK(tag, mode))
	{
		/* Releasing a session lock fails if only the open transaction holds the lock. */
		if (!LockRelease(tag, mode, true))
			return;
	}
}

/*
 * At the first use of advisory locks in a span, remember those that the session has already, so
 * that they are not released with the job's.
 */
void
qlog_job_locks_note_use(QlogLockSpan *span)
{
	if (!span->uses_locks)
		span->earlier = job_locks_held();
	span->uses_locks = true;
}

/* End the span without releasing anything: the session keeps its locks. A new span begins. */
void
qlog_job_locks_keep(QlogLockSpan *span)
{
	list_free_deep(span->earlier);
	span->earlier = NIL;
	span->uses_locks = false;
}

/*
 * Release the session's advisory locks that were taken during the span. If it had none before, all
 * can go in one call.
 */
void
qlog_job_locks_release(QlogLockSpan *span)
{
	if (span->earlier != NIL)
	{
		List	   *held = job_locks_held();

		for (int i = 0; i < list_length(held); i++)
		{
			const LockInstanceData *lock = list_nth(held, i);

			job_locks_release_new(span->earlier, &lock->locktag, ExclusiveLock);
			job_locks_release_new(span->earlier, &lock->locktag, ShareLock);
		}
		list_free_deep(held);
	}
	else if (span->uses_locks)
		LockReleaseSession(USER_LOCKMETHOD);
	qlog_job_locks_keep(span);
}
