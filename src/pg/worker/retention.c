/*
 * retention.c
 *		The retention duty: logging the removal of messages (core/space/retain_pass.h).
 *
 * Every qlog.retention_naptime it walks over all partitions, in steps that hold the state lock
 * briefly. Findings made without the lock are checked again in the hold that logs them.
 *
 * Each change is one immediate entry, so the process may be killed at any point and the next pass
 * carries on. It waits for no sync: reclaim deletes files only once the entry is durable. Called
 * by duty.c.
 */
#include "pg/worker/retention.h"

#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/capture/flights.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/log/flush.h"
#include "pg/log/heartbeat.h"
#include "pg/read/position.h"
#include "pg/shared/in_use.h"
#include "pg/worker/duty.h"

#include "core/space/retain_pass.h"

#define QUIET_US	(60 * USECS_PER_SEC)	/* between passes on an idle server */
#define THOROUGH_US (600 * USECS_PER_SEC)	/* between thorough passes, at most */
#define REPORT_US	(60 * USECS_PER_SEC)	/* between two lines about the same queue */
#define SET_BACK_US (USECS_PER_SEC / 10)	/* a smaller step of the clock is not noticed */
#define REPORTS_MAX 64

/* The number of unread messages that a queue has lost since its last line in the server log. */
typedef struct Report
{
	uint64		queue;
	uint64		unread;
	int64		reported_at;	/* monotonic */
} Report;

static Report reports[REPORTS_MAX];
static uint32 nreports = 0;

/* Queues that this pass has found above their retention_bytes. */
static uint64 *full = NULL;
static uint32 nfull = 0;
static uint32 max_full = 0;

/* The monotonic time just after the current step has read the wall clock. */
static int64 looked_at = 0;

/* ---- ages ---- */

/* Find the first message that is not too old. */
static bool
retention_find_edge(QcRetainEdge *edge, const QcRetainNote *note)
{
	QlogPositionSearch s = {.partition = note->partition, .time = edge->before, .low = note->low,
		.high = note->high};

	if (!qlog_position_search_near(&s))
		return false;
	edge->found = true;
	edge->position = s.low;
	edge->at = s.high_time == 0 ? edge->before : s.high_time;
	return true;
}

/*
 * Search the files for the age limits that the step's notes ask for, after writing the ring out
 * through seq. If a search fails, its messages are kept. No lock is held.
 */
static void
retention_find_edges(QlogWorker *worker, QcRetainStep *step, uint64 seq)
{
	QcError		err;
	bool		written = false;

	for (uint32 i = 0; i < step->n; i++)
	{
		QcRetainNote *note = &step->notes[i];
		QcRetainEdge *edges[] = {&note->done, &note->any};

		for (int k = 0; k < 2; k++)
		{
			if (note->drop || note->is_rest || !edges[k]->search)
				continue;
			qc_error_clear(&err);
			if (!written && !qlog_write_noerror(seq, &err))
			{
				qlog_worker_error(worker, &err, "could not look at the age of messages");
				return;
			}
			written = true;
			if (!retention_find_edge(edges[k], note))
			{
				(void) qc_error_set(&err, QC_DAMAGED, "partition %llu", (unsigned long long) note->partition);
				qlog_worker_error(worker, &err, "could not look at the age of messages");
			}
		}
	}
}

/* ---- unread messages ---- */

/*
 * Log a queue's count of unread messages, unless it was dropped, and reset the count. Takes the
 * state lock in shared mode.
 */
static void
retention_write_report(Report *report)
{
	char		name[QLOG_NAME_MAX];
	QcQueue    *queue;
	int			len = -1;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, report->queue);
	if (queue != NULL && queue->name != 0)
	{
		len = queue->name_len;
		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
	if (len >= 0)
		ereport(LOG,
				(errmsg("qlog: retention has removed %llu messages of queue \"%.*s\" that not every consumer group had finished",
						(unsigned long long) report->unread, len, name),
				 errhint("The options retention and retention_bytes of the queue say how long messages are kept.")));
	report->unread = 0;
	report->reported_at = qlog_monotonic();
}

/* Write the reports that are due and forget idle ones. With `all`, write and forget them all. */
static void
retention_write_reports(bool all)
{
	int64		now = qlog_monotonic();
	uint32		kept = 0;

	for (uint32 i = 0; i < nreports; i++)
	{
		bool		due = all || reports[i].reported_at == 0 ||
			now - reports[i].reported_at >= REPORT_US;

		if (reports[i].unread > 0 && due)
			retention_write_report(&reports[i]);
		else if (reports[i].unread == 0 && due)
			continue;
		reports[kept++] = reports[i];
	}
	nreports = all ? 0 : kept;
}

