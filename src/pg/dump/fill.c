/*
 * fill.c
 *		Filling a successor with the effects that the copy of a queue uses (fill.h).
 *
 * A successor may have partitions and finished messages already, from the queue that it replaces. Nobody else adds to
 * it before its delayed messages come, so the position of each message is known in advance.
 *
 * A group's progress can be logged only after the messages that it passes. So it is collected in *moves*.
 */
#include "pg/dump/fill.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/catalog/definition.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/replace/copy_batch.h"
#include "pg/group/progress.h"
#include "pg/shared/shmem.h"


#define CACHED_PARTITIONS 16384
#define BAND_KEY		"\002%d"	/* no valid name */

/* A partition of the successor, with all that has been added to it, whether that is logged or not. */
typedef struct FillPartition
{
	char		name[QLOG_NAME_MAX + 1];	/* the key; that of a band is BAND_KEY */
	uint64		id;
	uint64		next;			/* position */
	uint32		nstubs;			/* messages before `next` that only bring a dedup id */
	uint64		fetch[FLEXIBLE_ARRAY_MEMBER];	/* for each named group */
} FillPartition;

/* A group moves forward. It has finished the messages that it passes, except for the last if that gets a flight. */
typedef struct FillMove
{
	QcInheritCursor cursor;
	bool		has_flight;
	QcInheritCursorItem flight;
} FillMove;

/* The filling of one queue. The arrays of groups have the order of queue->named_groups. */
typedef struct Fill
{
	const QlogRestoredQueue *queue;
	MemoryContext memory;
	QlogCopyBatch *batch;
	uint32		ngroups;		/* of the successor */
	uint64		group_ids[QC_GROUPS_MAX];
	uint64		dead_sides[QC_GROUPS_MAX];	/* these ids are 0 until they are needed */
	uint64		delay_side;
	int64		dedup_since;	/* where the dedup window begins */
	HTAB	   *partitions;		/* a cache, or NULL */
	MemoryContext reasons;		/* of the moves */
	uint32		nmoves;
	FillMove	moves[QLOG_COPY_SLICE];

	/* Of the previous message. */
	QlogSpooledState state;
	int64		ordinal;
} Fill;

/* Return the successor. The caller holds the state lock. */
static QcQueue *
fill_successor(const Fill *fill)
{
	return qc_queue_by_id(qlog_state, fill->queue->successor.id);
}

/* ---- groups ---- */

/* Create the groups that the successor lacks. They begin behind the messages that it has already. */
static void
fill_create_groups(Fill *fill)
{
	List	   *names = qlog_definition_groups(&fill->queue->successor);

	fill->ngroups = list_length(names);
	for (int i = 0; i < list_length(names); i++)
	{
		const char *name = strVal(list_nth(names, i));
		QcGroupCreate create = {.queue = fill->queue->successor.id, .start = QC_START_NEW};
		bool		exists;

		create.name = (QcStr) {(const uint8 *) name, (uint16) strlen(name)};
		qlog_lock_state_shared();
		exists = qc_group_by_name(qlog_state, fill_successor(fill), name, create.name.len) != NULL;
		create.group = fill_successor(fill)->next_group;
		qlog_unlock_state();
		if (exists)
			continue;
		(void) qlog_copy_effect(fill->batch, QC_EFFECT_GROUP_CREATE, &create, 0, 1);
		qlog_copy_submit(fill->batch);
	}
}

/* Look up the groups that messages name, and the side queues that the successor has already. */
static void
fill_find_groups(Fill *fill)
{
	qlog_lock_state_shared();
	fill->delay_side = fill_successor(fill)->delay_partition;
	for (int i = 0; i < list_length(fill->queue->named_groups); i++)
	{
		const char *name = strVal(list_nth(fill->queue->named_groups, i));
		const QcGroup *group = qc_group_by_name(qlog_state, fill_successor(fill), name, strlen(name));

		Assert(group != NULL);
		fill->group_ids[i] = group->id;
		fill->dead_sides[i] = group->dead_partition;
	}
	qlog_unlock_state();
}

