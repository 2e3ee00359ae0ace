/*
 * dead.c
 *		The view qlog_dead_letters, queue_redrive and queue_purge_dead.
 *
 * Dead letters are the items of a group's side queue, oldest first. Their locations are noted in
 * steps under the shared state lock, and their bytes are read without it.
 *
 * Removals take effect at COMMIT and hold a heavyweight lock on the side queue until then. So two
 * transactions cannot take the same letter: the second waits and sees the remainder. New letters
 * can arrive meanwhile.
 */
#include "postgres.h"

#include "access/xact.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/partition.h"
#include "pg/commit/flush.h"
#include "pg/message/dead_letter.h"
#include "pg/message/group.h"
#include "pg/message/message.h"
#include "pg/shared/gate.h"
#include "pg/message/lease.h"
#include "pg/shared/shmem.h"
#include "pg/shared/sleepers.h"
#include "pg/trace/capture.h"
#include "pg/sql/visit.h"

#include "core/delivery/side_queue.h"
#include "core/state/walk.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_CONSUMER_GROUP,
	ARG_BATCH,					/* of queue_redrive, as the next two */
	ARG_REDRIVE_IDS,
	ARG_TO_QUEUE,
	ARG_PURGE_IDS = ARG_BATCH	/* of queue_purge_dead */
};

/* Columns of the view. */
enum
{
	COLUMN_QUEUE,
	COLUMN_GROUP,
	COLUMN_PARTITION,
	COLUMN_POSITION,
	COLUMN_MESSAGE_ID,
	COLUMN_ATTEMPTS,
	COLUMN_REASON,
	COLUMN_DIED_AT,
	COLUMN_PAYLOAD,
	COLUMN_PAYLOAD_BYTES,
	COLUMN_HEADERS,
	COLUMN_COUNT
};

#define RANGES_FIRST 64

PG_FUNCTION_INFO_V1(qlog_dead_letters);
PG_FUNCTION_INFO_V1(queue_redrive);
PG_FUNCTION_INFO_V1(queue_purge_dead);

/* ---- walking through a side queue ---- */

/* A dead letter as the state describes it. */
typedef struct Letter
{
	QlogLocation loc;			/* in the side queue; attempt counts deliveries */
	uint64		target;			/* partition that it comes from */
	uint64		origin;			/* position there */
	uint8		cause;			/* QC_DEAD_* */
} Letter;

/* A walk through a side queue, with the letters of the current step. */
typedef struct LetterWalk
{
	uint64		side;
	uint64		next;			/* position to go on with */
	QcRef		hint;			/* item before it, may be gone */
	uint32		n;
	Letter		letters[QC_WALK_SLICE];
} LetterWalk;

static LetterWalk *
dead_begin_walk(uint64 side)
{
	LetterWalk *walk = palloc(sizeof(LetterWalk));

	walk->side = side;
	walk->next = 0;
	walk->hint = 0;
	walk->n = 0;
	return walk;
}

/*
 * Examine up to QC_WALK_SLICE items and note the letters that this transaction has not taken. Sets *seq to
 * the newest seq, and returns true if more items follow. Takes the state lock in shared mode.
 */
static bool
dead_copy_step(LetterWalk *walk, uint64 *seq)
{
	QcPartition *side;
	QcSideItem *item;
	QcRef		hint = 0;

	walk->n = 0;
	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, walk->side);
	item = side == NULL ? NULL : qc_side_seek(qlog_state, side, walk->next, walk->hint);
	for (uint32 looked = 0; item != NULL && looked < QC_WALK_SLICE; looked++)
	{
		walk->hint = QC_REF(qlog_state, item);
		walk->next = item->position + 1;
		if (item->state == QC_SIDE_ITEM_LIVE && !qlog_stage_is_taken(walk->side, item->position))
		{
			Letter	   *letter = &walk->letters[walk->n++];

			qlog_locate(side, item->position, item->attempt, &hint, &letter->loc);
			letter->target = item->target;
			letter->origin = item->origin;
			letter->cause = item->reason;
		}
		item = QC_AT(qlog_state, QcSideItem, item->of_side.next);
	}
	*seq = qlog_state->seq;
	qlog_unlock_state();
	return item != NULL;
}

