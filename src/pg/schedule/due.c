/*
 * due.c
 *		Pushing the ticks that are due, a batch in each transaction.
 *
 * A tick is a time at which a schedule pushes its message. In a schedule's row, next_at is the
 * first tick that is neither pushed nor counted as missed, and due_at is when to look at the row
 * again. They differ while the schedule is "held", which means that its last try has failed.
 */
#include "pg/schedule/due.h"

#include "access/xact.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#include "pg/base/acting.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/catalog/task_flag.h"
#include "pg/catalog/tasks.h"
#include "pg/schedule/jobs_upkeep.h"
#include "pg/schedule/pass.h"
#include "pg/schedule/tick.h"
#include "pg/shared/gate.h"

#define BATCH_SCHEDULES 256
#define BATCH_KB 1024

/* The pause if not even the error can be stored. A database stays read-only for long. */
#define AFTER_FAILURE (DefaultXactReadOnly ? USECS_PER_MINUTE : 5 * USECS_PER_SEC)

/* A row that is locked belongs to an open transaction, which must not stop the others. The lock of a foreign key stops none. */
static QlogTaskQuery lock_due = {
	.sql = "SELECT queue, name FROM @qlog_stored_schedules WHERE stamp = $1 AND due_at <= $2 AND NOT paused"
	" ORDER BY due_at LIMIT $3 FOR NO KEY UPDATE SKIP LOCKED",
	.types = {TIMESTAMPTZOID, INT4OID}
};
static QlogTaskQuery find_next = {
	.sql = "SELECT (SELECT min(due_at) FROM @qlog_stored_schedules WHERE stamp = $1 AND due_at <= $2),"
	" (SELECT min(due_at) FROM @qlog_stored_schedules WHERE stamp = $1 AND due_at > $2)",
	.types = {TIMESTAMPTZOID}
};

/* One transaction of ticks. */
typedef struct DueBatch
{
	int			limit;
	bool		is_full;		/* more may be due */
	TimestampTz next;			/* when to come again */

	/* The schedule that was in work last, and the error if a transaction with it alone has failed. */
	char		queue[QLOG_NAME_MAX + 1];
	char		name[QLOG_NAME_MAX + 1];
	const char *failure;
} DueBatch;

/*
 * Push the message of a due schedule, and advance its next_at and due_at in *schedule. The caller
 * writes the row. Only the latest tick that has come is pushed, and earlier ones count as missed.
 * The latest is missed too if it is older than catch_up allows, or if skip_unfinished is set and
 * the previous message is unfinished.
 *
 * Raises an error if the push fails. If no tick is left to push, the checks of a push are still
 * made, so that a schedule stays held as long as the cause lasts.
 */
static void
due_advance(QlogSchedule *schedule, TimestampTz now)
{
	const Datum *values = schedule->values;
	TimestampTz tick = DatumGetTimestampTz(values[QLOG_SCHEDULE_NEXT_AT]);
	QlogName	name = qlog_queue_name(values[QLOG_SCHEDULE_QUEUE]);
	const char *owner_problem = qlog_tasks_why_held(qlog_tasks_origin(), DatumGetObjectId(values[QLOG_SCHEDULE_OWNER]), NULL);
	int64		catch_up = qlog_interval_us(DatumGetIntervalP(values[QLOG_SCHEDULE_CATCH_UP]), "catch_up", 0, PG_INT64_MAX);
	QlogTimetable timetable;
	QlogQueue	queue;
	QlogActing	caller;

	qlog_timetable_parse(values[QLOG_SCHEDULE_SCHEDULE], values[QLOG_SCHEDULE_TIME_ZONE], &timetable);

	/* Of the ticks that have come, all but the latest are missed. */
	if (tick <= now)
	{
		TimestampTz first = tick;

		qlog_schedule_miss(schedule, first, qlog_timetable_skip(&timetable, &tick, now), "A later tick has come, and only the latest is pushed.");
	}

	/*
	 * Miss the latest tick too if it is older than catch_up. A tick is always pushed a little
	 * late, so it gets a second even if catch_up is 0.
	 */
	if (now - tick > Max(catch_up, USECS_PER_SEC))
	{
		qlog_schedule_miss(schedule, tick, 1, "The tick is older than the schedule's catch_up.");
		tick = qlog_timetable_after(&timetable, tick);
	}

	/*
	 * Set the times that due_note_held() needs if an error follows: next_at is the tick that is
	 * still to be pushed, and due_at is the first tick in the future.
	 */
	qlog_schedule_put(schedule, QLOG_SCHEDULE_NEXT_AT, TimestampTzGetDatum(tick));
	qlog_schedule_put(schedule, QLOG_SCHEDULE_DUE_AT,
					  TimestampTzGetDatum(tick > now ? tick : qlog_timetable_after(&timetable, tick)));

	/* The owner and the queue must exist. Lock the queue's name, but do not wait for it. */
	if (owner_problem != NULL)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg_internal("%s", owner_problem)));
	if (!qlog_task_flag_keep(name, false))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_IN_USE), errmsg("queue \"%.*s\" is being dropped or renamed", QLOG_NAME(name))));
	qlog_queue_require(name, &queue);

	/* As the owner, push the tick or skip it. If none has come, only make the checks of a push. */
	caller = qlog_act_as(DatumGetObjectId(values[QLOG_SCHEDULE_OWNER]));
	if (tick > now)
	{
		qlog_queue_for_push(name, &queue);
		qlog_tick_check(schedule);
	}
	else if (DatumGetBool(values[QLOG_SCHEDULE_SKIP_UNFINISHED]) && qlog_tick_is_unfinished(schedule, &queue))
		qlog_schedule_miss(schedule, tick, 1, "The schedule has skip_unfinished, and its last tick is unfinished.");
	else
		qlog_tick_push(schedule, tick);
	qlog_stop_acting(caller);

	/* There was no error, so the next tick is the first one in the future. */
	qlog_schedule_put(schedule, QLOG_SCHEDULE_NEXT_AT, values[QLOG_SCHEDULE_DUE_AT]);
}

