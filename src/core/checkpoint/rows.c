/*
 * rows.c
 *		Dumping the dirty objects into a batch, in slices or all at once (rows.h).
 *
 * Dumping needs the exclusive state lock. The work of a hold is measured by weight: a plain row
 * weighs 1, and a row with flights or ranges weighs more.
 */
#include "core/checkpoint/rows.h"

#include <assert.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/checkpoint/rows_put.h"
#include "core/delivery/flight.h"
#include "core/state/block.h"
#include "core/state/range.h"
#include "core/state/reason.h"
#include "core/state/sleep.h"
#include "core/state/steps.h"

#define AHEAD_ROW_BYTES 128		/* per row of a slice, on average */
#define MEMBERS_PER_WEIGHT 8	/* flights that cost as much as a plain row */
#define RANGES_PER_WEIGHT 2		/* the same for ranges, which lie scattered in memory */
#define BLOCK_WEIGHT	8		/* of the search for a block's first member */

/* The classes that have rows. Blocks follow their owners, which a pass may split. */
static const QcClass row_classes[] = {
	QC_CLASS_LOG, QC_CLASS_QUEUE, QC_CLASS_GROUP, QC_CLASS_PARTITION, QC_CLASS_LEASE,
	QC_CLASS_CURSOR, QC_CLASS_ROW_BLOCK, QC_CLASS_UNSETTLED, QC_CLASS_SIDE_ITEM, QC_CLASS_REASON
};

#define ROW_TYPES (sizeof(row_classes) / sizeof(row_classes[0]))

static bool
rows_is_deleted(QcState *st, QcClass class, QcRef ref)
{
	return (qc_dirty_of(st, class, ref)->flags & QC_DIRTY_DELETED) != 0;
}

/* Count the appends and items of an unsettled entry, but stop at `limit`. Needs the state lock. */
static uint32_t
rows_count_unsettled(QcState *st, const QcUnsettled *unsettled, uint32_t limit)
{
	uint32_t	n = 0;

	for (QcRef ref = unsettled->pendings; ref != 0 && n < limit; n++)
		ref = QC_AT(st, QcPending, ref)->of_unsettled;
	for (QcRef ref = unsettled->items; ref != 0 && n < limit; n++)
		ref = QC_AT(st, QcUnsettledItem, ref)->next;
	return n;
}

/*
 * Count the members of an object's row, but stop at `limit`. *last receives the position of the
 * last flight or range counted. Needs the state lock.
 */
static uint32_t
rows_count_members(QcState *st, QcClass class, QcRef ref, uint32_t limit, uint64_t *last)
{
	const QcFlight *flight = NULL;
	const QcAbortedRange *range = NULL;
	QcRowSpan	span;
	uint32_t	n = 0;

	if (class == QC_CLASS_UNSETTLED)
		return rows_count_unsettled(st, QC_AT(st, QcUnsettled, ref), limit);
	if ((class != QC_CLASS_CURSOR && class != QC_CLASS_PARTITION && class != QC_CLASS_ROW_BLOCK) ||
		rows_is_deleted(st, class, ref))
		return 0;
	span = qc_block_span(st, class, ref);
	if (span.class == QC_CLASS_CURSOR)
		flight = qc_cursor_seek(st, QC_AT(st, QcCursor, span.owner), span.first);
	else
		range = qc_range_from(st, QC_AT(st, QcPartition, span.owner), span.first);
	for (; n < limit && flight != NULL && flight->position < span.end; n++)
	{
		qc_step(st);
		*last = flight->position;
		flight = QC_AT(st, QcFlight, flight->of_cursor.next);
	}
	for (; n < limit && range != NULL && range->first < span.end; n++)
	{
		qc_step(st);
		*last = range->first;
		range = QC_AT(st, QcAbortedRange, range->next);
	}
	return n;
}

static uint32_t
rows_weight(QcState *st, QcClass class, QcRef ref, uint32_t members)
{
	QcClass		owner = class == QC_CLASS_ROW_BLOCK ? QC_AT(st, QcRowBlock, ref)->span.class : class;

	return (class == QC_CLASS_ROW_BLOCK ? BLOCK_WEIGHT : 1) +
		members / (owner == QC_CLASS_PARTITION ? RANGES_PER_WEIGHT : MEMBERS_PER_WEIGHT);
}

/* Does the dump remove the object? It removes deleted objects and blocks without members. */
static bool
rows_should_remove(QcState *st, QcClass class, QcRef ref)
{
	uint64_t	last;

	return rows_is_deleted(st, class, ref) ||
		(class == QC_CLASS_ROW_BLOCK && rows_count_members(st, class, ref, 1, &last) == 0);
}