/* Advance to the next step that has letters, and make them readable. Returns false at the end. */
static bool
dead_next_letters(LetterWalk *walk)
{
	bool		more;
	uint64		seq;

	do
	{
		CHECK_FOR_INTERRUPTS();
		more = dead_copy_step(walk, &seq);
	} while (walk->n == 0 && more);

	/* The newest letters may still be in the ring only. */
	if (walk->n > 0)
		qlog_write(seq);
	return walk->n > 0;
}

/* ---- the view ---- */

/* A group that has letters. */
typedef struct LetterGroup
{
	uint64		side;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} LetterGroup;

/*
 * Return a palloc'd array of the queue's groups that have letters. Takes the state lock in shared
 * mode.
 */
static LetterGroup *
dead_list_groups(uint64 queue_id, uint32 *n)
{
	LetterGroup *groups = palloc(QC_GROUPS_MAX * sizeof(LetterGroup));
	QcQueue    *queue;

	*n = 0;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	for (QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && *n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		const QcPartition *side = group->state != QC_GROUP_LIVE ? NULL :
			qc_partition_by_id(qlog_state, group->dead_partition);

		if (side == NULL || side->nitems == 0)
			continue;
		groups[*n].side = side->id;
		groups[*n].name_len = group->name_len;
		memcpy(groups[*n].name, qc_name_at(qlog_state, group->name), group->name_len);
		(*n)++;
	}
	qlog_unlock_state();
	return groups;
}

/*
 * Return the name of a partition, for a letter whose frame lacks it. If the partition is gone, the
 * name is empty and *null is set. Takes the state lock in shared mode.
 */
static Datum
dead_partition_datum(uint64 id, bool *null)
{
	char		name[QLOG_NAME_MAX];
	uint16		len = 0;
	QcPartition *partition;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	if (partition != NULL)
	{
		len = partition->name_len;
		memcpy(name, qc_name_at(qlog_state, partition->name), len);
	}
	qlog_unlock_state();
	*null = partition == NULL;
	return qlog_text_datum(name, len);
}

/* Return the name of a letter's partition. The frame of a very large letter lacks that name. */
static QlogName
dead_partition_name(const Letter *letter, const QcMessage *message)
{
	bool		gone;

	if (message->flags & QC_FRAME_DEAD)
		return (QlogName) {(const char *) message->partition, message->partition_len};
	return qlog_partition_name(dead_partition_datum(letter->target, &gone));
}

/*
 * Fill in the columns that come from the frame. The letter of an unreadable message has no id or
 * payload. Payload and headers are shown only with show_payload.
 */
static void
dead_form_message(const Letter *letter, const QcMessage *message, int64 created_at, bool show_payload,
				  Datum *values, bool *nulls)
{
	bool		dead = (message->flags & QC_FRAME_DEAD) != 0;
	bool		binary = (message->flags & QC_FRAME_BINARY) != 0;
	int			payload = binary ? COLUMN_PAYLOAD_BYTES : COLUMN_PAYLOAD;
	QcStr		reason = qlog_dead_reason(letter->cause);
	pg_uuid_t  *id = palloc(sizeof(pg_uuid_t));

	memcpy(id->data, message->id, UUID_LEN);
	values[COLUMN_MESSAGE_ID] = UUIDPGetDatum(id);
	values[COLUMN_PARTITION] = dead ? qlog_text_datum(message->partition, message->partition_len) :
		dead_partition_datum(letter->target, &nulls[COLUMN_PARTITION]);
	values[COLUMN_REASON] = dead ? qlog_text_datum(message->reason, message->reason_len) :
		qlog_text_datum(reason.bytes, reason.len);
	values[COLUMN_ATTEMPTS] = Int32GetDatum(qc_message_attempts(message, letter->loc.attempt));
	values[COLUMN_DIED_AT] = TimestampTzGetDatum(qlog_timestamptz(created_at));
	if (letter->cause == QC_DEAD_UNREADABLE)
	{
		nulls[COLUMN_MESSAGE_ID] = true;
		return;
	}
	if (!show_payload)
		return;
	values[payload] = qlog_text_datum(message->data, message->data_len);
	nulls[payload] = false;
	if ((message->flags & QC_FRAME_HEADERS) == 0)
		return;
	values[COLUMN_HEADERS] = qlog_text_datum(message->headers, message->headers_len);
	nulls[COLUMN_HEADERS] = false;
}

/*
 * Read a letter and fill in its columns. A read error becomes the row's reason, so that it does
 * not fail the whole view. No lock is held.
 */
