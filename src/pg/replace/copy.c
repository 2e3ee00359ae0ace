/*
 * copy.c
 *		Copying a frozen queue into its successor (see copy.h).
 *
 * The old log is read once, file by file, and each message keeps its position. A removed message
 * is copied too if a group still has it in flight. If only its dedup id is still needed, it is
 * copied without its payload, because a start reads the dedup ids from the records. A hole then
 * removes it again.
 *
 * The queue, its groups and its partitions cannot go away meanwhile, so pointers to the queue, the
 * groups and the side queues stay valid, and their ids and names may be read without the state
 * lock. An ordinary partition may sleep, so it is looked up in each hold.
 */
#include "pg/replace/copy.h"

#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/dedup_files.h"
#include "pg/log/flush.h"
#include "pg/replace/copy_batch.h"
#include "pg/group/dead_walk.h"
#include "pg/group/failure.h"
#include "pg/read/fetch.h"
#include "pg/files/invalidation.h"
#include "pg/files/open_files.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/standing.h"
#include "core/space/live.h"
#include "core/state/clock.h"
#include "core/state/raise.h"
#include "core/state/range.h"
#include "core/state/reason.h"
#include "core/state/succession.h"

/* An ordinary partition and the progress of its copy. Always closed <= next <= seen. */
typedef struct CopyPartition
{
	uint64		id;				/* in the old queue; the hash key */
	uint64		end;			/* of the old partition */
	uint64		new_id;
	uint64		seen;			/* the positions below this one have been examined */
	uint64		next;			/* the end of the new partition */
	uint64		closed;			/* the messages from here to `next` await their hole */
	uint64		slice;			/* the last slice with a message of it */
} CopyPartition;

/* The copy of one queue. */
typedef struct Copy
{
	QcQueue    *old;
	const QlogQueue *to;
	QlogName	name;
	QlogCopyBatch *batch;
	HTAB	   *partitions;
	uint32		ngroups;
	QcGroup    *groups[QC_GROUPS_MAX];
	QcReadCache cache;			/* private, so that no search reorders the index under the walk */

	/* The record at which reading failed last, and the number of changed files until then. */
	QcLocation	failed;
	uint64		failed_inval;
} Copy;

/* The id of a group in the successor, whose default group was created with it. */
static uint64
copy_group_id(const QcGroup *group)
{
	return group->name_len == 0 ? QC_DEFAULT_GROUP : group->id;
}

static QcStr
copy_name(QcRef name, uint16 len)
{
	return (QcStr) {(const uint8 *) qc_name_at(qlog_state, name), len};
}