/*
 * Call due_advance() in a subtransaction, and return the text of its error, or NULL on success.
 * The subtransaction writes no row, so it uses no transaction id.
 */
static const char *
due_try_advance(QlogSchedule *schedule, TimestampTz now)
{
	MemoryContext memory = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	const char *volatile failure = NULL;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(memory);
	PG_TRY();
	{
		due_advance(schedule, now);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(memory);
		failure = CopyErrorData()->message;
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(memory);
	CurrentResourceOwner = owner;
	return failure;
}

/*
 * After a schedule has failed, put the error's text in its column "held", and set due_at to the
 * time of the next try.
 */
static void
due_note_held(QlogSchedule *schedule, const char *failure, TimestampTz now)
{
	TimestampTz tick = DatumGetTimestampTz(schedule->values[QLOG_SCHEDULE_NEXT_AT]);
	TimestampTz following = DatumGetTimestampTz(schedule->values[QLOG_SCHEDULE_DUE_AT]);
	TimestampTz retry;

	/* An overdue tick is retried after a pause that grows with its age. Otherwise wait a minute. */
	if (tick > now)
		retry = now + USECS_PER_MINUTE;
	else
		retry = qlog_pass_retry_at(tick, now);

	/* Do not wait beyond the first future tick, which due_advance() may have left in due_at. */
	if (following > now)
		retry = Min(retry, following);
	qlog_schedule_put(schedule, QLOG_SCHEDULE_HELD, CStringGetTextDatum(failure));
	qlog_schedule_put(schedule, QLOG_SCHEDULE_DUE_AT, TimestampTzGetDatum(retry));
}

/*
 * Push a locked schedule's due tick, and store its new state or its error. Returns the bytes of
 * its payload and headers, by which the caller limits the batch.
 */
static Size
due_schedule(DueBatch *batch, Datum queue, Datum name, TimestampTz now)
{
	bool		has_failed = batch->failure != NULL && strcmp(batch->queue, TextDatumGetCString(queue)) == 0 &&
		strcmp(batch->name, TextDatumGetCString(name)) == 0;
	QlogSchedule schedule;
	const char *failure;
	Size		bytes = 0;

	/* Remember the schedule, in case this transaction fails. */
	strlcpy(batch->queue, TextDatumGetCString(queue), sizeof(batch->queue));
	strlcpy(batch->name, TextDatumGetCString(name), sizeof(batch->name));
	if (!qlog_schedule_lock(queue, name, &schedule))
		return 0;

	/* If this schedule has just made its transaction fail, only store that error. */
	if (has_failed)
		failure = batch->failure;
	else
		failure = due_try_advance(&schedule, now);
	schedule.nulls[QLOG_SCHEDULE_HELD] = true;
	if (failure != NULL)
		due_note_held(&schedule, failure, now);
	qlog_schedule_update_state(&schedule);

	/* Add up the sizes of the text payload, the binary payload and the headers. */
	for (int column = QLOG_SCHEDULE_PAYLOAD; column <= QLOG_SCHEDULE_HEADERS; column++)
		bytes += schedule.nulls[column] ? 0 : VARSIZE_ANY(DatumGetByteaPP(schedule.values[column]));
	return bytes;
}

/*
 * The work of one transaction: push the ticks of up to batch->limit due schedules, for the
 * DueBatch at `context`. Sets batch->is_full if more schedules may be due, and batch->next to the
 * time at which to run again.
 */
static void
due_batch(void *context)
{
	DueBatch   *batch = context;
	TimestampTz now = GetCurrentTimestamp();
	const Datum args[] = {TimestampTzGetDatum(now), Int32GetDatum(batch->limit)};
	Size		max_bytes = (Size) Min(BATCH_KB, qlog_max_transaction_bytes / 4) * 1024;	/* both are in kB */
	Size		bytes = 0;
	QlogTaskRows rows;

	batch->is_full = false;
	batch->next = DT_NOEND;
	if (!qlog_tasks_may_have_rows())
		return;
	qlog_enter("the tick of a schedule");

	/* Lock the due schedules, and serve them until their messages reach max_bytes. */
	rows = qlog_tasks_query(&lock_due, args, NULL);
	for (uint64 i = 0; i < rows.count && bytes < max_bytes; i++)
		bytes += due_schedule(batch, rows.values[i][0], rows.values[i][1], now);
	if (rows.count > 0)
		QLOG_STOP("ticks-before-commit");	/* a stop point for tests */

	/* After a full batch, run again at once. */
	batch->is_full = rows.count == (uint64) batch->limit || bytes >= max_bytes;
	batch->next = now;
	if (batch->is_full)
		return;

	/*
	 * Otherwise run again at the earliest due_at in the future, which is column 1. Column 0 is the
	 * earliest due_at that has passed. Another transaction has locked that row, and will wake this
	 * process if it commits, but not if it rolls back. So plan a retry for that row too.
	 */
	rows = qlog_tasks_query(&find_next, args, NULL);
	batch->next = rows.nulls[0][1] ? DT_NOEND : DatumGetTimestampTz(rows.values[0][1]);
	if (!rows.nulls[0][0])
		batch->next = Min(batch->next, qlog_pass_retry_at(DatumGetTimestampTz(rows.values[0][0]), now));
}

/*
 * Push one batch of due ticks, and return the time at which to run again. The error of a schedule
 * is stored in its row. If even that fails, as in a read-only database, *failure is set to the
 * text of the second error.
 */
static TimestampTz
due_ticks(const char **failure)
{
	DueBatch	batch = {.limit = BATCH_SCHEDULES};

	if (qlog_pass_transaction(due_batch, &batch) == NULL)
		return batch.next;

	/*
	 * The transaction has failed, and an error at COMMIT does not say which schedule has caused
	 * it. So serve the schedules again, each in a transaction of its own.
	 */
	batch = (DueBatch) {.limit = 1, .is_full = true};
	for (int i = 0; i < BATCH_SCHEDULES && batch.is_full; i++)
	{
		/* due_batch reads this field, and must not see the error of the last schedule. */
		batch.failure = NULL;
		batch.failure = qlog_pass_transaction(due_batch, &batch);
		if (batch.failure == NULL)
			continue;

		/* The second transaction stores the error in the schedule's row. */
		*failure = qlog_pass_transaction(due_batch, &batch);
		if (*failure != NULL)
			return GetCurrentTimestamp() + AFTER_FAILURE;
	}
	return batch.next;
}

/*
 * One round of a database's scheduler process: push due ticks, and run the upkeep of qlog_jobs if
 * that is due. Returns when to call again, or DT_NOEND for never. The buffer `failure` gets the
 * error that stops all schedules, or else "".
 */
TimestampTz
qlog_due_work(char *failure, Size size)
{
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog due work", ALLOCSET_SMALL_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	const char *text = NULL;
	TimestampTz ticks;
	TimestampTz upkeep;

	SetCurrentStatementStartTimestamp();
	ticks = due_ticks(&text);
	strlcpy(failure, text !=NULL ? text : "", size);
	upkeep = qlog_jobs_upkeep();
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
	return Min(ticks, upkeep);
}
