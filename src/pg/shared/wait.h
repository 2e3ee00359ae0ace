/*
 * wait.h
 *		Sleeping until a message can be popped.
 *
 * core/state/wait.h explains which waiter is woken and why no wake-up is lost. A call that finds
 * no message lists its process in the same hold of the state lock, sleeps here, and searches again
 * once it is woken. If the call ends before that search, it must pass its wake-up on. After an
 * error the caller does so with qlog_wait_stop in PG_CATCH. At process exit a callback does, which
 * qlog_wait_begin registers.
 *
 * The callers are the SQL functions that pop or wait.
 */
#ifndef QLOG_SHARED_WAIT_H
#define QLOG_SHARED_WAIT_H

#include "pg/shared/shmem.h"

#include "core/state/wait.h"

/* Return this process's number in the state's array of waiters. */
extern uint32 qlog_process(void);

/* Begin a call that may wait for wait_us. Returns its deadline on the monotonic clock. */
extern int64 qlog_wait_begin(int64 wait_us);

/*
 * Sleep until this process is woken (true) or the deadline passes (false). The state lock must not
 * be held. Interruptible, and FATAL if the client or the postmaster has gone. The connection is
 * checked once more before true is returned.
 */
extern bool qlog_wait_sleep(int64 deadline);

/* Raise FATAL if the client has gone. */
extern void qlog_wait_check_client(void);

/* Stop waiting, and pass an unused wake-up on to the next waiter. Takes the state lock. */
extern void qlog_wait_stop(void);

#endif							/* QLOG_SHARED_WAIT_H */
