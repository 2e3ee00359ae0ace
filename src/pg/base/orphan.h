/*
 * orphan.h
 *		Ending a process that is stuck after the postmaster has died.
 *
 * If only the postmaster dies, its children exit at their next wait for a latch. A wait for an
 * LWLock or for the group commit leader makes no such check. If the awaited process has exited
 * without waking the waiter, the waiter would stay for ever, and the next server would refuse to
 * start because shared memory is still in use.
 *
 * So the postmaster's death starts a timer. A process that is found in such a wait several times
 * in a row exits at once, as after a SIGQUIT. The next start finds out whether its transaction
 * committed, as after any crash.
 *
 * This costs nothing while the postmaster lives, and does nothing on a platform without a parent-
 * death signal. Every process that logs entries calls in here.
 */
#ifndef QLOG_BASE_ORPHAN_H
#define QLOG_BASE_ORPHAN_H

#include "postgres.h"

#include <signal.h>

/* Install the signal handler in this process. Repeated calls do nothing. */
extern void qlog_orphan_watch(void);

/*
 * Set this to 1 during a wait that would not notice the postmaster's death. Waits for LWLocks are
 * recognized without it.
 */
extern volatile sig_atomic_t qlog_orphan_waiting;

#endif							/* QLOG_BASE_ORPHAN_H */
