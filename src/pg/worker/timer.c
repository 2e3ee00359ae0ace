/*
 * timer.c
 *		The timer duty: expiring leases, and making messages deliverable at their retry time.
 *
 * It also moves exhausted messages to the dead letters (exhausted.c) and delivers delayed messages
 * (delay.c), and starts the processes for handlers and schedules (handlers.c).
 *
 * It sleeps until the next deadline, and a process that arms an earlier timer wakes it
 * (core/state/timer.h). All pending work is in the shared state, so a restart loses nothing, and a
 * timer whose work fails fires again a second later. Called by duty.c.
 */
#include "pg/worker/timer.h"

#include "postgres.h"

#include "utils/memutils.h"

#include "pg/base/args.h"
#include "pg/base/ceiling.h"
#include "pg/base/report.h"
#include "pg/log/append.h"
#include "pg/base/times.h"
#include "pg/xact/put_back.h"
#include "pg/log/heartbeat.h"
#include "pg/capture/flights.h"
#include "pg/worker/duty.h"

#include "core/delivery/delay.h"
#include "core/delivery/due.h"
#include "core/delivery/lease.h"
#include "core/delivery/shortage.h"
#include "core/state/share.h"
#include "core/state/timer.h"

#define EXPIRED_MAX 64			/* leases released by one entry */
#define RELEASE_MAX 100			/* messages after which an entry takes no more */
#define FIRE_MAX	64			/* timers fired per hold of the state lock */
#define CLOCK_MS	5000		/* clock checks while messages are delayed */
#define STUCK_MS	1000
#define SHORTAGE_LOG_US (60 * USECS_PER_SEC)

static int64 review_at;			/* of the groups that lack memory, on the monotonic clock */

/* Leases whose time is over, for one entry of releases. */
typedef struct Expired
{
	uint64		ids[EXPIRED_MAX];
	uint32		n;
	uint32		from;			/* the first one of the next entry */
	uint32		to;				/* ... and the one behind its last */
	uint64		shrunk;			/* the large lease that was cut down to one slice last */
} Expired;

/* Is the lease still expired? It may have been answered or renewed since its timer fired. */
static bool
timer_has_expired(const QcLease *lease, int64 now)
{
	return lease != NULL && lease->owner == 0 && lease->npinned == 0 && lease->waiters == 0 && lease->deadline <= now;
}

static uint32
timer_choose_slice(const QcLease *lease, const void *context, QcPutBackItem *items)
{
	uint32		n;

	(void) context;
	if (!timer_has_expired(lease, qlog_monotonic()))
		return 0;
	n = qc_lease_slice(qlog_state, QC_AT(qlog_state, QcFlight, lease->flights.head), items);
	qc_lapses_note_slice(&qlog_shared->lapses, lease, items, n);
	return n;
}

/*
 * Encode a release for each lease that is still expired, but stop at a large one that is not shrunk
 * yet. Sets expired->to, and returns the number of releases. The caller holds the state
 * lock exclusively.
 */
static uint32
timer_encode_releases(void *context, QcWriter *w)
{
	Expired    *expired = context;
	int64		now = qlog_monotonic();
	uint64		messages = 0;
	uint32		n = 0;

	qc_assert_exclusive(qlog_state);
	/* Keep the hold short by leaving the rest to the next entry. */
	for (expired->to = expired->from; expired->to < expired->n && messages < RELEASE_MAX; expired->to++)
	{
		uint32		i = expired->to;

		QcRelease	release = {.lease = expired->ids[i], .delay_us = QC_DELAY_RULE,
			.reason = QC_RELEASE_EXPIRED};
		QcLease    *lease = qc_lease_by_id(qlog_state, expired->ids[i]);

		if (!timer_has_expired(lease, now))
			continue;
		if (lease->nflights > QC_SLICE_RUNS && lease->id != expired->shrunk)
			break;
		qlog_capture_release(lease, QC_RELEASE_EXPIRED);
		release.messages = lease->nflights;
		release.batch = lease->nflights > 1 || qc_lease_expiring(lease);
		messages += lease->nflights;
		qc_lapses_note_rest(&qlog_shared->lapses, lease, QC_LAPSE_EXPIRED, 0);
		qc_effect_put(w, QC_EFFECT_RELEASE, &release, 0);
		n++;
	}
	return n;
}

/*
 * Log the release of the expired leases, in as many entries as needed. After a failure, their
 * timers fire again a second later. Takes the state lock.
 */
