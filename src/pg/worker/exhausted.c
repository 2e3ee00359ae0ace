/*
 * exhausted.c
 *		The timer worker's second duty: messages that have come back once too often go to the dead letters.
 *
 * Batches of one queue and group, from the head of QcState.exhausted on.  What cannot be moved now (its queue is being
 * dropped or is damaged, there is no room, its bytes are out of reach) is put off for a while and holds up nothing but
 * itself.
 */
#include "pg/worker/timer.h"

#include "access/xact.h"
#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/commit/append.h"
#include "pg/message/dead_letter.h"

#include "core/delivery/attempt.h"
#include "core/delivery/cursor.h"
#include "core/delivery/purge.h"

#define LOOK_MAX	256			/* slots looked at per hold of the state lock */
#define SOON_US		1000000		/* until a queue is looked at again that somebody is changing */
#define PUT_OFF_US	10000000	/* until what failed is tried again */

/* Can messages of this queue and group die now?	State lock. */
static bool
can_move(const QcQueue *queue, const QcGroup *group)
{
	return queue->state == QC_QUEUE_LIVE && !queue->damaged && group->state == QC_GROUP_LIVE;
}

/* Look at this one again later; *stuck is set when that cannot be arranged.	State lock. */
static void
defer(QcFlight *flight, int64 delay, bool *stuck)
{
	if (!qc_flight_defer(qlog_state, flight, delay, qlog_monotonic()))
		*stuck = true;
}

/*
 * Note the first messages of the list that belong together.	 Those that cannot be moved are put off, those that need
 * not die any more, live.	State lock.  false = nothing to move was found among the first ones.
 */
static bool
collect(QlogLetters *letters, bool *stuck)
{
	QcRef		next;
	uint32		looked = 0;

	letters->queue = 0;
	for (QcRef ref = qlog_state->exhausted.head; ref != 0 && looked < LOOK_MAX; ref = next, looked++)
	{
		QcFlight	   *flight = QC_AT(qlog_state, QcFlight, ref);
		QcCursor   *cursor = QC_AT(qlog_state, QcCursor, flight->cursor);
		QcPartition *partition = QC_AT(qlog_state, QcPartition, cursor->partition);
		QcQueue    *queue = QC_AT(qlog_state, QcQueue, partition->queue);
		QcGroup    *group = QC_AT(qlog_state, QcGroup, cursor->group);

		next = flight->of_lease.next;
		if (qc_partition_stale(qlog_state, partition))
		{
			/* A purge has taken it, and others with it. */
			qc_partition_touch(qlog_state, partition);
			next = qlog_state->exhausted.head;
			continue;
		}
		if (!qc_queue_exhausted(queue, flight->attempt))
		{
			qc_flight_revive(qlog_state, flight);
			continue;
		}
		if (!can_move(queue, group))
		{
			defer(flight, SOON_US, stuck);
			continue;
		}
		if (letters->queue == 0)
			qlog_letters_begin(letters, queue, group);
		else if (letters->queue != queue->id || letters->group != group->id)
			break;
		qlog_letters_add(letters, partition, flight->position, flight->attempt, flight->cause, &flight->hint);
		if (letters->n == QLOG_LETTERS_MAX)
			break;
	}
	return letters->queue != 0;
}

/* Is the head of the list still as it was noted?  State lock. */
static bool
still_exhausted(const QlogLetters *letters)
{
	QcFlight	   *flight = QC_AT(qlog_state, QcFlight, qlog_state->exhausted.head);

	if (!qlog_letters_still_due(letters))
		return false;
	for (uint32 i = 0; i < letters->n; i++)
	{
		const QlogLocation *loc = &letters->exhausted[i].loc;
		QcCursor   *cursor = flight == NULL ? NULL : QC_AT(qlog_state, QcCursor, flight->cursor);

		QcPartition *partition = cursor == NULL ? NULL :
			QC_AT(qlog_state, QcPartition, cursor->partition);

		if (cursor == NULL || flight->position != loc->position || flight->attempt != loc->attempt ||
			partition->id != loc->partition || qc_partition_stale(qlog_state, partition) ||
			QC_AT(qlog_state, QcGroup, cursor->group)->id != letters->group)
			return false;
		flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next);
	}
	return true;
}