/*
 * Does the object get a row? Only a log that no queue has used yet gets none: after a crash it is
 * an unfinished creation. A log whose queues are gone keeps a row as long as it exists, even if no
 * checkpoint knew it, because a start from a snapshot may need it. Needs the state lock.
 */
static bool
rows_should_store(QcState *st, QcClass class, QcRef ref)
{
	const QcLog *log;

	qc_assert_locked(st);
	if (class != QC_CLASS_LOG)
		return class != QC_CLASS_UNSETTLED || !QC_MUTATED(QC_MUTANT_MARK_PAST_UNDECIDED);
	log = QC_AT(st, QcLog, ref);
	return qc_log_stays(st->shards, log->id) || log->nqueues > 0 ||
		(log->dirty.flags & QC_DIRTY_STORED) != 0 || log->dropped_seq != 0;
}

/* Add the object's row to the batch, or the deletion of its key. Needs the state lock. */
static void
rows_dump_object(QcState *st, QcWriter *batch, QcClass class, QcRef ref)
{
	qc_assert_locked(st);
	if (rows_should_remove(st, class, ref))
		qc_rows_put_deletion(st, batch, class, ref);
	else if (rows_should_store(st, class, ref))
		qc_rows_put(st, batch, class, ref);
}

/* Dump either the deleted or the live objects of all dirty lists. Needs the state lock. */
static void
rows_dump_lists(QcState *st, QcWriter *batch, bool deleted)
{
	qc_assert(st->pass.phase == 0);
	for (size_t i = 0; i < ROW_TYPES; i++)
	{
		QcClass		class = row_classes[i];

		for (QcRef ref = st->dirty[class]; ref != 0 && !batch->full;
			 ref = qc_dirty_of(st, class, ref)->next)
		{
			if (rows_is_deleted(st, class, ref) == deleted)
				rows_dump_object(st, batch, class, ref);
		}
	}
}

/*
 * Mark a dumped object as clean, or free it if its row is gone. The caller has taken it off its
 * dirty list and holds the state lock exclusively.
 */
static void
rows_finish_object(QcState *st, QcClass class, QcRef ref)
{
	QcDirty    *dirty = qc_dirty_of(st, class, ref);

	assert(st->ndirty > 0);
	qc_assert_exclusive(st);
	st->ndirty--;
	if (rows_should_remove(st, class, ref))
	{
		if ((dirty->flags & QC_DIRTY_DELETED) == 0)
			qc_block_unlink(st, QC_AT(st, QcRowBlock, ref));
		if (class == QC_CLASS_PARTITION)
			qc_partition_free_name(st, QC_AT(st, QcPartition, ref));
		qc_mem_free(&st->mem, class, ref);
		return;
	}
	dirty->flags = rows_should_store(st, class, ref) ? QC_DIRTY_STORED : 0;
	dirty->copy = (uint32_t) (st->copies + 1);
	if (class == QC_CLASS_REASON)
		qc_reason_dumped(st, QC_AT(st, QcReason, ref));
	if (class == QC_CLASS_PARTITION && qc_sleep_wants_name(st, QC_AT(st, QcPartition, ref)))
		QC_AT(st, QcPartition, ref)->flags |= QC_PARTITION_NAMED;
}

/* Empty a dirty list whose objects are all in the batch. Needs the exclusive state lock. */
static void
rows_clear_list(QcState *st, QcClass class)
{
	QcRef		ref = st->dirty[class];

	qc_assert_exclusive(st);
	st->dirty[class] = 0;
	while (ref != 0)
	{
		QcRef		next = qc_dirty_of(st, class, ref)->next;

		rows_finish_object(st, class, ref);
		ref = next;
	}
}

/*
 * Mark the fleeting entries (core/apply/apply.h) as dirty; a process has at most one. Every pass and
 * every dump begins with this, so none is left before a stored entry. Needs the exclusive state lock.
 */
static void
rows_list_fleeting(QcState *st)
{
	for (QcUnsettled *entry = QC_AT(st, QcUnsettled, st->unsettled.tail);
		 entry != NULL && (entry->dirty.flags & QC_DIRTY_STORED) == 0; entry = QC_AT(st, QcUnsettled, entry->all.prev))
		qc_dirty_unsettled(st, entry);
}

/* ---- ahead of the copy ---- */

/*
 * The phases of a pass. Objects that were deleted before the pass go first, because a new object
 * in the same pass may have the same key. An object that is deleted during the pass needs no such
 * care: any successor with its key belongs to the next pass.
 */