/* Add to a queue's count of messages removed unread. A full table is written out first. */
static void
retention_note_unread(uint64 queue, uint64 unread)
{
	uint32		i = 0;

	while (i < nreports && reports[i].queue != queue)
		i++;
	if (i == REPORTS_MAX)
	{
		retention_write_reports(true);
		i = 0;
	}
	if (i == nreports)
		reports[nreports++] = (Report) {.queue = queue};
	reports[i].unread += unread;
}

/* ---- steps ---- */

/*
 * Cancel the drop of idle partitions that an open transaction has pushed to, because its COMMIT
 * needs them. The catalog generation must advance before the check (pg/shared/in_use.h). The
 * caller holds the state lock exclusively.
 */
static void
retention_keep_in_use(QcRetainStep *step)
{
	QlogInUse	in_use;
	uint32		i = 0;

	qc_assert_exclusive(qlog_state);
	while (i < step->n && !step->notes[i].drop)
		i++;
	if (i == step->n)
		return;
	pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
	qlog_in_use_gather(&in_use);
	step->spares_new = qlog_in_use_is_crowded(&in_use);
	for (; i < step->n; i++)
	{
		QcRetainNote *note = &step->notes[i];
		const QcPartition *partition = note->drop ? qc_resident_by_id(qlog_state, note->partition) : NULL;

		if (partition != NULL &&
			qlog_in_use_has(&in_use, QC_AT(qlog_state, QcQueue, partition->queue)->id,
							(QlogName) {qc_name_at(qlog_state, partition->name), partition->name_len}))
			note->partition = 0;
	}
}

/*
 * Has the clock been set back since the step read it? The clocks are read in the opposite order
 * then and now, so no pause between two readings looks like that.
 */
static bool
retention_clock_went_back(const QcRetainStep *step)
{
	int64		elapsed = qlog_monotonic() - looked_at;

	return qlog_now() < step->now + elapsed - SET_BACK_US;
}

/*
 * Check the notes again and encode the removals that are still valid. Returns their number.
 * The caller holds the state lock exclusively.
 */
static uint32
retention_encode_step(void *context, QcWriter *w)
{
	QcRetainStep *step = context;

	qc_assert_exclusive(qlog_state);

	/* By the old clock even a new message may be too old. The next pass looks again. */
	if (retention_clock_went_back(step))
		step->n = 0;
	retention_keep_in_use(step);
	return qc_retain_put(qlog_state, step, w);
}

/* Log the removals of one step as one entry. Fails if there is no credit. Takes the state lock. */
static QcStatus
retention_log_step(QcRetainStep *step, QcError *err)
{
	QlogSmallEntry entry = {.encode = retention_encode_step, .context = step, .max_bytes = QC_RETAIN_EFFECTS,
		.needs.npending = step->nranges, .dependent = true};
	QcStatus	status;

	qlog_heartbeat_duty();
	status = qlog_try_log_small(&entry, err);
	if (status == QC_FULL && step->nranges > 0)
	{
		/* Do without the ranges: moving the starts needs no memory, and gives some back. */
		qc_error_clear(err);
		entry.needs.npending = step->nranges = 0;
		status = qlog_try_log_small(&entry, err);
	}
	return status;
}

/* Add the step's oversized queues to those of the pass. */
static void
retention_note_full(const QcRetainStep *step)
{
	if (nfull + step->nfull > max_full)
	{
		max_full = 2 * (nfull + step->nfull);
		full = full == NULL ? MemoryContextAlloc(TopMemoryContext, max_full * sizeof(uint64)) : repalloc(full, max_full * sizeof(uint64));
	}
	for (uint32 i = 0; i < step->nfull; i++)
		full[nfull++] = step->full[i];
}

/*
 * Examine the next partitions under the state lock, search for age limits without it, and log the
 * removals. Returns false after the last partition, or if logging failed.
 */