/* Note the groups, and create them before any partition, so that each gets all its cursors. */
static void
copy_groups(Copy *copy, uint64 queue)
{
	qlog_lock_state_shared();
	copy->old = qc_queue_by_id(qlog_state, queue);
	Assert(copy->old->handover == QC_HANDOVER_FROZEN && copy->old->state == QC_QUEUE_DROPPING);
	for (QcGroup *group = QC_AT(qlog_state, QcGroup, copy->old->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		Assert(group->state == QC_GROUP_LIVE && group->nleased == 0);
		copy->groups[copy->ngroups++] = group;
	}
	qlog_unlock_state();
	for (uint32 i = copy->ngroups; i-- > 0;)
	{
		const QcGroup *group = copy->groups[i];
		QcGroupCreate create = {.group = group->id, .queue = copy->to->id, .start = QC_START_NEW,
			.name = copy_name(group->name, group->name_len)};

		if (copy_group_id(group) != QC_DEFAULT_GROUP)
			(void) qlog_copy_effect(copy->batch, QC_EFFECT_GROUP_CREATE, &create, 0, 1);
	}
	qlog_copy_submit(copy->batch);
}

/* Create the counterpart of a partition or side queue, and return its id. */
static uint64
copy_create_partition(Copy *copy, uint8 side, QcStr name, uint64 group)
{
	QcPartitionCreate create = {.queue = copy->to->id, .side = side, .group = group, .name = name};

	qlog_lock_state();
	create.partition = qlog_state->next_partition_id++;
	qlog_unlock_state();
	(void) qlog_copy_effect(copy->batch, QC_EFFECT_PARTITION_CREATE, &create, 0, 1 + copy->ngroups);
	return create.partition;
}

/* Create the ordinary partitions. The old ones catch up with the purges of their queue here. */
static void
copy_partitions(Copy *copy)
{
	for (uint64 id = 0;;)
	{
		QcPartition *old;
		CopyPartition *part;
		uint8		bytes[QLOG_NAME_MAX];
		QcStr		name = {bytes, 0};
		uint64		end = 0;

		qlog_lock_state();
		old = qlog_rouse_after(copy->old->id, id);
		while (old != NULL && old->side != QC_SIDE_NONE)
			old = qlog_rouse_after(copy->old->id, old->id);
		if (old != NULL)
		{
			qc_partition_touch(qlog_state, old);
			id = old->id;
			end = old->next;
			name.len = old->name_len;
			memcpy(bytes, qc_name_at(qlog_state, old->name), name.len);
		}
		qlog_unlock_state();
		if (old == NULL)
			break;
		part = hash_search(copy->partitions, &id, HASH_ENTER, NULL);
		*part = (CopyPartition) {.id = id, .end = end};
		if (qc_is_band(id))
			part->new_id = qlog_copy_create_band(copy->batch, qc_band_priority(id), copy->ngroups);
		else
			part->new_id = id == copy->old->default_partition_id ? copy->to->default_partition : copy_create_partition(copy, QC_SIDE_NONE, name, 0);
	}
	qlog_copy_submit(copy->batch);
}

/*
 * Declare that the positions from part->closed up to `end` hold no messages. The effects of a slice
 * precede its messages, so messages of this partition must be logged first.
 */
static void
copy_hole(Copy *copy, CopyPartition *part, uint64 end)
{
	Assert(part->closed <= part->next && part->next <= end);
	if (part->closed < end && part->slice == copy->batch->number)
		qlog_copy_submit(copy->batch);
	while (part->closed < end)
	{
		QcInheritHole hole = {part->new_id, part->closed, Min(end, part->closed + PG_UINT32_MAX)};

		(void) qlog_copy_effect(copy->batch, QC_EFFECT_INHERIT_HOLE, &hole, 0, 1 + copy->ngroups);
		part->closed = part->next = hole.end;
	}
}

/* Is this the message for which the old partition remembers its dedup id? Takes the state lock. */
static bool
copy_has_dedup(const Copy *copy, uint64 partition, const QcMessage *message)
{
	uint8		hash[QC_HASH_SIZE];
	QcDedupTwin twin;

	if (message->dedup_len == 0)
		return false;
	qc_frame_hash(message, hash);
	qlog_lock_state();
	qlog_dedup_find(qc_dedup_key(qlog_state, partition, hash), 0, qc_options_dedup_window(&copy->old->options), &twin);
	qlog_unlock_state();
	return twin.verdict != QC_DEDUP_VOID && memcmp(twin.cell.id, message->id, QC_ID_SIZE) == 0;
}

/*
 * Copy the message at part->seen if anything of it is needed. If `lenient` is set, damage to a
 * removed message is ignored, as a start ignores it. Takes the state lock in shared mode.
 */
static QcStatus
copy_position(Copy *copy, CopyPartition *part, const QcLocation *record, bool lenient, QcError *err)
{
	uint64		p = part->seen;
	const QcPartition *old;
	bool		visible;
	bool		needed;
	bool		dedup;
	QcMessage	message;
	int64_t		created_at;
	QcStatus	status;

	qlog_lock_state_shared();
	old = qlog_rouse_id(part->id);
	visible = p >= old->start && qc_range_covered(qlog_state, old, p, p + 1) == 0;
	needed = visible || qc_live_position(qlog_state, part->id, p);
	dedup = ((needed && copy->old->last_dedup != 0) ||
			 qc_clock_told(qlog_state, copy->old->last_dedup, qlog_now()) >= qc_dedup_since(copy->old, qlog_now())) &&
		!qc_range_undone(qlog_state, old, p);
	qlog_unlock_state();
	if (!needed && !dedup)
		return QC_OK;
	status = qc_read_message(&copy->cache, record, part->id, p, &message, &created_at, err);
	if (status != QC_OK)
		return lenient && !needed && qlog_fetch_lost(status) ? QC_OK : status;
	dedup = dedup && copy_has_dedup(copy, part->id, &message);
	if (!needed && !dedup)
		return QC_OK;
	if (needed)
		qlog_copy_keep_times(&message, created_at, created_at);
	else
	{
		message.flags = QC_FRAME_BINARY;
		message.data_len = 0;
	}
	if (visible || p > part->next)
		copy_hole(copy, part, p);
	qlog_copy_message(copy->batch, (QcOp) {.kind = QC_OP_PUSH, .partition = part->new_id, .dedup = dedup}, &message);
	part->slice = copy->batch->number;
	part->next = p + 1;
	if (visible)
		part->closed = part->next;
	return QC_OK;
}

/* Did the last failure happen at this record, with no file changed since? Then it is real. */
static bool
copy_failed_before(const Copy *copy, const QcLocation *record)
{
	return copy->failed.log == record->log && copy->failed.file == record->file &&
		copy->failed.position == record->position && copy->failed_inval == qlog_inval_count();
}

/* Copy the messages of a record that have not been examined yet, if it is of an ordinary partition. */
static QcStatus
copy_record(Copy *copy, uint64 partition, const QcLocation *record, QcError *err)
{
	CopyPartition *part = hash_search(copy->partitions, &partition, HASH_FIND, NULL);

	if (part == NULL)
		return QC_OK;
	for (part->seen = Max(part->seen, record->first);
		 part->seen < Min(record->first + record->count, part->end); part->seen++)
	{
		QcStatus	status = copy_position(copy, part, record, copy_failed_before(copy, record), err);

		if (status != QC_OK)
			return status;
	}
	return QC_OK;
}

/*
 * Copy the messages of all ordinary partitions. Reclaim may rewrite or delete a file under the
 * walk, so after a failure the file is opened anew and walked again.
 */
static void
copy_messages(Copy *copy)
{
	QcReadWalk	walk = {.log = copy->old->log_id, .since = PG_INT64_MIN};

	qlog_lock_state_shared();
	walk.last_file = QC_AT(qlog_state, QcLog, copy->old->log)->file;
	qlog_unlock_state();
	qlog_write(qlog_newest_seq());
	qlog_files_catch_up();
	for (;;)
	{
		QcLocation	record = {.log = walk.log};
		uint64		partition;
		QcError		err;
		QcStatus	status;

		CHECK_FOR_INTERRUPTS();
		qc_error_clear(&err);
		status = qc_read_walk(&copy->cache, &walk, &partition, &record, &err);
		if (status == QC_END)
			return;
		if (status == QC_OK && copy_record(copy, partition, &record, &err) == QC_OK)
			continue;
		if (copy_failed_before(copy, &record))
			qlog_report(ERROR, &err, "could not copy a queue");
		copy->failed = record;
		copy->failed_inval = qlog_inval_count();
		qc_read_forget(&copy->cache, walk.log, 0);
		qlog_files_forget(walk.log, 0);
		walk.entry = 0;
	}
}

/* Flights of one cursor that follow each other, and share their reason. */
typedef struct CopyFlights
{
	uint64		reason;			/* its key, or 0 */
	bool		is_last;
	uint32		n;
	QcInheritCursorItem items[QLOG_COPY_SLICE];
} CopyFlights;

/*
 * Note the next slice of a group's flights, from effect->fetch on, and advance effect->fetch behind
 * them. After the last slice, it becomes the group's own position. Takes the state lock.
 */
static void
copy_note_flights(uint64 partition, const QcGroup *group, QcInheritCursor *effect, CopyFlights *slice)
{
	QcInheritCursorItem *items = slice->items;
	const QcFlight *flight = NULL;
	const QcPartition *old;
	uint32		n = 0;

	qlog_lock_state_shared();
	old = qlog_rouse_id(partition);
	if (qc_group_lacks(qlog_state, old, group))
	{
		Assert(group->start != QC_START_TIME);
		(void) qc_group_start(group, old, &effect->fetch);
	}
	else
	{
		const QcCursor *cursor = qc_cursor_of(qlog_state, old, group);

		flight = qc_cursor_seek(qlog_state, cursor, effect->fetch);
		effect->fetch = cursor->fetch;
	}
	slice->reason = flight == NULL ? 0 : qc_flight_reason(qlog_state, flight);
	for (; flight != NULL && n < QLOG_COPY_SLICE && qc_flight_reason(qlog_state, flight) == slice->reason;
		 flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next))
		items[n++] = (QcInheritCursorItem)
	{
		.position = flight->position, .due = flight->state == QC_FLIGHT_WAITING ? qc_due_to_stored(flight->due) : 0,
		.attempt = flight->attempt, .cause = flight->cause | (flight->postponed ? QC_CAUSE_POSTPONED : 0) |
		(qc_flight_holds_as_refused(flight) ? QC_CAUSE_HOLDS_KEY : 0) | (flight->state == QC_FLIGHT_EXHAUSTED ? QC_CAUSE_EXHAUSTED : 0),
		.spared = flight->spared, .alone = flight->alone
	};
	effect->fetch = flight != NULL ? items[n - 1].position + 1 : Min(effect->fetch, old->next);
	qlog_unlock_state();
	slice->is_last = flight == NULL;
	slice->n = n;
}

