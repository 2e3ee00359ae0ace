/*
 * peek_message.c
 *		queue_peek_message: one message by its id.
 *
 * A delayed message is found in its side queue until it has entered its partition.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/uuid.h"

#include "pg/base/uuid.h"
#include "pg/catalog/lookup.h"
#include "pg/log/flush.h"
#include "pg/message/columns.h"
#include "pg/message/fetch.h"
#include "pg/message/search.h"
#include "pg/shared/gate.h"
#include "pg/files/invalidation.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"

#include "core/delivery/cursor.h"
#include "core/delivery/flight.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/purge.h"
#include "core/state/range.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_ID
};

PG_FUNCTION_INFO_V1(queue_peek_message);

/* The search for one message, and the facts that the state holds about it. */
typedef struct Search
{
	QlogQueue	queue;
	QlogLocation loc;			/* the message found */
	char		partition[QLOG_NAME_MAX];
	uint16		partition_len;
	bool		done;			/* finished, so its attempts are unknown */
	bool		delayed;		/* it has no position yet */
} Search;

/* Copy the name of the message's partition. The caller holds the state lock. */
static void
peek_note_partition_name(Search *search, const QcPartition *partition)
{
	qc_assert_locked(qlog_state);
	search->partition_len = partition->name_len;
	memcpy(search->partition, qc_name_at(qlog_state, partition->name), partition->name_len);
}

/* Note the default group's attempts at the message. The caller holds the state lock. */
static void
peek_note_attempts(Search *search, const QcQueue *queue, const QcPartition *partition, uint64 position)
{
	QcGroup    *group = qc_group_default(qlog_state, queue);
	QcCursor   *cursor = group == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);
	QcFlight   *flight = cursor == NULL ? NULL : qc_cursor_flight(qlog_state, cursor, position);

	qc_assert_locked(qlog_state);
	search->loc.attempt = flight == NULL ? 0 : flight->attempt;
	search->done = flight == NULL && cursor != NULL && cursor->fetch != QC_UNSET &&
		position < cursor->fetch;
}

/*
 * Is the message committed and still delayed? If so, note its target partition. The caller holds
 * the state lock, which may be released meanwhile.
 */
static bool
peek_is_delayed(Search *search, const QcPartition *side, uint64 position)
{
	QcSideItem *item = qc_side_find(qlog_state, side, position);
	QcPartition *target = item == NULL || item->state != QC_SIDE_ITEM_LIVE ? NULL :
		qlog_rouse_id(item->target);

	qc_assert_locked(qlog_state);
	if (target == NULL)
		return false;
	search->delayed = true;
	peek_note_partition_name(search, target);
	return true;
}

/* Is the message committed and still retained? The caller holds the state lock. */
static bool
peek_is_settled(const QcPartition *partition, uint64 position)
{
	qc_assert_locked(qlog_state);
	return position >= qc_partition_start(qlog_state, partition) && position < partition->stable &&
		qc_skip_aborted(qlog_state, partition, position) == position;
}

/*
 * A QlogSearchVisit: accept a committed message of our queue, delayed or not, and note its
 * details. Dead letters do not count. Takes the state lock in shared mode.
 */
static bool
peek_visit_candidate(void *context, const QlogLocation *loc, const QcMessage *message)
{
	Search	   *search = context;
	uint64		position = loc->position;
	QcPartition *partition;
	QcQueue    *queue;
	bool		visible = false;

	(void) message;
	search->loc = *loc;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(loc->partition);
	queue = partition == NULL ? NULL : QC_AT(qlog_state, QcQueue, partition->queue);
	if (queue == NULL || queue->id != search->queue.id)
		visible = false;
	else if (partition->side == QC_SIDE_DELAY)
		visible = peek_is_delayed(search, partition, position);
	else if (partition->side == QC_SIDE_NONE && peek_is_settled(partition, position))
	{
		visible = true;
		peek_note_partition_name(search, partition);
		peek_note_attempts(search, queue, partition, position);
	}
	qlog_unlock_state();
	return visible;
}

/* Search the queue's log for a message id, and return one row or none. */
Datum
queue_peek_message(PG_FUNCTION_ARGS)
{
	Search	   *search = palloc0(sizeof(Search));
	QcMessage	message = {0};
	Datum		values[QLOG_COLUMN_COUNT];
	bool		nulls[QLOG_COLUMN_COUNT];
	int64_t		created_at;

	qlog_enter_read();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_queue_get_readable(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), &search->queue);
	InitMaterializedSRF(fcinfo, 0);
	if (search->queue.own)
		PG_RETURN_NULL();
	if (qlog_search(search->queue.log, PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data, peek_visit_candidate, search))
	{
		ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
		QlogStrings strings;

		if (!qlog_fetch_if_there(&search->loc, &message, &created_at))
			PG_RETURN_NULL();
		qlog_strings_init(&strings);
		qlog_message_row(&search->loc, &message, created_at,
						 (QlogName) {search->partition, search->partition_len}, &strings, values, nulls);
		nulls[QLOG_COLUMN_ATTEMPT] = search->done;
		nulls[QLOG_COLUMN_POSITION] = search->delayed;
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	PG_RETURN_NULL();
}