static bool
retention_take_step(QlogWorker *worker, QcRetainStep *step, bool *aged)
{
	QcError		err;
	uint64		seq;
	bool		more;
	QcStatus	status;

	qlog_lock_state();
	step->now = qlog_now_looked();
	looked_at = qlog_monotonic();
	more = qc_retain_look(qlog_state, step);
	status = qc_retain_rouse(qlog_state, step, &err);
	if (status != QC_OK)
	{
		qc_retain_next_queue(qlog_state);
		step->aged = true;
	}
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (status != QC_OK && status != QC_FULL)
		qlog_worker_error(worker, &err, "could not load a sleeping partition");
	*aged = *aged || step->aged;
	retention_note_full(step);
	if (step->n == 0)
		return more;
	retention_find_edges(worker, step, seq);
	QLOG_STOP("retention-after-look");
	qc_error_clear(&err);
	if (retention_log_step(step, &err) != QC_OK)
	{
		qlog_worker_error(worker, &err, "could not log what retention removes");
		return false;
	}
	QLOG_STOP("retention-after-log");
	for (uint32 i = 0; i < step->nreports; i++)
	{
		retention_note_unread(step->reports[i].queue, step->reports[i].unread);
		qlog_capture_removal_in(QC_PAST_RETENTION, step->reports[i].queue, (QcStr) {0}, step->reports[i].unread);
	}
	return more || step->nrest > 0;
}

/* Walk over all partitions once, yielding to other duties between steps. */
static void
retention_walk_partitions(QlogWorker *worker, QcRetainStep *step, bool *aged)
{
	QlogInUse	in_use;

	nfull = step->nrest = 0;
	qlog_lock_state();

	/*
	 * Otherwise each walk would rouse the new partitions of a large transaction, only to keep
	 * them.
	 */
	qlog_in_use_gather(&in_use);
	step->spares_new = qlog_in_use_is_crowded(&in_use);
	qc_retain_begin(qlog_state);
	qlog_unlock_state();
	while (!qlog_worker_shutdown() && retention_take_step(worker, step, aged))
		qlog_duty_yield(0);
}

/*
 * Walk over all partitions, measure the queues that may exceed retention_bytes, and walk again if
 * any does. Sets *aged if time alone can remove messages from some queue.
 */
static void
retention_run_pass(QlogWorker *worker, bool thorough, bool *aged)
{
	static QcRetainStep *step = NULL;
	int64		began = qlog_monotonic();
	bool		again = false;

	if (step == NULL)
		step = MemoryContextAlloc(TopMemoryContext, sizeof(QcRetainStep));
	step->thorough = thorough;
	*aged = false;
	qlog_worker_error(worker, NULL, NULL);
	retention_walk_partitions(worker, step, aged);
	for (uint32 i = 0; i < nfull && !qlog_worker_shutdown(); i++)
		again = qlog_retention_bytes(worker, full[i]) || again;
	if (again)
		retention_walk_partitions(worker, step, aged);
	retention_write_reports(false);
	worker->passes++;
	worker->last_pass_us = qlog_monotonic() - began;
	worker->last_pass_at = GetCurrentTimestamp();
}

/*
 * Run a pass if the naptime is over. If nothing is logged and nothing ages, passes are only
 * counted, and a real one runs every QUIET_US. Now and then a pass is thorough (QcRetainBounds), so
 * that a long lease does not keep its finished neighbours beyond qlog.reclaim_timeout.
 */
int64
qlog_retention_step(QlogWorker *row)
{
	static int64 napped = 0;	/* when the current nap began */
	static bool aged = true;
	static uint64 seen = 0;		/* newest seq at the previous pass */
	static int	quiet = 0;		/* passes in a row without a new entry */
	static int64 last = 0;
	static int64 last_thorough = 0;
	uint64		seq;
	int64		left;
	bool		thorough;

	if (napped == 0)
		napped = last_thorough = qlog_monotonic();
	left = qlog_duty_left(napped + (int64) qlog_retention_naptime * 1000);
	if (left > 0)
		return left;

	/* An entry may be settled after it was seen, so skip only from the second quiet pass on. */
	seq = qlog_newest_seq();
	quiet = seq == seen ? quiet + 1 : 0;
	seen = seq;
	thorough = qlog_monotonic() - last_thorough >= Min(THOROUGH_US, qlog_reclaim_timeout_us() / 8);
	if (quiet > 1 && !aged && !thorough && qlog_monotonic() - last < QUIET_US)
		row->passes++;
	else
	{
		qlog_worker_state(row, "retention");
		retention_run_pass(row, thorough, &aged);
		qlog_worker_state(row, "idle");
		last = qlog_monotonic();
		if (thorough)
			last_thorough = last;
	}
	napped = qlog_monotonic();
	return qlog_duty_left(napped + (int64) qlog_retention_naptime * 1000);
}