/* Copy the position and the flights of one group in one partition. */
static void
copy_cursor(Copy *copy, const CopyPartition *part, const QcGroup *group)
{
	QcInheritCursor effect = {.partition = part->new_id, .group = copy_group_id(group)};
	CopyFlights slice;

	do
	{
		copy_note_flights(part->id, group, &effect, &slice);
		effect.reason = qlog_failure_copy_reason(slice.reason);
		qlog_copy_cursor(copy->batch, &effect, slice.items, slice.n);
		if (effect.reason.bytes != NULL)
			pfree(unconstify(uint8 *, effect.reason.bytes));
	} while (!slice.is_last);
}

/* Copy the raises of a partition. The messages alone would not tell them, because a removed one has lent its priority too. */
static void
copy_raises(Copy *copy, const CopyPartition *part)
{
	QcRaise		raises[QC_PRIORITIES];
	uint32		n = 0;

	qlog_lock_state_shared();
	for (const QcRaise *raise = qc_raise_newest(qlog_state, qlog_rouse_id(part->id)); raise != nullptr; raise = QC_AT(qlog_state, QcRaise, raise->older))
		raises[n++] = *raise;
	qlog_unlock_state();
	for (uint64 first = 0; n-- > 0; first = raises[n].end)
	{
		uint32		count = (uint32) Min(raises[n].end - first, PG_UINT32_MAX);
		QcRaiseTo	effect = {.partition = part->new_id, .first = raises[n].end - count, .count = count, .priority = (uint8) raises[n].priority};

		(void) qlog_copy_effect(copy->batch, QC_EFFECT_RAISE, &effect, 0, 1 + copy->ngroups);
	}
}

