/*
 * calls.c
 *		The calls of handlers' functions in shared memory (calls.h).
 */
#include "pg/shared/calls.h"

#include <signal.h>

#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/shmem.h"

#include "pg/base/compat.h"

/* The low bits of Shown.state. The others count the calls, so that a stop cannot hit a later one. */
#define CALL_NONE		0
#define CALL_RUNNING	1
#define CALL_STOPPING	2		/* the signal is being sent */
#define CALL_STOPPED	3
#define CALL_PHASE		3

/* The call of one backend. The other fields change only while its phase is CALL_NONE. */
typedef struct Shown
{
	pg_atomic_uint32 state;
	pid_t		pid;
	QlogLeased	message;
	char		padding[PG_CACHE_LINE_SIZE];	/* keeps busy backends out of each other's way */
} Shown;

/* The calls of all backends. */
typedef struct Calls
{
	pg_atomic_uint32 stops;		/* counts qlog_calls_stop */
	char		padding[PG_CACHE_LINE_SIZE];
	Shown		shown[FLEXIBLE_ARRAY_MEMBER];	/* MaxBackends */
} Calls;

static Calls *calls;

static Shown *
calls_mine(void)
{
	return &calls->shown[QLOG_MY_BACKEND - 1];
}

Size
qlog_calls_size(void)
{
	return add_size(offsetof(Calls, shown), mul_size((Size) MaxBackends, sizeof(Shown)));
}

void
qlog_calls_init(void *block, bool fresh)
{
	calls = block;
	if (!fresh)
		return;
	pg_atomic_init_u32(&calls->stops, 0);
	for (int i = 0; i < MaxBackends; i++)
		pg_atomic_init_u32(&calls->shown[i].state, CALL_NONE);
}

/* Both sides write first and read afterwards, with a barrier between. So either a stop sees the call, or the call sees its count. */
bool
qlog_calls_begin(QlogLeased message)
{
	static uint32 stops_seen;
	Shown	   *mine = calls_mine();
	uint32		stops_before = stops_seen;

	Assert((pg_atomic_read_u32(&mine->state) & CALL_PHASE) == CALL_NONE);
	mine->pid = MyProcPid;
	mine->message = message;
	(void) pg_atomic_fetch_add_u32(&mine->state, CALL_RUNNING);
	stops_seen = pg_atomic_read_u32(&calls->stops);
	return stops_seen != stops_before;
}

bool
qlog_calls_is_stopped(void)
{
	return (pg_atomic_read_u32(&calls_mine()->state) & CALL_PHASE) >= CALL_STOPPING;
}

bool
qlog_calls_end(void)
{
	Shown	   *mine = calls_mine();
	uint32		state = pg_atomic_read_u32(&mine->state);
	uint32		next = (state | CALL_PHASE) + 1;

	if ((state & CALL_PHASE) == CALL_NONE)
		return false;
	if ((state & CALL_PHASE) == CALL_RUNNING && pg_atomic_compare_exchange_u32(&mine->state, &state, next))
		return false;

	/* Wait until the signal is sent. A system call after that lets it arrive. */
	while ((pg_atomic_read_u32(&mine->state) & CALL_PHASE) == CALL_STOPPING)
		pg_usleep(1000);
	pg_usleep(1);
	(void) pg_atomic_exchange_u32(&mine->state, next);
	return true;
}

static bool
calls_concerns(QlogLeased called, const QlogLeased *messages, uint32 n)
{
	for (const QlogLeased *message = messages; message < messages + n; message++)
	{
		bool		same_place = called.partition == message->partition && called.position == message->position;

		if (called.lease == message->lease && (same_place || called.partition == QLOG_WHOLE_LEASE))
			return true;
	}
	return false;
}

void
qlog_calls_stop(const QlogLeased *messages, uint32 n)
{
	if (n == 0)
		return;
	(void) pg_atomic_fetch_add_u32(&calls->stops, 1);
	for (Shown *shown = calls->shown; shown < calls->shown + MaxBackends; shown++)
	{
		uint32		state = pg_atomic_read_u32(&shown->state);
		uint32		number = state & ~CALL_PHASE;

		pg_read_barrier();
		if ((state & CALL_PHASE) != CALL_RUNNING || !calls_concerns(shown->message, messages, n))
			continue;

		/* This fails if the call has ended, and then its message may have been read wrongly too. */
		if (!pg_atomic_compare_exchange_u32(&shown->state, &state, number | CALL_STOPPING))
			continue;

		/* As pg_cancel_backend() does, signal the programs that the backend has started too. */
		(void) kill(-shown->pid, SIGINT);
		(void) pg_atomic_exchange_u32(&shown->state, number | CALL_STOPPED);
	}
}
