/*
 * estimate.c
 *		Making the lag exact for groups that begin at a time or a position.
 *
 * Until a group has examined a partition, all messages there count as lag. Each pop examines 64
 * partitions. The checkpointer examines the rest here, 64 at a time, with the same cost and
 * effects. A group that begins with the oldest message needs none of this.
 */
#include "pg/worker/checkpoint.h"

#include "access/xact.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/group/group.h"
#include "pg/shared/shmem.h"
#include "pg/shared/snapshot.h"
#include "pg/worker/duty.h"
#include "pg/worker/worker.h"

#include "core/delivery/standing.h"

#define PAUSE_US INT64CONST(10000000)	/* after a failure */
#define RETRIES 3				/* after checkpoints that may make room, before that pause */

static int64 pause_until;
static int	failures;			/* in a row */

/*
 * Examine the next partitions for a group. Returns false with *err set on failure; errors are
 * caught so that they do not end the checkpointer. No lock is held.
 */
static bool
estimate_look_ahead(uint64 queue, uint64 group, QcError *err)
{
	MemoryContext caller = CurrentMemoryContext;
	volatile bool good = false;

	PG_TRY();
	{
		good = qlog_group_look_ahead(queue, group);
		if (!good)
			(void) qc_error_set(err, QC_FULL, "qlog.state_memory is full");
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();

		/* Logging a start in the WAL opens a transaction. */
		AbortOutOfAnyTransaction();
		MemoryContextSwitchTo(caller);
		(void) qc_error_set(err, QC_DAMAGED, "%s%s%s", error->message,
							error->detail == NULL ? "" : ": ",
							error->detail == NULL ? "" : error->detail);
		good = false;
	}
	PG_END_TRY();
	return good;
}

/*
 * Find the next group to examine, in a queue after *queue or else from the first queue on. Takes
 * the state lock once for each slice of queues.
 */
static bool
estimate_find_group(uint64 *queue, uint64 *group)
{
	int			walks = *queue == 0 ? 1 : 2;
	QcStatus	status;

	do
	{
		qlog_lock_state();
		status = qc_group_next_estimate(qlog_state, queue, group);
		qlog_unlock_state();
	} while (status == QC_RETRY || (status == QC_END && --walks > 0));
	return status == QC_OK;
}

/* Withdraw the report of a failure, unless a failed checkpoint has replaced it. */
static void
estimate_forget_failures(QlogWorker *worker)
{
	if (failures > RETRIES && pg_atomic_read_u32(&qlog_shared->store_full) == 0)
		qlog_worker_error(worker, NULL, NULL);
	failures = 0;
}

/*
 * A step that lacks memory has asked for a checkpoint if that lets partitions sleep. Any other
 * failure is reported. Lags remain upper bounds meanwhile, and the next queue is served after the pause.
 */
static void
estimate_note_failure(QlogWorker *worker, const QcError *err)
{
	if (err->code == QC_FULL && qlog_checkpoint_is_requested() && ++failures <= RETRIES)
		return;
	failures = RETRIES + 1;
	qlog_worker_error(worker, err, "could not look ahead for a consumer group");
	pause_until = qlog_monotonic() + PAUSE_US;
}

int64
qlog_estimates_due_in(void)
{
	return failures == 0 ? -1 : qlog_duty_left(pause_until);
}

bool
qlog_upkeep_estimates(QlogWorker *worker)
{
	static MemoryContext context = NULL;
	static uint64 last = 0;		/* queue whose turn it was */
	MemoryContext caller;
	QcError		err;
	uint64		group;
	bool		good;

	if (qlog_recover_following() != NULL || qlog_monotonic() < pause_until)
		return false;
	if (!estimate_find_group(&last, &group))
	{
		estimate_forget_failures(worker);
		return false;
	}
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "qlog estimates", ALLOCSET_DEFAULT_SIZES);
	qc_error_clear(&err);
	caller = MemoryContextSwitchTo(context);
	good = estimate_look_ahead(last, group, &err);
	MemoryContextSwitchTo(caller);
	if (good)
		estimate_forget_failures(worker);
	else
		estimate_note_failure(worker, &err);
	MemoryContextReset(context);
	return good;
}