/* Bring each partition to its old end, and place the groups. Raises XX001 if messages are missing. */
static void
copy_progress(Copy *copy)
{
	HASH_SEQ_STATUS scan;
	CopyPartition *part;
	uint64		missing;

	qlog_copy_submit(copy->batch);
	hash_seq_init(&scan, copy->partitions);
	while ((part = hash_seq_search(&scan)) != NULL)
	{
		copy_hole(copy, part, part->end);
		if (copy->old->has_priorities)
			copy_raises(copy, part);
		for (uint32 i = 0; i < copy->ngroups; i++)
			copy_cursor(copy, part, copy->groups[i]);
	}
	qlog_copy_submit(copy->batch);
	qlog_lock_state_shared();
	missing = copy->old->visible - qc_queue_by_id(qlog_state, copy->to->id)->visible;
	qlog_unlock_state();
	if (missing != 0)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("could not copy a queue"),
				 errdetail("The log files of queue \"%.*s\" lack %llu of its messages.",
						   QLOG_NAME(copy->name), (unsigned long long) missing),
				 errhint("Examine the queue with qlog_verify(), and discard the damaged messages with qlog_repair().")));
}

/* Order delayed messages as they are delivered: by due time, and then by position. */
static int
copy_compare_due(const void *a, const void *b)
{
	const QcSideItem *x = *(QcSideItem *const *) a;
	const QcSideItem *y = *(QcSideItem *const *) b;

	if (x->origin != y->origin)
		return (int64) x->origin < (int64) y->origin ? -1 : 1;
	return (x->position > y->position) - (x->position < y->position);
}

