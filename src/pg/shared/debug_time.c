/*
 * debug_time.c
 *		The lead of the clocks, and the requests for a duty's step (debug_time.h).
 */
#include "pg/shared/debug_time.h"

#ifdef QLOG_DEBUG

#include "miscadmin.h"
#include "storage/latch.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"

constexpr long POLL_MS = 5;

/* In shared memory. The requests of each duty are numbered. */
typedef struct DebugTime
{
	pg_atomic_uint64 lead_us;
	pg_atomic_uint64 requested[QLOG_WORKER_COUNT];
	pg_atomic_uint64 answered[QLOG_WORKER_COUNT];
} DebugTime;

static DebugTime *shared;

Size
qlog_debug_time_size(void)
{
	return sizeof(*shared);
}

void
qlog_debug_time_init(void *block, bool fresh)
{
	shared = block;
	qlog_clock_lead = &shared->lead_us;
	if (!fresh)
		return;
	pg_atomic_init_u64(&shared->lead_us, 0);
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		pg_atomic_init_u64(&shared->requested[i], 0);
		pg_atomic_init_u64(&shared->answered[i], 0);
	}
}

/* Each process that is woken reads the clocks again, and works out anew how long to sleep. */
static void
debug_time_wake_all(void)
{
	for (uint32 i = 0; i < ProcGlobal->allProcCount; i++)
		SetLatch(&ProcGlobal->allProcs[i].procLatch);
}

void
qlog_debug_time_advance(int64 us)
{
	Assert(us >= 0);
	pg_atomic_fetch_add_u64(&shared->lead_us, us);
	debug_time_wake_all();
}

void
qlog_debug_duty_await(QlogWorkerKind duty)
{
	uint64		request = pg_atomic_add_fetch_u64(&shared->requested[duty], 1);

	debug_time_wake_all();
	while (pg_atomic_read_u64(&shared->answered[duty]) < request)
	{
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS, QLOG_WAIT_EVENT("QlogWorkerMain"));
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
	}
}

uint64
qlog_debug_duty_request(QlogWorkerKind duty)
{
	/* The addition is a barrier, so the step sees what its requester has done before. */
	return pg_atomic_fetch_add_u64(&shared->requested[duty], 0);
}

void
qlog_debug_duty_answer(QlogWorkerKind duty, uint64 request)
{
	(void) pg_atomic_exchange_u64(&shared->answered[duty], request);
}

#endif							/* QLOG_DEBUG */
