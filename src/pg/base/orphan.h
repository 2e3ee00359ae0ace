/*
 * orphan.h
 *		The end of a process whose postmaster is gone.
 *
 * When the postmaster alone dies its children end where they wait for a latch.	 In a wait for a lightweight lock, or for the leader of
 * group commit, they do not look; when whoever they wait for has ended without waking them they would stay for ever, and the next
 * start finds shared memory in use and refuses.  So the signal that tells of the postmaster's death starts a timer, and a process that
 * has been found in such a wait at several looks in a row ends at once, as after a SIGQUIT: whether its transaction has committed is
 * for the next start to find out, as after any crash.
 *
 * Costs nothing while the postmaster lives.  Where the platform has no such signal nothing is done.
 *
 * Callers: every process that logs something (pg/commit/append.c, pg/worker/worker.c).
 */
#ifndef QLOG_BASE_ORPHAN_H
#define QLOG_BASE_ORPHAN_H

#include "postgres.h"

#include <signal.h>

/* Once per process, repeated calls do nothing. */
extern void qlog_orphan_watch(void);

/* 1 while this process waits where it does not look for the postmaster, but for lightweight locks, which tell themselves. */
extern volatile sig_atomic_t qlog_orphan_waiting;

#endif							/* QLOG_BASE_ORPHAN_H */