/* The id in the successor of an old partition, or 0 if that is gone. */
static uint64
copy_partition_id(Copy *copy, uint64 id)
{
	const CopyPartition *part = hash_search(copy->partitions, &id, HASH_FIND, NULL);

	return part == NULL ? 0 : part->new_id;
}

/* Copy the dead letters of a group, if it has a side queue. */
static void
copy_letters(Copy *copy, const QcGroup *group)
{
	QcOp		op = {.kind = QC_OP_DEAD};
	QlogDeadWalk *walk;

	if (group->dead_partition == 0)
		return;
	op.partition = copy_create_partition(copy, QC_SIDE_DEAD, (QcStr) {(const uint8 *) "", 0}, copy_group_id(group));
	walk = qlog_dead_begin_walk(group->dead_partition);
	while (qlog_dead_next_letters(walk))
	{
		for (const QlogDeadLetter *letter = walk->letters; letter < walk->letters + walk->n; letter++)
		{
			QcMessage	message;
			int64		created_at;

			qlog_fetch(&letter->loc, &message, &created_at);

			/*
			 * The record has the time of the death, so only the id tells that of the push, if
			 * there is one.
			 */
			qlog_copy_keep_times(&message, message.cause == QC_DEAD_UNREADABLE ? created_at : qc_id_time(message.id), created_at);
			op.dead = (QcDead)
			{
				.group = QC_NO_GROUP, .partition = copy_partition_id(copy, letter->target), .position = letter->origin,
				.attempt = letter->loc.attempt, .cause = letter->described ? letter->cause : QC_DEAD_IN_FRAME
			};
			qlog_copy_message(copy->batch, op, &message);
		}
	}
	qlog_copy_submit(copy->batch);
	pfree(walk);
}

/* Copy a delayed message to the end of the side queue `new_side`. */
static void
copy_item(Copy *copy, const QcSideItem *item, uint64 new_side, QcRef *hint)
{
	uint64		target = copy_partition_id(copy, item->target);
	QcOp		op = {.kind = QC_OP_DELAY, .partition = new_side, .delay = {.partition = target, .due = (int64) item->origin}};
	QlogLocation loc;
	QcMessage	message;
	int64		created_at;

	qlog_lock_state_shared();
	qlog_locate(QC_AT(qlog_state, QcPartition, item->side), item->position, 0, hint, &loc);
	qlog_unlock_state();
	qlog_fetch(&loc, &message, &created_at);
	op.dedup = copy_has_dedup(copy, item->target, &message);
	qlog_copy_keep_times(&message, created_at, /* it has not arrived yet */ 0);
	qlog_copy_message(copy->batch, op, &message);
}

/*
 * Copy the delay side queue, if there is one. Its items are as constant as the queue's partitions.
 * Delayed messages may fire in the successor at once, so they are copied in the order of delivery.
 */