static void
dead_form_letter(const Letter *letter, bool show_payload, Datum *values, bool *nulls)
{
	QcMessage	message;
	int64		created_at;
	QcError		err;
	char text[	sizeof(err.file) + sizeof(err.text) + 64];

	nulls[COLUMN_PAYLOAD] = nulls[COLUMN_PAYLOAD_BYTES] = nulls[COLUMN_HEADERS] = true;
	values[COLUMN_POSITION] = Int64GetDatum((int64) letter->origin);
	values[COLUMN_ATTEMPTS] = Int32GetDatum((int32) letter->loc.attempt);
	if (qlog_fetch_try(&letter->loc, &message, &created_at, &err) == QC_OK)
	{
		dead_form_message(letter, &message, created_at, show_payload, values, nulls);
		return;
	}
	qc_error_format(&err, text, sizeof(text));
	values[COLUMN_PARTITION] = dead_partition_datum(letter->target, &nulls[COLUMN_PARTITION]);
	values[COLUMN_REASON] = CStringGetTextDatum(text);
	nulls[COLUMN_MESSAGE_ID] = nulls[COLUMN_DIED_AT] = true;
}

/* Emit the letters of one group, freeing the memory of each row before the next. */
static void
dead_put_group(ReturnSetInfo *result, const QlogListed *queue, const LetterGroup *group,
			   bool show_payload)
{
	MemoryContext row = AllocSetContextCreate(CurrentMemoryContext, "qlog_dead_letters row",
											  ALLOCSET_DEFAULT_SIZES);
	LetterWalk *walk = dead_begin_walk(group->side);
	bool		show_id = qlog_queue_shows_ids(queue->queue.id, queue->queue.owner, queue->queue.flags);

	while (dead_next_letters(walk))
	{
		MemoryContext caller = MemoryContextSwitchTo(row);

		for (uint32 i = 0; i < walk->n; i++)
		{
			Datum		values[COLUMN_COUNT];
			bool		nulls[COLUMN_COUNT] = {false};

			CHECK_FOR_INTERRUPTS();
			values[COLUMN_QUEUE] = qlog_text_datum(queue->name.text, queue->name.len);
			values[COLUMN_GROUP] = qlog_text_datum(group->name, group->name_len);
			dead_form_letter(&walk->letters[i], show_payload, values, nulls);
			nulls[COLUMN_MESSAGE_ID] |= !show_id;
			nulls[COLUMN_REASON] |= !show_payload;
			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
			MemoryContextReset(row);
		}
		MemoryContextSwitchTo(caller);
	}
	MemoryContextDelete(row);
	pfree(walk);
}

/* List the letters of all queues that the role may see. Payloads, and reasons, which may quote them, need the right to read. */
Datum
qlog_dead_letters(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	uint32		nids;
	uint64	   *ids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = qlog_list_visible(&nids);
	for (uint32 i = 0; i < nids; i++)
	{
		QlogListed	queue;
		LetterGroup *groups;
		uint32		n;
		bool		show_payload;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_list_get(ids[i], &queue) || !qlog_acl_sees(&queue.queue))
			continue;
		show_payload = qlog_acl_reads(&queue.queue);
		groups = dead_list_groups(ids[i], &n);
		for (uint32 k = 0; k < n; k++)
			dead_put_group(result, &queue, &groups[k], show_payload);
		pfree(groups);
	}
	return (Datum) 0;
}

/* ---- taking letters out ---- */

/* One call of queue_redrive or queue_purge_dead, with the ranges of letters that it removes. */
typedef struct Removal
{
	QlogQueue	queue;
	QlogName	name;
	uint64		side;			/* the side queue, or 0 if there is none */
	QlogQueue	to;				/* of a redrive: the queue that gets the copies */
	QlogName	to_name;
	uint8	   *ids;			/* sorted message ids, or NULL for all */
	uint32		nids;
	uint32		nranges;
	uint32		maxranges;
	QcRedriveItem *ranges;
} Removal;

/*
 * Return the id of a group's side queue, or 0. Raises an error if the group does not exist. Takes
 * the state lock in shared mode.
 */
static uint64
dead_side_of_group(const QlogQueue *queue, QlogName group_name)
{
	uint64		id;
	uint64		side = 0;
	QlogGroupFound found = qlog_group_find(queue, group_name, &id);
	QcQueue    *object;
	QcGroup    *group;

	if (found == QLOG_GROUP_MISSING)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("consumer group \"%.*s\" does not exist", QLOG_NAME(group_name))));
	qlog_lock_state_shared();
	object = qc_queue_by_id(qlog_state, queue->id);
	group = object == NULL ? NULL : qc_group_by_name(qlog_state, object, group_name.text, group_name.len);
	if (group != NULL)
		side = group->dead_partition;
	qlog_unlock_state();
	return side;
}

