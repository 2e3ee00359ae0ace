/*
 * wait.c
 *		Sleeping until a message can be popped.
 *
 * A backend sleeps on the wait set of its connection. That covers its latch, the postmaster's
 * death and, if the platform can report it, the client closing the socket.
 */
#include "pg/shared/wait.h"

#include "libpq/libpq.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"

uint32
qlog_process(void)
{
	return (uint32) QLOG_PROC_NUMBER();
}

void
qlog_wait_stop(void)
{
	qlog_lock_state();
	qc_wait_end(qlog_state, qlog_process());
	qlog_unlock_state();
}

static void
wait_stop_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	qlog_wait_stop();
}

int64
qlog_wait_begin(int64 wait_us)
{
	static bool registered = false;

	if (!registered)
	{
		registered = true;
		before_shmem_exit(wait_stop_at_exit, 0);
	}
	return qlog_monotonic() + wait_us;
}

/* End the session as PostgreSQL does if it loses the connection. */
static void
wait_lose_client(void)
{
	ClientConnectionLost = true;
	InterruptPending = true;
	CHECK_FOR_INTERRUPTS();
}

void
qlog_wait_check_client(void)
{
	if (MyProcPort != NULL && WaitEventSetCanReportClosed() && !pq_check_connection())
		wait_lose_client();
}

/* Has this process been woken? If so, the waker's earlier changes are visible. Needs no lock. */
static bool
wait_was_woken(void)
{
	const volatile QcWaiter *waiter = qc_waiter(qlog_state, qlog_process());
	bool		result = waiter->woken != 0;

	pg_read_barrier();
	return result;
}

/*
 * Sleep until the latch is set or the timeout expires. The process exits if the postmaster has
 * died or the client has gone.
 */
static void
wait_sleep_once(long timeout_ms)
{
	WaitEvent	event;
	uint32		name = QLOG_WAIT_EVENT("QlogWaitMessage");

	if (MyProcPort == NULL)
	{
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, timeout_ms, name);
		return;
	}

	/* Each user of this wait set must choose the socket's events anew. */
	ModifyWaitEvent(FeBeWaitSet, FeBeWaitSetSocketPos,
					WaitEventSetCanReportClosed() ? WL_SOCKET_CLOSED : 0, NULL);
	if (WaitEventSetWait(FeBeWaitSet, timeout_ms, &event, 1, name) == 0)
		return;
	if (event.events & WL_POSTMASTER_DEATH)
		ereport(FATAL,
				(errcode(ERRCODE_ADMIN_SHUTDOWN),
				 errmsg("terminating connection due to unexpected postmaster exit")));
	if (event.events & WL_SOCKET_CLOSED)
		wait_lose_client();
}

bool
qlog_wait_sleep(int64 deadline)
{
	Assert(!qlog_holds_state());
	for (;;)
	{
		int64		left;

		CHECK_FOR_INTERRUPTS();
		if (wait_was_woken())
			break;
		left = deadline - qlog_monotonic();
		if (left <= 0)
			return false;
		wait_sleep_once((long) Min(left / 1000 + 1, INT_MAX));
		ResetLatch(MyLatch);
	}
	qlog_wait_check_client();
	return true;
}