static void
timer_release_expired(QlogWorker *worker, Expired *expired)
{
	QcRelease	effect = {0};
	QlogSmallEntry entry = {.encode = timer_encode_releases, .context = expired,
		.max_bytes = EXPIRED_MAX * qc_effect_size(QC_EFFECT_RELEASE, &effect, 0)};
	QcError		err;

	qc_error_clear(&err);
	for (; expired->from < expired->n; expired->from = expired->to)
	{
		qlog_heartbeat_duty();
		if (qlog_try_log_small(&entry, &err) != QC_OK)
			break;
		qlog_capture_publish();
		if (expired->to == expired->from)
		{
			QlogPutBack slices = {.effect = {.lease = expired->ids[expired->to], .reason = QC_RELEASE_EXPIRED, .batch = 1},
				.choose = timer_choose_slice};

			expired->shrunk = slices.effect.lease;
			if (qlog_put_back(&slices, &err) != QC_OK)
				break;
		}
	}
	if (expired->from < expired->n)
		qlog_worker_error(worker, &err, "could not release expired leases");
	else
		qlog_worker_error(worker, NULL, NULL);
}

/*
 * Fire up to FIRE_MAX timers and release the expired leases. Returns true if more may be due, and
 * sets *behind if the budget did not suffice. Takes the state lock.
 */
static bool
timer_fire_due(QlogWorker *worker, bool *behind)
{
	int64		began = qlog_monotonic();
	Expired		expired;
	uint32		fired;

	expired.from = expired.to = 0;
	expired.shrunk = 0;
	qlog_lock_state();
	qc_timers_awake(qlog_state);
	expired.n = qc_timers_step(qlog_state, began, FIRE_MAX, &fired, expired.ids, EXPIRED_MAX);
	qlog_unlock_state();
	if (expired.n > 0)
		timer_release_expired(worker, &expired);
	if (fired > 0)
	{
		worker->passes++;
		worker->last_pass_us = qlog_monotonic() - began;
		worker->last_pass_at = GetCurrentTimestamp();
	}
	*behind = fired == FIRE_MAX;
	return expired.n > 0 || *behind;
}

/*
 * Wake the groups that have state memory again, and report a shortage once a minute. Takes the state
 * lock. The first look needs none, because timer_go_idle repeats it.
 */
static void
timer_review_shortage(void)
{
	static int64 log_at = 0;
	char		name[QLOG_NAME_MAX + 1] = {0};
	char		holders[256];
	const QcGroup *group;
	uint64		needed = 0;

	if (qlog_state->lacking.head == 0 || qlog_monotonic() < review_at)
		return;
	review_at = qlog_monotonic() + QC_SHORTAGE_US;
	qlog_lock_state();
	group = QC_AT(qlog_state, QcGroup, qlog_state->lacking.head);
	if (group != NULL && review_at >= log_at)
	{
		const QcQueue *queue = QC_AT(qlog_state, QcQueue, group->queue);

		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
		needed = qc_shortage_needed(qlog_state, group);
		qc_share_explain(qlog_state, queue, holders, sizeof(holders));
	}
	qc_shortage_review(qlog_state);
	qlog_unlock_state();
	if (needed == 0)
		return;
	log_at = review_at + SHORTAGE_LOG_US;
	ereport(LOG,
			(errcode(ERRCODE_OUT_OF_MEMORY),
			 errmsg("qlog: pops of queue \"%s\" are held back because \"qlog.state_memory\" is full", name),
			 errdetail("The %s. The view qlog_blocked_partitions lists all partitions that wait for memory.", holders),
			 errhint("Acknowledge or purge messages of the largest queue. Or raise \"%s\" to at least %llu kB, or to %dMB to have room to grow, and restart the server.%s",
					 qlog_state_setting_for(needed / 1024), (unsigned long long) needed / 1024, qlog_roomy_state_mb(needed / 1024),
					 needed / 1024 > (uint64) qlog_ceiling.kb ? "" : qlog_ceiling_reminder())));
}

/*
 * Ask to be woken for earlier timers, and return the milliseconds until the next deadline, or -1.
 * The sleep is limited if exhausted messages are stuck, or if delayed messages depend on the wall
 * clock. Takes the state lock.
 */
static int64
timer_go_idle(QlogWorker *worker, bool stuck)
{
	int64		until;
	int64		left;
	bool		clock;

	qlog_worker_state(worker, "idle");
	qlog_lock_state();
	until = qc_timers_rest(qlog_state);
	if (qlog_state->lacking.head != 0)
		until = Min(until, review_at);

	/* Due messages are left only if they wait for a checkpoint. */
	if (qlog_state->due.head != 0)
		until = Min(until, qlog_monotonic() + QC_SHORTAGE_US);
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

/* Handle one batch each of timers, exhausted messages and delayed messages. */
int64
qlog_timer_step(QlogWorker *row)
{
	int64		launch_in = qlog_launch_handlers();
	bool		behind;
	bool		more = timer_fire_due(row, &behind);
	QlogMoved	moved = qlog_move_exhausted(row);

	timer_review_shortage();

	/*
	 * A move waits for a sync, and the timers of other queues would wait behind a flood of moves.
	 * Also, only when all due messages have left the wheel is their order known.
	 */
	if (!behind)
		more = qlog_move_delayed(row) || more;
	return more || moved == QLOG_MOVED_SOME ? 0 : qlog_sooner(launch_in, timer_go_idle(row, moved == QLOG_MOVED_STUCK));
}