static void
copy_delayed(Copy *copy)
{
	QcPartition *side;
	QcSideItem **items;
	uint64		new_side;
	uint32		n = 0;
	QcRef		hint = 0;

	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, copy->old->delay_partition);
	qlog_unlock_state();
	if (side == NULL)
		return;
	items = MemoryContextAllocHuge(CurrentMemoryContext, side->nitems * sizeof(QcSideItem *));
	for (uint64 position = 0; position != QC_SIDE_END; qlog_yield_state())
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		n += qc_side_slice(qlog_state, side, &position, items + n, QLOG_COPY_SLICE);
		qlog_unlock_state();
	}
	Assert(n == side->nitems);
	qsort(items, n, sizeof(QcSideItem *), copy_compare_due);
	new_side = copy_create_partition(copy, side->side, copy_name(side->name, side->name_len), 0);
	for (uint32 i = 0; i < n; i++)
		copy_item(copy, items[i], new_side, &hint);
	qlog_copy_submit(copy->batch);
	pfree(items);
}

/* Copy the counters. This comes last, because the copied messages have counted as pushes. */
static void
copy_counters(Copy *copy)
{
	const QcQueue *old = copy->old;
	QcInheritQueue effect;
	QcNumber	number = {.queue = copy->to->id, .last = old->last_number};
	QcWriter	w;

	qlog_lock_state_shared();
	effect = (QcInheritQueue)
	{
		copy->to->id, old->first_position, old->created_at, old->pushed, old->popped,
		old->acked, old->nacked, old->expired, old->deduplicated, old->dropped, old->unread
	};
	qlog_unlock_state();
	w = qlog_copy_effect(copy->batch, QC_EFFECT_INHERIT_QUEUE, &effect, copy->ngroups, 1);
	for (uint32 i = 0; i < copy->ngroups; i++)
	{
		const QcGroup *group = copy->groups[i];
		QcInheritQueueItem item = {.group = copy_group_id(group), .acked = group->acked, .redelivered = group->redelivered};

		qc_effect_put_item(&w, QC_EFFECT_INHERIT_QUEUE, &item);
	}
	for (uint8 cause = 0; cause < QC_REMOVALS; cause++)
	{
		if (old->removed[cause] > 0)
			(void) qlog_copy_effect(copy->batch, QC_EFFECT_REMOVED, &(QcRemoved) {copy->to->id, cause, old->removed[cause]}, 0, 1);
	}
	if (number.last > 0)
		(void) qlog_copy_effect(copy->batch, QC_EFFECT_NUMBER, &number, 0, 1);
	qlog_copy_submit(copy->batch);
}

void
qlog_copy_queue(const QlogQueue *from, const QlogQueue *to, QlogName name)
{
	MemoryContext memory = AllocSetContextCreate(CurTransactionContext, "qlog copy", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	HASHCTL		ctl = {.keysize = sizeof(uint64), .entrysize = sizeof(CopyPartition), .hcxt = memory};
	Copy	   *copy = palloc0(sizeof(Copy));

	copy->to = to;
	copy->name = name;
	copy->batch = qlog_copy_begin(to);
	copy->partitions = hash_create("qlog copy partitions", 256, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	copy_groups(copy, from->id);
	qlog_copy_define_groups(copy->batch, to);
	copy_partitions(copy);
	qlog_fetch_cache(&copy->cache);
	PG_TRY();
	{
		copy_messages(copy);
	}
	PG_FINALLY();
	{
		qc_read_end(&copy->cache);
	}
	PG_END_TRY();
	copy_progress(copy);
	QLOG_STOP("copy-before-side-queues");
	for (uint32 i = 0; i < copy->ngroups; i++)
		copy_letters(copy, copy->groups[i]);
	copy_delayed(copy);
	copy_counters(copy);

	/* With "auto" the entries may not be in the WAL, and the commit record must not outlive them. */
	qlog_flush(qlog_newest_seq());
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
}