/* Log the messages so far, and put the moves into the next slice. */
static void
fill_log_moves(Fill *fill)
{
	qlog_copy_submit(fill->batch);
	for (const FillMove *move = fill->moves; move < fill->moves + fill->nmoves; move++)
		qlog_copy_cursor(fill->batch, &move->cursor, &move->flight, move->has_flight);
	MemoryContextReset(fill->reasons);
	fill->nmoves = 0;
}

/* Return a recent move of this cursor that may simply go further, because it makes no flight, or NULL. */
static FillMove *
fill_find_open_move(Fill *fill, QcInheritCursor cursor)
{
	for (uint32 back = 1; back <= Min(fill->nmoves, fill->ngroups); back++)
	{
		FillMove   *move = &fill->moves[fill->nmoves - back];

		if (move->cursor.partition == cursor.partition && move->cursor.group == cursor.group)
			return move->has_flight ? NULL : move;
	}
	return NULL;
}

/* Move a group past its next message in a partition. */
static void
fill_move_group(Fill *fill, FillPartition *partition, const QlogSpooledDelivery *delivery)
{
	uint64		position = partition->fetch[delivery->group]++;
	QcInheritCursor cursor = {.partition = partition->id, .group = fill->group_ids[delivery->group], .fetch = position + 1};
	FillMove   *move = fill_find_open_move(fill, cursor);
	QcStr		reason = delivery->reason;

	if (reason.len > 0)
		cursor.reason = (QcStr) {memcpy(MemoryContextAlloc(fill->reasons, reason.len), reason.bytes, reason.len), reason.len};
	if (move == NULL)
		move = &fill->moves[fill->nmoves++];
	*move = (FillMove) {.cursor = cursor, .has_flight = !delivery->is_done, .flight = delivery->flight};
	move->flight.position = position;
	if (fill->nmoves == lengthof(fill->moves))
		fill_log_moves(fill);
}

/* ---- partitions ---- */

/* Create a partition or a side queue, and return its id. */
static uint64
fill_create_partition(Fill *fill, uint8 side, QlogName name, uint64 group)
{
	QcPartitionCreate create = {.queue = fill->queue->successor.id, .side = side, .group = group};

	create.name = (QcStr) {(const uint8 *) name.text, name.len};
	qlog_lock_state();
	create.partition = qc_sleep_draw_id(qlog_state, fill_successor(fill));
	qlog_unlock_state();
	(void) qlog_copy_effect(fill->batch, QC_EFFECT_PARTITION_CREATE, &create, 0, 1 + fill->ngroups);
	return create.partition;
}

/* Fill in a new entry of the cache from the state, and create the partition if the state lacks it. `band` is its id, or 0. */
static void
fill_load_partition(Fill *fill, QlogName name, uint64 band, FillPartition *partition)
{
	const QcPartition *found;
	const QcQueue *successor;

	qlog_lock_state_shared();
	found = band != 0 ? qc_resident_by_id(qlog_state, band) : qlog_rouse_name(fill->queue->successor.id, name.text, name.len);
	successor = fill_successor(fill);
	partition->id = found == NULL ? 0 : found->id;
	partition->next = found == NULL ? successor->first_position : found->next;
	partition->nstubs = 0;
	for (int i = 0; i < list_length(fill->queue->named_groups); i++)
	{
		const QcGroup *group = qc_group_by_id(qlog_state, successor, fill->group_ids[i]);

		partition->fetch[i] = found == NULL ? partition->next : qlog_group_progress(group, found).fetch;
	}
	qlog_unlock_state();
	if (partition->id == 0)
		partition->id = band != 0 ? qlog_copy_create_band(fill->batch, qc_band_priority(band), fill->ngroups) : fill_create_partition(fill, QC_SIDE_NONE, name, 0);
}

/* Log all that has been added, remove the stubs again, and empty the cache. The state then describes every partition. */
static void
fill_flush(Fill *fill)
{
	HASH_SEQ_STATUS scan;
	const FillPartition *partition;

	fill_log_moves(fill);
	if (fill->partitions == NULL)
		return;
	hash_seq_init(&scan, fill->partitions);
	while ((partition = hash_seq_search(&scan)) != NULL)
	{
		QcInheritHole hole = {.partition = partition->id, .first = partition->next - partition->nstubs, .end = partition->next};

		if (partition->nstubs > 0)
			(void) qlog_copy_effect(fill->batch, QC_EFFECT_INHERIT_HOLE, &hole, 0, 1 + fill->ngroups);
	}
	qlog_copy_submit(fill->batch);
	hash_destroy(fill->partitions);
	fill->partitions = NULL;
}

