/*
 * peek.c
 *		queue_peek: reading messages without leasing them.
 *
 * By default it shows the messages that the default group has not finished, including leased ones.
 * Given a position or a time, it shows every retained message from there on.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "pg/base/stop.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/read/columns.h"
#include "pg/read/position.h"
#include "pg/group/progress.h"
#include "pg/group/ttl.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/state/band.h"
#include "core/state/range.h"
#include "core/state/sleep.h"
#include "core/state/walk.h"

#define QLOG_ATTEMPT_UNKNOWN UINT32_MAX /* of a message that is finished */

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_PARTITION,
	ARG_FROM_POSITION,
	ARG_FROM_TIME,
	ARG_BATCH
};

PG_FUNCTION_INFO_V1(queue_peek);

/* One walk: its selection, and how far it has got. */
typedef struct Peek
{
	QlogName	name;
	QlogQueue	queue;
	ReturnSetInfo *result;
	bool		by_partition;
	QlogName	partition;
	bool		all;			/* include finished messages */
	bool		by_time;
	uint64		from_position;
	int64		from_time;
	uint64		left;			/* messages still to be shown */

	/* The current partition and the next one. */
	uint64		current;		/* id, 0 = none */
	uint64		next;			/* id, 0 = end */
	uint64		at;				/* position */
	uint64		stable;
	char		current_name[QLOG_NAME_MAX];
	uint16		current_name_len;

	uint64		seq;			/* newest entry when messages were noted: written out before they
								 * are read */
	QlogLocation *locs;			/* QC_WALK_SLICE of them */
	uint32		nlocs;
} Peek;

