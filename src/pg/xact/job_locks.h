/*
 * job_locks.h
 *		Releasing the advisory locks that a job has taken for its session, and no others.
 *
 * A span of work lists the session's own locks when it first calls a function for such locks, and costs nothing if it
 * calls none. It does not use GetLockStatusData(), which locks and copies the locks of all sessions.
 *
 * The lock table does not say how often a session holds a lock. A lock that was held before the span is never released.
 */
#ifndef QLOG_XACT_JOB_LOCKS_H
#define QLOG_XACT_JOB_LOCKS_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* The work whose locks may have to be released. It begins as all zeros. */
typedef struct QlogLockSpan
{
	bool		uses_locks;
	List	   *earlier;		/* the session's locks at the first use, in TopMemoryContext */
} QlogLockSpan;

/* Call this before a function that may take a lock. */
extern void qlog_job_locks_note_use(QlogLockSpan *span);

/* Leave the span's locks to the session, and begin the span anew. This raises no error. */
extern void qlog_job_locks_keep(QlogLockSpan *span);

/* Release the span's locks, and begin it anew. This needs no transaction. */
extern void qlog_job_locks_release(QlogLockSpan *span);

#endif							/* QLOG_XACT_JOB_LOCKS_H */
