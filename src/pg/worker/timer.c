/*
 * timer.c
 *		The timer worker: releases leases whose time is over, makes messages deliverable whose retry time has come, and
 *		sends those to the dead letters that have come back once too often (exhausted.c), and delivers delayed ones that are due
 *		(delay.c).
 *
 * It sleeps until the next deadline, without waking up in between; a process that arms an earlier one wakes it
 * (core/state/timer.h).  Everything it has to do is in the shared state: when it ends and is started again, nothing is lost, and
 * what fails is armed again a second later.
 */
#include "pg/worker/timer.h"

#include "postgres.h"

#include "utils/memutils.h"

#include "pg/commit/append.h"
#include "pg/base/times.h"
#include "pg/worker/duty.h"

#include "core/delivery/delay.h"
#include "core/delivery/due.h"
#include "core/delivery/lease.h"
#include "core/state/timer.h"

#define EXPIRED_MAX 256			/* leases released by one entry */
#define RELEASE_MAX 1000		/* ... and messages of them, but for those of the last one */
#define FIRE_MAX	128			/* timers fired per hold of the state lock */
#define CLOCK_MS	5000		/* while messages are delayed: has the wall clock been set? */
#define STUCK_MS	1000

/* Leases whose time is over, for one entry of releases. */
typedef struct Expired
{
	uint64		ids[EXPIRED_MAX];
	uint32		n;
	uint32		from;			/* the first one of the next entry */
	uint32		to;				/* ... and the one behind its last */
} Expired;

/* Put a release for each lease that is still over now: it may have been answered since the timer fired. */
static bool
put_releases(Expired *expired, QcSmallPlan *small)
{
	QcWriter	w = qc_plan_small_writer(small);
	int64		now = qlog_monotonic();
	uint64		messages = 0;
	uint32		n = 0;

	/* What would make the hold long comes with the next entry. */
	for (expired->to = expired->from; expired->to < expired->n && messages < RELEASE_MAX; expired->to++)
	{
		uint32		i = expired->to;

		QcRelease	release = {.lease = expired->ids[i], .delay_us = QC_DELAY_RULE,
			.reason = QC_RELEASE_EXPIRED};
		QcLease    *lease = qc_lease_by_id(qlog_state, expired->ids[i]);

		if (lease == NULL || lease->owner != 0 || lease->pin_seq != 0 || lease->deadline > now)
			continue;
		release.messages = lease->nflights;
		release.batch = lease->nflights > 1;
		messages += lease->nflights;
		qc_effect_put(&w, QC_EFFECT_RELEASE, &release, 0);
		n++;
	}
	if (n > 0)
		qc_plan_small_done(small, &w, n);
	return n > 0;
}

/* Log the release of these leases; what is not logged is noted again a second after it was. */
static void
release(QlogWorker *worker, Expired *expired)
{
	static uint8 *buffer = NULL;
	QcRelease	effect = {0};
	size_t		room = EXPIRED_MAX * qc_effect_size(QC_EFFECT_RELEASE, &effect, 0);
	QcSmallPlan small;
	QcError		err;

	if (buffer == NULL)
		buffer = MemoryContextAlloc(TopMemoryContext, QC_SMALL_BUFFER(room));
	qc_error_clear(&err);
	for (; expired->from < expired->n; expired->from = expired->to)
	{
		qc_plan_small(&small, buffer, room);
		if (qlog_append_try_begin(&small.plan, &err) != QC_OK)
		{
			qlog_worker_error(worker, &err, "could not release expired leases");
			return;
		}
		if (put_releases(expired, &small))
			qlog_append_sequence(&small.plan);
		(void) qlog_append_end(&small.plan);
	}
	qlog_worker_error(worker, NULL, NULL);
}

/* Fire what is due.	true = there may be more. */
static bool
fire(QlogWorker *worker)
{
	int64		began = qlog_monotonic();
	Expired		expired;
	uint32		fired;

	expired.from = expired.to = 0;
	qlog_lock_state();
	qc_timers_awake(qlog_state);
	expired.n = qc_timers_step(qlog_state, began, FIRE_MAX, &fired, expired.ids, EXPIRED_MAX);
	qlog_unlock_state();
	if (expired.n > 0)
		release(worker, &expired);
	if (fired > 0)
	{
		worker->passes++;
		worker->last_pass_us = qlog_monotonic() - began;
		worker->last_pass_at = GetCurrentTimestamp();
	}
	return expired.n > 0 || fired == FIRE_MAX;
}

/* Nothing more is due: how long until the next deadline, or a while when something is stuck; an alarm wakes us. */
static int64
rest(QlogWorker *worker, bool stuck)
{
	int64		until;
	int64		left;
	bool		clock;

	qlog_worker_state(worker, "idle");
	qlog_lock_state();
	until = qc_timers_rest(qlog_state);
	if (qlog_state->exhausted.head != 0 && !stuck)
		until = INT64_MIN;
	clock = qc_delay_any(qlog_state);
	qlog_unlock_state();
	if (until == INT64_MAX && !stuck)
		return -1;
	left = until == INT64_MIN ? 0 : (until - qlog_monotonic()) / 1000 + 1;
	if (stuck)
		left = Min(left, STUCK_MS);
	if (clock)
		left = Min(left, CLOCK_MS);
	return Max(Min(left, INT_MAX), 0);
}

/* Everything that is due. */
int64
qlog_timer_step(QlogWorker *row)
{
	bool		more = fire(row);
	QlogMoved	moved = qlog_move_exhausted(row);

	more = qlog_move_delayed(row) || more;
	return more || moved == QLOG_MOVED_SOME ? 0 : rest(row, moved == QLOG_MOVED_STUCK);
}