/* Check the arguments and find the queue. */
static void
peek_arguments(FunctionCallInfo fcinfo, Peek *peek)
{
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? 10 : PG_GETARG_INT32(ARG_BATCH);

	qlog_require(fcinfo, ARG_QUEUE, "queue");
	if (batch < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	peek->left = (uint64) batch;
	peek->name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	peek->by_partition = !PG_ARGISNULL(ARG_PARTITION);
	if (peek->by_partition)
		peek->partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	if (!PG_ARGISNULL(ARG_FROM_POSITION))
	{
		if (PG_GETARG_INT64(ARG_FROM_POSITION) < 0)
			qlog_arg_invalid("from_position", "It must not be negative.");
		if (!peek->by_partition)
			qlog_arg_invalid("from_position",
							 "A position needs a partition; the default partition is named ''.");
		peek->from_position = (uint64) PG_GETARG_INT64(ARG_FROM_POSITION);
		peek->all = true;
	}
	if (!PG_ARGISNULL(ARG_FROM_TIME))
	{
		peek->from_time = qlog_position_time(PG_GETARG_TIMESTAMPTZ(ARG_FROM_TIME));
		peek->all = peek->by_time = true;
	}
	qlog_queue_get_readable(peek->name, &peek->queue);
	if (peek->from_position > 0 && peek->partition.len == 0)
		qlog_partition_check_position(&peek->queue, peek->name, "from_position");
}

static QlogGroupProgress
peek_group_progress(const QcPartition *partition)
{
	QcQueue    *queue = QC_AT(qlog_state, QcQueue, partition->queue);

	return qlog_group_progress(qc_group_by_name(qlog_state, queue, "", 0), partition);
}

/*
 * Make a partition current, unless it is a side queue or has nothing to show. The caller holds the
 * state lock.
 */
static void
peek_open_partition(Peek *peek, const QcPartition *partition)
{
	QlogGroupProgress progress;

	qc_assert_locked(qlog_state);
	if (partition->side != QC_SIDE_NONE)
		return;
	progress = peek_group_progress(partition);
	peek->at = peek->all ? Max(peek->from_position, qc_partition_start(qlog_state, partition)) :
		progress.first;
	peek->stable = partition->stable;
	if (peek->at >= peek->stable)
		return;
	if (!peek->all)
	{
		peek->by_time = progress.by_time;
		peek->from_time = progress.time;
	}
	peek->current = partition->id;
	memcpy(peek->current_name, qc_name_at(qlog_state, partition->name), partition->name_len);
	peek->current_name_len = partition->name_len;
}

/*
 * Return the id up to which the partitions above `after` are known to have nothing to show, so that
 * finished sleepers are not roused. PG_UINT64_MAX means all. The caller holds the state lock.
 */
static uint64
peek_pass_finished(const Peek *peek, uint64 after)
{
	QcQueue    *queue = peek->all ? NULL : qc_queue_by_id(qlog_state, peek->queue.id);
	QcGroup    *group = queue == NULL ? NULL : qc_group_by_name(qlog_state, queue, "", 0);
	const QcPartition *resident;
	uint64		passed;

	if (group != NULL && qc_group_lag(group) == 0)
		return PG_UINT64_MAX;

	/* A group without a cursor in some partition may have messages in any sleeper. */
	passed = group == NULL || group->unscanned > 0 ? after : qc_sleep_pass_finished(qlog_state, group, after);
	resident = passed == after ? NULL : qc_resident_after(qlog_state, queue, after);
	return resident == NULL ? passed : Min(passed, resident->id - 1);
}

/*
 * Search up to QC_WALK_SLICE partitions for one with something to show. Leaves peek->current 0
 * if none was found, and peek->next 0 at the end. The caller holds the state lock.
 */
static void
peek_next_partition(Peek *peek)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, peek->queue.id);
	QcPartition *partition = NULL;
	uint64		after = peek->next == 0 ? 0 : peek->next - 1;

	qc_assert_locked(qlog_state);
	peek->current = 0;
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
	{
		peek->next = 0;
		return;
	}
	if (peek->by_partition)
	{
		const QcPartition *band;

		partition = peek->next != 0 ? qlog_rouse_id(peek->next) : qlog_rouse_name(peek->queue.id, peek->partition.text, peek->partition.len);
		band = partition == NULL ? NULL : qc_band_next(qlog_state, partition);
		peek->next = band == NULL ? 0 : band->id;
		if (partition != NULL)
			peek_open_partition(peek, partition);
		return;
	}
	for (int n = 0; n < QC_WALK_SLICE && peek->current == 0; n++)
	{
		uint64		passed = peek_pass_finished(peek, after);

		if (passed == after)
		{
			partition = qlog_rouse_after(peek->queue.id, after);
			passed = partition == NULL ? PG_UINT64_MAX : partition->id;
			if (partition != NULL)
				peek_open_partition(peek, partition);
		}
		after = passed;
		if (after == PG_UINT64_MAX)
			break;
	}
	peek->next = after == PG_UINT64_MAX ? 0 : after + 1;
}

/*
 * Note the locations and attempts of the next messages in the current partition. Finished messages
 * are skipped unless peek->all is set. The caller holds the state lock.
 */
static void
peek_note_messages(Peek *peek)
{
	QcPartition *partition = qlog_rouse_id(peek->current);
	QlogGroupProgress progress = {0};
	const QcFlight *flight = NULL;
	QcRef		hint = 0;

	qc_assert_locked(qlog_state);
	peek->nlocs = 0;
	peek->seq = qlog_state->seq;
	if (partition == NULL)
	{
		peek->at = peek->stable;
		return;
	}
	progress = peek_group_progress(partition);
	if (progress.cursor != NULL)
		flight = qlog_progress_flight(&progress, QC_REF(qlog_state, qc_cursor_seek(qlog_state, progress.cursor, peek->at)));
	while (peek->at < peek->stable && peek->nlocs < Min(peek->left, QC_WALK_SLICE))
	{
		uint64		p = qc_skip_aborted(qlog_state, partition, peek->at);
		uint32		attempt = 0;

		while (flight != NULL && flight->position < peek->at)
			flight = qlog_progress_flight(&progress, flight->of_cursor.next);

		/* A message that was withdrawn while it is leased lies in a range. */
		if (flight != NULL && flight->position < p)
			p = flight->position;
		if (flight != NULL && flight->position == p)
			attempt = flight->attempt;
		else if (p < progress.fetch)
		{
			attempt = QLOG_ATTEMPT_UNKNOWN;
			if (!peek->all)
			{
				peek->at = flight == NULL ? progress.fetch : flight->position;
				continue;
			}
		}
		peek->at = p + 1;
		if (p < peek->stable)
			qlog_locate(partition, p, attempt, &hint, &peek->locs[peek->nlocs++]);
	}
}