void
qlog_visit_dead(const QlogSelection *selection, QlogVisitor visit, void *context)
{
	LetterWalk *walk = dead_begin_walk(dead_side_of_group(&selection->queue, selection->group));

	while (dead_next_letters(walk))
	{
		for (uint32 i = 0; i < walk->n; i++)
		{
			const Letter *letter = &walk->letters[i];
			QlogVisited visited = {.loc = &letter->loc};

			CHECK_FOR_INTERRUPTS();
			if (letter->cause == QC_DEAD_UNREADABLE ||
				!qlog_fetch_if_there(&letter->loc, &visited.message, &visited.created_at))
				continue;
			visited.partition = dead_partition_name(letter, &visited.message);
			visit(context, &visited);
		}
	}
	pfree(walk);
}

/*
 * Check the arguments and the manage privilege, and lock the side queue until the transaction
 * ends. The group may get another side queue during the wait, so the lookup is repeated.
 */
static void
dead_begin_removal(FunctionCallInfo fcinfo, const char *function, int ids_arg, Removal *removal)
{
	QlogName	group;
	uint64		before;

	qlog_enter(function);
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	removal->name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	removal->ids = qlog_ids_given(fcinfo, ids_arg) ?
		qlog_ids_sorted(PG_GETARG_DATUM(ids_arg), &removal->nids) : NULL;
	qlog_queue_get(removal->name, QLOG_MANAGE, &removal->queue);
	removal->side = dead_side_of_group(&removal->queue, group);
	removal->nranges = 0;
	removal->maxranges = RANGES_FIRST;
	removal->ranges = palloc(RANGES_FIRST * sizeof(QcRedriveItem));
	do
	{
		before = removal->side;
		if (before == 0)
			return;
		qlog_lock_side(before);
		qlog_queue_check_replaced(&removal->queue);
		removal->side = dead_side_of_group(&removal->queue, group);
	} while (removal->side != before);
}

/*
 * Does the call select this letter? The id is stored only in the record, so a damaged letter
 * cannot be selected by id.
 */
static bool
dead_is_named(const Removal *removal, const Letter *letter)
{
	QcMessage	message;
	int64		created_at;
	QcError		err;

	CHECK_FOR_INTERRUPTS();
	if (removal->ids == NULL)
		return true;
	if (removal->nids == 0 || letter->cause == QC_DEAD_UNREADABLE)
		return false;
	if (qlog_fetch_try(&letter->loc, &message, &created_at, &err) == QC_OK)
		return qlog_ids_find(message.id, removal->ids, removal->nids) >= 0;
	if (err.code != QC_NOTFOUND && !qlog_fetch_lost(err.code))
		qlog_report(ERROR, &err, "could not read a message");
	return false;
}

/*
 * Find the queue that gets the copies. Another queue takes them as it takes a push, but it is
 * never created on the way. The payloads can be read there, so the role must be allowed to read
 * them here.
 */
static void
dead_find_destination(FunctionCallInfo fcinfo, Removal *removal)
{
	removal->to = removal->queue;
	removal->to_name = removal->name;
	if (!qlog_arg_given(fcinfo, ARG_TO_QUEUE))
		return;
	removal->to_name = qlog_queue_name(PG_GETARG_DATUM(ARG_TO_QUEUE));
	qlog_queue_require(removal->to_name, &removal->to);
	if (removal->to.id == removal->queue.id)
		return;
	qlog_acl_check(&removal->queue, QLOG_POP, removal->name);
	qlog_queue_for_push(removal->to_name, &removal->to);
}

/* Add a letter to the ranges to be removed, extending the last range if possible. */
static void
dead_add_letter(Removal *removal, const Letter *letter)
{
	QcRedriveItem *last = removal->nranges == 0 ? NULL : &removal->ranges[removal->nranges - 1];

	if (last != NULL && last->first + last->count == letter->loc.position &&
		last->count < PG_UINT32_MAX)
	{
		last->count++;

		return;
	}
	if (removal->nranges == removal->maxranges)
	{
		removal->maxranges *= 2;
		removal->ranges = repalloc_huge(removal->ranges,
										(Size) removal->maxranges * sizeof(QcRedriveItem));
	}
	removal->ranges[removal->nranges++] = (QcRedriveItem)
	{
		.first = letter->loc.position, .count = 1
	};
}