#define PASS_DELETED	1
#define PASS_ALL		2

/* End any pass, returning its objects to the dirty lists. Needs the exclusive state lock. */
static void
rows_abandon_pass(QcState *st)
{
	qc_assert_exclusive(st);
	for (size_t i = 0; i < ROW_TYPES && st->pass.phase != 0; i++)
	{
		QcClass		class = row_classes[i];
		QcRef		ref = st->pass.rows[class];
		QcDirty    *last;

		if (ref == 0)
			continue;
		while ((last = qc_dirty_of(st, class, ref))->next != 0)
			ref = last->next;
		last->next = st->dirty[class];

		st->dirty[class] = st->pass.rows[class];
		st->pass.rows[class] = 0;
	}
	st->pass.phase = 0;
}

/* Move on to the next class of objects or, after the last class, to the next phase. */
static void
rows_next_type(QcRowsPass *pass)
{
	qc_assert(pass->phase == PASS_DELETED || pass->phase == PASS_ALL);
	pass->before = 0;
	if (++pass->type < ROW_TYPES)
		return;
	pass->type = 0;
	pass->phase = pass->phase == PASS_DELETED ? PASS_ALL : 0;
}

/*
 * If the row that the pass is about to dump has too many members, move the surplus to a new block.
 * Returns the weight of the remaining row. Needs the exclusive state lock.
 *
 * The block joins this pass, to be split in its turn. Pops could keep such a pass going for ever,
 * so once pass.splits is used up, new blocks wait for the next pass.
 */
static uint32_t
rows_split(QcState *st, QcClass class, QcRef ref)
{
	uint64_t	last = 0;
	uint32_t	members = rows_count_members(st, class, ref, st->row_members + 1, &last);
	QcRef	   *list = &st->dirty[QC_CLASS_ROW_BLOCK];
	QcRowBlock *block;
	QcRowSpan	span;

	if (members <= st->row_members || class == QC_CLASS_UNSETTLED)
		return rows_weight(st, class, ref, members);

	/*
	 * Blocks have pages of their own, enough for a state that is full of flights, and may also use
	 * all of the reserve. If even that fails, a large row is better than no checkpoint.
	 */
	if (!qc_mem_credit(&st->mem, QC_CLASS_ROW_BLOCK, 1, QC_URGENCY_REPLAYS))
		return UINT32_MAX;
	qc_assert(st->pass.phase == PASS_ALL);
	span = qc_block_span(st, class, ref);
	block = qc_block_make(st, span.class, span.owner, last, true);
	if (st->pass.splits > 0)
	{
		st->pass.splits--;
		list = class == QC_CLASS_ROW_BLOCK ? &qc_dirty_of(st, class, ref)->next :
			&st->pass.rows[QC_CLASS_ROW_BLOCK];
	}
	block->dirty.flags = QC_DIRTY_LISTED;
	block->dirty.next = *list;
	*list = QC_REF(st, block);
	st->ndirty++;
	return rows_weight(st, class, ref, members);
}

/*
 * Take one step of the pass: move to the next list, skip a live object during PASS_DELETED, or
 * dump and unlink an object. Returns the weight of the step, or 0 if the row does not fit the
 * batch and stays listed. Needs the exclusive state lock.
 */
static uint32_t
rows_pass_step(QcState *st, QcWriter *batch)
{
	QcRowsPass *pass = &st->pass;
	QcClass		class = row_classes[pass->type];
	QcRef	   *at = pass->before == 0 ? &pass->rows[class] :
		&qc_dirty_of(st, class, pass->before)->next;
	QcRef		ref = *at;
	size_t		begin = batch->len;
	uint32_t	weight;

	qc_assert(pass->phase != 0 && pass->type < ROW_TYPES);
	if (ref == 0)
	{
		rows_next_type(pass);
		return 1;
	}
	if (pass->phase == PASS_DELETED && !rows_is_deleted(st, class, ref))
	{
		pass->before = ref;
		return 1;
	}
	weight = rows_split(st, class, ref);
	rows_dump_object(st, batch, class, ref);
	if (batch->full)
	{
		batch->full = false;
		batch->len = begin;
		return 0;
	}
	*at = qc_dirty_of(st, class, ref)->next;
	rows_finish_object(st, class, ref);
	return weight;
}