/*
 * Read and emit the noted messages, skipping expired ones unless peek->all is set. No lock is
 * held.
 */
static void
peek_visit_messages(Peek *peek, MemoryContext row)
{
	QlogName	partition = {peek->current_name, peek->current_name_len};
	MemoryContext caller = MemoryContextSwitchTo(row);

	for (uint32 i = 0; i < peek->nlocs; i++)
	{
		const QlogLocation *loc = &peek->locs[i];
		Datum		values[QLOG_COLUMN_COUNT];
		bool		nulls[QLOG_COLUMN_COUNT];
		QlogStrings strings;
		QcMessage	message;
		int64		created_at;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_fetch_if_there(loc, &message, &created_at))
			continue;			/* purged meanwhile, as if it had been before */
		if (!peek->all && (qlog_ttl_is_over(&message) || !qc_message_is_for(&message, "", 0)))
			continue;
		peek->left--;
		qlog_strings_init(&strings);
		qlog_message_row(loc, &message, created_at, partition, &strings, values, nulls);
		nulls[QLOG_COLUMN_ATTEMPT] = loc->attempt == QLOG_ATTEMPT_UNKNOWN;
		tuplestore_putvalues(peek->result->setResult, peek->result->setDesc, values, nulls);
		MemoryContextReset(row);
	}
	MemoryContextSwitchTo(caller);
}

/* Visit the messages of the current partition in steps. Takes the state lock in shared mode. */
static void
peek_partition(Peek *peek, MemoryContext row)
{
	if (peek->by_time)
		peek->at = qlog_position_at(peek->current, peek->at, peek->stable, peek->from_time);
	while (peek->left > 0 && peek->at < peek->stable)
	{
		qlog_lock_state_shared();
		peek_note_messages(peek);
		qlog_unlock_state();
		qlog_write(peek->seq);
		peek_visit_messages(peek, row);
	}
}

/* Return up to `batch` messages. */
Datum
queue_peek(PG_FUNCTION_ARGS)
{
	Peek		peek = {.result = (ReturnSetInfo *) fcinfo->resultinfo};
	QlogListed	listed;
	MemoryContext row;

	qlog_enter_read();
	peek_arguments(fcinfo, &peek);
	InitMaterializedSRF(fcinfo, 0);
	if (peek.queue.own || !qlog_list_get_to_read(peek.queue.id, &listed))
		PG_RETURN_NULL();

	/* The result from a queue that is out of service could have gaps. */
	if (listed.damaged)
		qlog_refuse_damaged(peek.name, peek.queue.log, listed.damage_file, listed.damage_position);
	peek.locs = palloc(QC_WALK_SLICE * sizeof(QlogLocation));
	row = AllocSetContextCreate(CurrentMemoryContext, "queue_peek row", ALLOCSET_DEFAULT_SIZES);
	do
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		peek_next_partition(&peek);
		qlog_unlock_state();
		if (peek.current != 0)
			peek_partition(&peek, row);
		QLOG_STOP("between-partitions");
	} while (peek.next != 0 && peek.left > 0);
	if (peek.left > 0)
		qlog_list_check_read(&listed, tuplestore_tuple_count(peek.result->setResult) > 0);
	PG_RETURN_NULL();
}