/* Return the id of the band that a message belongs in, or 0. */
static uint64
fill_band_of(const Fill *fill, const QlogSpooled *message)
{
	const QlogQueue *queue = &fill->queue->successor;
	int8		priority;

	if (message->partition.len > 0 || qc_options_ordered(&queue->options, false) || queue->options.value[QC_OPT_NUMBERED] != 0)
		return 0;
	priority = qc_message_priority(&message->frame);
	return priority == 0 ? 0 : qc_band_id(queue->default_partition, priority);
}

/* Return the partition of a message, which is valid until the next call. */
static FillPartition *
fill_get_partition(Fill *fill, const QlogSpooled *message)
{
	QlogName	name = message->partition;
	uint64		band = fill_band_of(fill, message);
	FillPartition *partition;
	bool		is_cached;

	if (fill->partitions != NULL && hash_get_num_entries(fill->partitions) >= CACHED_PARTITIONS)
		fill_flush(fill);
	if (fill->partitions == NULL)
	{
		HASHCTL		control = {.keysize = QLOG_NAME_MAX + 1, .hcxt = fill->memory};

		control.entrysize = offsetof(FillPartition, fetch) + list_length(fill->queue->named_groups) * sizeof(uint64);
		fill->partitions = hash_create("qlog restored partitions", 64, &control, HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
	}
	partition = hash_search(fill->partitions, band != 0 ? psprintf(BAND_KEY, qc_band_priority(band)) : pnstrdup(name.text, name.len), HASH_ENTER, &is_cached);
	if (!is_cached)
		fill_load_partition(fill, name, band, partition);
	return partition;
}

/* ---- messages ---- */

/* Has a message a dedup id that must keep later pushes out? */
static bool
fill_dedups(const Fill *fill, const QcMessage *frame)
{
	return frame->dedup_len > 0 && qc_options_dedup_window(&fill->queue->successor.options) > 0;
}

/* Add a message to its partition, and move the groups that have been given it. */
static void
fill_add_ready(Fill *fill, const QlogSpooled *message)
{
	FillPartition *partition = fill_get_partition(fill, message);
	QcOp		op = {.kind = QC_OP_PUSH, .partition = partition->id, .dedup = fill_dedups(fill, &message->frame)};
	uint64		position = partition->next++;

	op.priority = qc_message_raise(&message->frame, partition->id);
	qlog_copy_message(fill->batch, op, &message->frame);
	for (int i = 0; i < message->ndeliveries; i++)
	{
		QlogSpooledDelivery undelivered = {.group = message->deliveries[i].group};

		/*
		 * Give a flight to each earlier message that the group has not got, or passing it would
		 * finish it. There are such messages if masked keys have merged partitions.
		 */
		while (partition->fetch[undelivered.group] < position)
		{
			CHECK_FOR_INTERRUPTS();
			fill_move_group(fill, partition, &undelivered);
		}
		fill_move_group(fill, partition, &message->deliveries[i]);
	}
}

static void
fill_add_delayed(Fill *fill, const QlogSpooled *message)
{
	QcOp		op = {.kind = QC_OP_DELAY, .dedup = fill_dedups(fill, &message->frame)};

	if (fill->delay_side == 0)
		fill->delay_side = fill_create_partition(fill, QC_SIDE_DELAY, (QlogName) {"", 0}, 0);
	op.partition = fill->delay_side;
	op.delay = (QcDelay) {.partition = fill_get_partition(fill, message)->id, .due = message->due};
	qlog_copy_message(fill->batch, op, &message->frame);
}

/* Push a stub, which holds its dedup id only for the window. With dedup_until = done, the message's end has freed the id. */
static void
fill_add_stub(Fill *fill, const QlogSpooled *stub)
{
	FillPartition *partition;

	if (!fill_dedups(fill, &stub->frame) || qc_id_time(stub->frame.id) < fill->dedup_since ||
		qc_options_until_done(&fill->queue->successor.options))
		return;
	partition = fill_get_partition(fill, stub);
	qlog_copy_message(fill->batch, (QcOp) {.kind = QC_OP_PUSH, .partition = partition->id, .dedup = true}, &stub->frame);
	partition->next++;
	partition->nstubs++;
}

/* Add a dead letter to the side queue of its group. */
static void
fill_add_letter(Fill *fill, const QlogSpooled *letter)
{
	uint8		group = letter->deliveries[0].group;
	QcOp		op = {.kind = QC_OP_DEAD, .dead = {.group = QC_NO_GROUP, .cause = QC_DEAD_IN_FRAME}};

	if (fill->dead_sides[group] == 0)
		fill->dead_sides[group] = fill_create_partition(fill, QC_SIDE_DEAD, (QlogName) {"", 0}, fill->group_ids[group]);
	op.partition = fill->dead_sides[group];
	qlog_copy_message(fill->batch, op, &letter->frame);
}

/* Add the next message in the order of the sort. */
static void
fill_add_message(Fill *fill, const QlogSpooled *message)
{
	if (message->state != QLOG_SPOOLED_DONE && message->ordinal == fill->ordinal)
		qlog_restoring_refuse(psprintf("Two messages of queue \"%s\" have the ordinal " INT64_FORMAT ".", fill->queue->string, fill->ordinal));

	/*
	 * Stubs must be removed before a message follows them, and moves logged before a delayed
	 * message can fall due.
	 */
	if (message->state != fill->state)
		fill_flush(fill);
	fill->state = message->state;
	fill->ordinal = message->ordinal;
	if (message->state == QLOG_SPOOLED_READY)
		fill_add_ready(fill, message);
	else if (message->state == QLOG_SPOOLED_DELAYED)
		fill_add_delayed(fill, message);
	else if (message->state == QLOG_SPOOLED_DEAD)
		fill_add_letter(fill, message);
	else
		fill_add_stub(fill, message);
}

/* ---- queues ---- */

/* Fill one successor with its messages, which are the next ones of the sort. */
static void
fill_queue(const QlogRestoredQueue *queue, Tuplesortstate *sort)
{
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog restored queue", ALLOCSET_DEFAULT_SIZES);
	MemoryContext scratch = AllocSetContextCreate(memory, "qlog restored message", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	Fill	   *fill = palloc0(sizeof(Fill));

	fill->queue = queue;
	fill->memory = memory;
	fill->reasons = AllocSetContextCreate(memory, "qlog restored reasons", ALLOCSET_DEFAULT_SIZES);
	fill->batch = qlog_copy_begin(&queue->successor);
	fill->dedup_since = qlog_now() - qc_options_dedup_window(&queue->successor.options);
	fill_create_groups(fill);
	qlog_copy_define_groups(fill->batch, &queue->successor);
	fill_find_groups(fill);
	if (queue->last_number > 0)
		(void) qlog_copy_effect(fill->batch, QC_EFFECT_NUMBER, &(QcNumber) {queue->successor.id, queue->last_number}, 0, 1);
	MemoryContextSwitchTo(scratch);
	for (uint64 i = 0; i < queue->nmessages + queue->ndedups; i++)
	{
		QlogSpooled message;

		CHECK_FOR_INTERRUPTS();
		if (!qlog_spool_next(sort, &message) || message.queue != queue->index)
			elog(ERROR, "the temporary file of a restore lacks messages");
		fill_add_message(fill, &message);
		MemoryContextReset(scratch);
	}
	fill_flush(fill);
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
}

void
qlog_fill_successors(QlogRestore *restore)
{
	Bitmapset  *admitted = NULL;
	Tuplesortstate *sort;

	for (int i = 0; i < list_length(restore->queues); i++)
	{
		if (((const QlogRestoredQueue *) list_nth(restore->queues, i))->successor.id != 0)
			admitted = bms_add_member(admitted, i);
	}
	if (admitted == NULL)
		return;
	sort = qlog_spool_sort(&restore->spool, admitted);
	for (int i = bms_next_member(admitted, -1); i >= 0; i = bms_next_member(admitted, i))
	{
		fill_queue(list_nth(restore->queues, i), sort);
		QLOG_STOP("restore-after-queue");
	}
	tuplesort_end(sort);

	/* The entries may not be in the WAL, and the commit record must not outlive them. */
	qlog_flush(qlog_newest_seq());
}