/* Stage the copy of one letter. Returns false if it has no payload to deliver. */
static bool
dead_redrive_letter(const Removal *removal, const Letter *letter)
{
	QcMessage	message;
	QlogTarget	target = {0};
	int64		created_at;

	if (letter->cause == QC_DEAD_UNREADABLE)
		return false;
	if (!qlog_fetch_if_there(&letter->loc, &message, &created_at))
		return false;
	qlog_partition_for_push(&removal->to, removal->to_name, dead_partition_name(letter, &message), &target);
	qlog_push_notify(&removal->to, removal->to_name);
	message.flags &= (uint8) ~(QC_FRAME_DEAD | QC_FRAME_IMPORTED);
	if (removal->to.id == removal->queue.id)
		qlog_stage_moved(&target, &message);
	else
	{
		/* The other queue has not claimed the dedup id, so a start must not find it there. */
		message.dedup_len = 0;
		qlog_stage_message(&target, &message);
	}
	if (qlog_trace_samples(target.trace_every, message.id))
		qlog_trace_message((QcTraceEvent) {.kind = QC_TRACE_REDRIVEN, .queue = target.queue}, &message);
	return true;
}

/*
 * Stage copies of up to `batch` letters and their removal, and return their number. Letters
 * without a payload stay, with a warning. A move to another queue is a push there and a purge
 * here.
 */
Datum
queue_redrive(PG_FUNCTION_ARGS)
{
	int64		batch = PG_ARGISNULL(ARG_BATCH) ? PG_INT64_MAX : PG_GETARG_INT32(ARG_BATCH);
	int64		moved = 0;
	int64		lost = 0;
	Removal		removal;
	LetterWalk *walk;

	if (batch < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	dead_begin_removal(fcinfo, "queue_redrive()", ARG_REDRIVE_IDS, &removal);
	dead_find_destination(fcinfo, &removal);
	walk = removal.side == 0 ? NULL : dead_begin_walk(removal.side);
	while (walk != NULL && moved < batch && dead_next_letters(walk))
	{
		for (uint32 i = 0; i < walk->n && moved < batch; i++)
		{
			if (!dead_is_named(&removal, &walk->letters[i]))
				continue;
			if (!dead_redrive_letter(&removal, &walk->letters[i]))
			{
				lost++;
				continue;
			}
			dead_add_letter(&removal, &walk->letters[i]);
			moved++;
		}
	}
	if (moved > 0 && removal.to.id != removal.queue.id)
		qlog_stage_purge_dead(removal.side, (QcPurgeDeadItem *) removal.ranges, removal.nranges);
	else if (moved > 0)
		qlog_stage_redrive(removal.side, removal.ranges, removal.nranges);
	if (lost > 0)
		ereport(WARNING,
				(errmsg_plural("%lld dead letter of queue \"%.*s\" has no payload and stays",
							   "%lld dead letters of queue \"%.*s\" have no payload and stay",
							   (unsigned long) lost, (long long) lost, QLOG_NAME(removal.name)),
				 errhint("qlog_dead_letters tells where they could not be read; queue_purge_dead() removes them.")));
	PG_RETURN_INT64(moved);
}

/* Stage the removal of a group's letters, or of the named ones, and return their number. */
Datum
queue_purge_dead(PG_FUNCTION_ARGS)
{
	int64		purged = 0;
	Removal		removal;
	LetterWalk *walk;

	StaticAssertStmt(sizeof(QcPurgeDeadItem) == sizeof(QcRedriveItem), "ranges of two kinds");
	dead_begin_removal(fcinfo, "queue_purge_dead()", ARG_PURGE_IDS, &removal);
	walk = removal.side == 0 ? NULL : dead_begin_walk(removal.side);
	while (walk != NULL && dead_next_letters(walk))
	{
		for (uint32 i = 0; i < walk->n; i++)
		{
			if (!dead_is_named(&removal, &walk->letters[i]))
				continue;
			dead_add_letter(&removal, &walk->letters[i]);
			purged++;
		}
	}
	if (purged > 0)
	{
		/* With a commit record of its own, a restore to an earlier time keeps the letters. */
		(void) GetCurrentTransactionId();
		qlog_stage_purge_dead(removal.side, (QcPurgeDeadItem *) removal.ranges, removal.nranges);
	}
	PG_RETURN_INT64(purged);
}