/* Put off those that were noted and are still there. */
static void
put_off(const QlogLetters *letters, int64 delay, bool *stuck)
{
	qlog_lock_state();
	for (uint32 i = 0; i < letters->n; i++)
	{
		QcFlight	   *flight = QC_AT(qlog_state, QcFlight, qlog_state->exhausted.head);
		QcCursor   *cursor = flight == NULL ? NULL : QC_AT(qlog_state, QcCursor, flight->cursor);

		if (cursor == NULL || flight->position != letters->exhausted[i].loc.position ||
			QC_AT(qlog_state, QcPartition, cursor->partition)->id != letters->exhausted[i].loc.partition)
			break;
		defer(flight, delay, stuck);
	}
	qlog_unlock_state();
}

/* Make the side queue of the group, which has none.  false = not now; *err says why when that is an error. */
static bool
make_side(QlogLetters *letters, QcError *err)
{
	MemoryContext caller = CurrentMemoryContext;
	volatile bool made = false;

	PG_TRY();
	{
		QlogName	name = {letters->name, letters->name_len};

		StartTransactionCommand();
		made = qlog_dead_side(letters->database, letters->queue, name, letters->group, false,
							  &letters->side);
		CommitTransactionCommand();
		MemoryContextSwitchTo(caller);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		AbortCurrentTransaction();
		MemoryContextSwitchTo(caller);
		qc_error_set(err, QC_FULL, "%s%s%s", error->message, error->detail == NULL ? "" : ": ",
					 error->detail == NULL ? "" : error->detail);
		made = false;
	}
	PG_END_TRY();
	return made;
}

/* Read and log what was noted; the messages stay where they are when that fails. */
static QcStatus
bury(QlogLetters *letters, QcError *err)
{
	QcOp		ops[QLOG_LETTERS_MAX];
	QcPlan	   *plan = palloc(sizeof(QcPlan));
	QcStatus	status = qlog_letters_ops(letters, ops, err);

	QLOG_STOP("dying-after-read");
	if (status == QC_OK)
		status = qlog_plan_build(plan, ops, letters->n, 0, 0, err);
	if (status != QC_OK)
		return status;
	plan->immediate = true;
	status = qlog_append_try_begin(plan, err);
	if (status != QC_OK)
		return status;
	if (still_exhausted(letters))
		qlog_append_sequence(plan);
	if (qlog_append_end(plan) != 0)
		QLOG_STOP("dying-after-log");
	return status;
}

/* One batch. */
static void
move_batch(QlogWorker *worker, QlogLetters *letters, bool *stuck)
{
	QcError		err;

	qc_error_clear(&err);
	if (letters->keep && letters->side == 0 && !make_side(letters, &err))
	{
		put_off(letters, err.code == QC_OK ? SOON_US : PUT_OFF_US, stuck);
		if (err.code != QC_OK)
			qlog_worker_error(worker, &err, "could not make a place for dead letters");
		return;
	}
	QLOG_STOP("dying-after-lane");
	if (bury(letters, &err) == QC_OK)
	{
		qlog_worker_error(worker, NULL, NULL);
		return;
	}
	put_off(letters, PUT_OFF_US, stuck);
	qlog_worker_error(worker, &err, "could not move a message to the dead letters");
}

QlogMoved
qlog_move_exhausted(QlogWorker *worker)
{
	static MemoryContext context = NULL;
	static QlogLetters *letters = NULL;
	MemoryContext caller;
	bool		stuck = false;
	bool		found;
	bool		more;

	if (letters == NULL)
	{
		letters = MemoryContextAlloc(TopMemoryContext, sizeof(QlogLetters));
		context = AllocSetContextCreate(TopMemoryContext, "qlog dying", ALLOCSET_DEFAULT_SIZES);
	}
	qlog_lock_state();
	found = collect(letters, &stuck);
	more = qlog_state->exhausted.head != 0;
	qlog_unlock_state();
	if (found)
	{
		qlog_worker_state(worker, "dead letters");
		caller = MemoryContextSwitchTo(context);
		move_batch(worker, letters, &stuck);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(context);
	}
	return stuck ? QLOG_MOVED_STUCK : more ? QLOG_MOVED_SOME : QLOG_MOVED_NOTHING;
}
