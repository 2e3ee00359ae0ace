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
#include "pg/commit/flush.h"
#include "pg/message/fetch.h"
#include "pg/shared/gate.h"
#include "pg/message/search.h"
#include "pg/shared/invalidation.h"
#include "pg/shared/shmem.h"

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

typedef struct Search
{
	QlogQueue	queue;
	QlogLocation	loc;			/* what was found */
	char		partition[QLOG_NAME_MAX];
	uint16		partition_len;
	bool		done;			/* by the default group: its attempts are not known any more */
	bool		delayed;		/* it has no position yet */
} Search;

/* State lock. */
static void
note_partition_name(Search *search, const QcPartition *partition)
{
	search->partition_len = partition->name_len;
	memcpy(search->partition, qc_name_at(qlog_state, partition->name), partition->name_len);
}

/* Notes the attempts of a message: those of the default group.	State lock. */
static void
note_attempts(Search *search, const QcQueue *queue, const QcPartition *partition, uint64 position)
{
	QcGroup    *group = qc_group_default(qlog_state, queue);
	QcCursor   *cursor = group == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);
	QcFlight	   *flight = cursor == NULL ? NULL : qc_cursor_flight(qlog_state, cursor, position);

	search->loc.attempt = flight == NULL ? 0 : flight->attempt;
	search->done = flight == NULL && cursor != NULL && cursor->fetch != QC_UNSET &&
		position < cursor->fetch;
}

/* Does the message wait in the delay side queue, committed?	Notes the partition that it will enter.  State lock. */
static bool
is_delayed(Search *search, const QcPartition *side, uint64 position)
{
	QcSideItem *item = qc_side_find(qlog_state, side, position);
	QcPartition *target = item == NULL || item->state != QC_SIDE_ITEM_LIVE ? NULL :
		qc_partition_by_id(qlog_state, item->target);

	if (target == NULL)
		return false;
	search->delayed = true;
	note_partition_name(search, target);
	return true;
}

/* Is the message there, for everybody to see?	State lock. */
static bool
is_settled(const QcPartition *partition, uint64 position)
{
	return position >= qc_partition_start(qlog_state, partition) && position < partition->stable &&
		qc_skip_aborted(qlog_state, partition, position) == position;
}

/* QlogSearchVisit: is this a message of the queue that everybody may see?  Notes its place and what is known of it. */
static bool
is_visible(void *context, const QlogLocation *loc, const QcMessage *message)
{
	Search	   *search = context;
	uint64		position = loc->position;
	QcPartition *partition;
	QcQueue    *queue;
	bool		visible = false;

	(void) message;
	search->loc = *loc;
	qlog_lock_state_shared();
	partition = qc_partition_by_id(qlog_state, loc->partition);
	queue = partition == NULL ? NULL : QC_AT(qlog_state, QcQueue, partition->queue);
	if (queue == NULL || queue->id != search->queue.id)
		visible = false;
	else if (partition->side == QC_SIDE_DELAY)
		visible = is_delayed(search, partition, position);
	else if (partition->side == QC_SIDE_NONE && is_settled(partition, position))
	{
		visible = true;
		note_partition_name(search, partition);
		note_attempts(search, queue, partition, position);
	}
	qlog_unlock_state();
	return visible;
}

Datum
queue_peek_message(PG_FUNCTION_ARGS)
{
	Search	   *search = palloc0(sizeof(Search));
	QcMessage	message = {0};
	Datum		values[QLOG_COLUMN_COUNT];
	bool		nulls[QLOG_COLUMN_COUNT];
	int64_t		created_at;

	qlog_enter_read("queue_peek_message()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_MESSAGE_ID, "message_id");
	qlog_queue_get(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)), QLOG_POP, &search->queue);
	InitMaterializedSRF(fcinfo, 0);
	if (search->queue.own)
		PG_RETURN_NULL();
	if (qlog_search(search->queue.log, PG_GETARG_UUID_P(ARG_MESSAGE_ID)->data, is_visible, search))
	{
		ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;

		if (!qlog_fetch_if_there(&search->loc, &message, &created_at))
			PG_RETURN_NULL();
		qlog_message_row(&search->loc, &message, created_at,
						 (QlogName) {search->partition, search->partition_len}, values, nulls);
		nulls[QLOG_COLUMN_ATTEMPT] = search->done;
		nulls[QLOG_COLUMN_POSITION] = search->delayed;
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	PG_RETURN_NULL();
}