QcStatus
qc_rows_ahead(QcState *st, QcWriter *batch, uint32_t max_rows, QcError *err)
{
	size_t		enough = batch->len + (size_t) max_rows * AHEAD_ROW_BYTES;

	qc_assert_exclusive(st);
	st->pass.begun = 1;
	if (st->pass.phase == 0)
	{
		/* A new pass takes over the dirty lists. */
		rows_list_fleeting(st);
		memcpy(st->pass.rows, st->dirty, sizeof(st->dirty));
		memset(st->dirty, 0, sizeof(st->dirty));
		st->pass.phase = PASS_DELETED;
		st->pass.type = 0;
		st->pass.before = 0;
		st->pass.splits = (st->mem.pools[QC_CLASS_FLIGHT].nused +
						   st->mem.pools[QC_CLASS_PENDING].nused) / st->row_members;
	}
	for (uint64_t done = 0; done < max_rows && batch->len < enough && st->pass.phase != 0;)
	{
		uint32_t	weight = rows_pass_step(st, batch);

		if (weight == 0)
			return qc_error_set(err, QC_SHORT, "checkpoint batch is too small");
		done += weight;
	}
	return st->pass.phase == 0 ? QC_END : QC_OK;
}

/* The logs stay dirty, because the start has yet to find out which of them exist and where they end. */
bool
qc_rows_stage(QcState *st, QcWriter *batch)
{
	QcRef		logs = st->dirty[QC_CLASS_LOG];
	QcStatus	status;

	st->dirty[QC_CLASS_LOG] = 0;
	do
		status = qc_rows_ahead(st, batch, UINT16_MAX, NULL);
	while (status == QC_OK);
	st->dirty[QC_CLASS_LOG] = logs;
	st->pass.staged = 1;
	if (status != QC_END)
		return false;
	st->copies_stored = ++st->copies;
	st->sleep.unfolded = 0;
	st->sleep.idle_laps = 0;
	return true;
}

/* ---- the copy ---- */

bool
qc_rows_are_few(QcState *st, uint32_t max_rows)
{
	uint32_t	weight = 0;
	uint64_t	last;

	qc_assert_locked(st);
	if (st->ndirty > max_rows || st->pass.phase != 0)
		return false;
	for (size_t i = 0; i < ROW_TYPES; i++)
	{
		QcClass		class = row_classes[i];

		for (QcRef ref = st->dirty[class]; ref != 0; ref = qc_dirty_of(st, class, ref)->next)
		{
			uint32_t	limit = (max_rows - weight) * MEMBERS_PER_WEIGHT;

			weight += rows_weight(st, class, ref, rows_count_members(st, class, ref, limit, &last));
			if (weight > max_rows)
				return false;
		}
	}
	return true;
}

QcStatus
qc_rows_dump(QcState *st, QcWriter *batch, QcRowsMark *mark, QcError *err)
{
	size_t		begin = batch->len;

	qc_assert_exclusive(st);
	mark->seq = st->seq;
	mark->commit_lsn = st->commit_lsn;
	mark->folds = st->sleep.awaits_fold;
	if (st->ndirty == 0 && st->seq == st->checkpoint_seq && begin == 0 && !st->pass.staged && !(mark->folds && st->sleep.unfolded > 0))
		return QC_END;
	rows_abandon_pass(st);
	rows_list_fleeting(st);
	qc_rows_put_mark(st, batch);

	/* Deletions come first, because a new object may have the same key. */
	rows_dump_lists(st, batch, true);
	rows_dump_lists(st, batch, false);
	if (batch->full)
	{
		batch->full = false;
		batch->len = begin;
		return qc_error_set(err, QC_SHORT, "checkpoint batch is too small");
	}
	for (size_t i = 0; i < ROW_TYPES; i++)
		rows_clear_list(st, row_classes[i]);
	assert(st->ndirty == 0);
	st->pass.begun = st->pass.staged = 0;
	st->sleep.awaits_fold = false;
	mark->copy = ++st->copies;
	return QC_OK;
}

void
qc_rows_stored(QcState *st, const QcRowsMark *mark)
{
	qc_assert_exclusive(st);
	st->checkpoint_seq = mark->seq;
	st->copies_stored = mark->copy;
	st->sleep.idle_laps = 0;
}

uint64_t
qc_rows_stamp(const QcState *st)
{
	qc_assert_locked(st);
	return st->copies + 1;
}

bool
qc_rows_is_stored(const QcState *st, uint64_t stamp)
{
	qc_assert_locked(st);
	return st->copies_stored >= stamp ||
		(st->ndirty == 0 && st->pass.begun == 0 && st->copies == st->copies_stored &&
		 st->seq == st->checkpoint_seq);
}
