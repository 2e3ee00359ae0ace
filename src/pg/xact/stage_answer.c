/*
 * stage_answer.c
 *		Staged answers: the leased messages and the dead letters that this transaction finishes.
 *
 * Each answer is an effect for the log, and a note by which later calls of the transaction know of
 * it.
 */
#include "pg/xact/stage_answer.h"

#include "access/xact.h"
#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"
#include "pg/xact/stage_int.h"

#include "core/delivery/letters.h"
#include "core/delivery/side_queue.h"
#include "core/state/range.h"
#include "core/state/share.h"

#define NOTES_MAX 160			/* of the dead letters that one operation removes */
#define NOTE_WEIGHT 3			/* each of them is found through a hash table */
#define RUN_WEIGHT 30			/* of making a range in the place of a run of letters */
#define ACK_WEIGHT_MAX 990		/* of one ack operation, so that it fits into a part (parts.h) */
#define RANGE_WEIGHT 4			/* of finding a further range; each message weighs 1 */
#define INDEX_FROM 32			/* fewer answers are searched without an index */

/* An answered range in the index. */
typedef struct DoneNode
{
	RBTNode		node;
	uint64		lease;
	uint64		partition;
	uint64		first;
	uint64		end;
	uint32		number;			/* in qlog_stage.done */
} DoneNode;

/* Remember positions of a lease that end with the transaction, through the newest operation. */
static void
stage_add_done(uint64 lease, uint64 partition, uint64 first, uint32 count)
{
	qlog_stage_unindex(qlog_stage.ndone);
	qlog_stage.done = qlog_stage_grow(qlog_stage.done, qlog_stage.ndone, &qlog_stage.maxdone,
									  sizeof(QlogDone), 16);
	qlog_stage.done[qlog_stage.ndone++] = (QlogDone)
	{
		.lease = lease, .partition = partition, .first = first, .count = count
	};
	if (count > 0)
		qlog_stage_edit(qlog_stage.nops - 1)->removes += count;
}

/* Stage one operation that acknowledges these ranges. */
static void
stage_ack_op(const QcAck *ack, const QcAckItem *ranges, uint32 nranges)
{
	qlog_stage_items(0, QC_EFFECT_ACK, ack, ranges, sizeof(*ranges), nranges);
	qlog_stage_edit(qlog_stage.nops - 1)->removes = (nranges - 1) * RANGE_WEIGHT;
	for (uint32 i = 0; i < nranges; i++)
		stage_add_done(ack->lease, ranges[i].partition, ranges[i].first, ranges[i].count);
}

/* A large ack becomes several operations, which the commit can spread over parts. */
void
qlog_stage_ack(uint64 lease, uint64 group, const QcAckItem *ranges, uint32 nranges)
{
	QcAck		ack = {.lease = lease, .group = group};
	QcAckItem	items[ACK_WEIGHT_MAX / (1 + RANGE_WEIGHT) + 1];
	uint32		nitems = 0;
	uint32		weight = 0;

	for (uint32 i = 0; i < nranges; i++)
	{
		for (QcAckItem rest = ranges[i]; rest.count > 0;)
		{
			uint32		count = Min(rest.count, ACK_WEIGHT_MAX - weight);

			Assert(nitems < lengthof(items));
			items[nitems] = rest;
			items[nitems++].count = count;
			rest.first += count;
			rest.count -= count;
			weight += count + RANGE_WEIGHT;
			if (weight >= ACK_WEIGHT_MAX)
			{
				stage_ack_op(&ack, items, nitems);
				nitems = weight = 0;
			}
		}
	}
	if (nitems > 0)
		stage_ack_op(&ack, items, nitems);
}

void
qlog_stage_dead(const QcDead *dead, const QlogTarget *side, const QcMessage *message)
{
	qlog_stage_letter(dead, side, message);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
	qlog_stage.done[qlog_stage.ndone - 1].letter = qlog_stage.nops;
	qlog_stage.done[qlog_stage.ndone - 1].nfinishes = qlog_stage.nfinishes;
}

void
qlog_stage_drop(const QcDead *dead)
{
	Assert(dead->side == 0);
	qlog_stage_items(0, QC_EFFECT_DEAD, dead, NULL, 0, 0);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
}

void
qlog_stage_repeated(uint64 lease)
{
	qlog_stage_charge(sizeof(QlogDone));
	stage_add_done(lease, 0, 0, 0);
}

/*
 * Let the transaction commit only if the lease still holds this message at that time (a "fence").
 * A step of a job uses this, so that its work cannot commit after the job has gone to another
 * worker. The message is noted like an acked one, but stays in the lease.
 */
void
qlog_stage_fence(uint64 lease, uint64 partition, uint64 position)
{
	qlog_stage_charge(sizeof(QlogDone));

	/*
	 * Add the note with a count of 0, and set the count afterwards. Otherwise stage_add_done would
	 * count the message as removed by the last staged operation.
	 */
	stage_add_done(lease, partition, position, 0);
	qlog_stage.done[qlog_stage.ndone - 1].count = 1;
	qlog_stage.done[qlog_stage.ndone - 1].stays = qlog_stage.fences = true;
}

/* A message is answered only once, so a search may treat any overlap as a match. */
static int
stage_compare_done(const RBTNode *a, const RBTNode *b, void *arg)
{
	const DoneNode *x = (const DoneNode *) a;
	const DoneNode *y = (const DoneNode *) b;

	(void) arg;
	if (x->lease != y->lease)
		return x->lease < y->lease ? -1 : 1;
	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	return (x->first >= y->end) - (x->end <= y->first);
}

static void
stage_refuse_overlap(RBTNode *existing, const RBTNode *added, void *arg)
{
	(void) existing;
	(void) added;
	(void) arg;
	elog(ERROR, "a message is answered twice");
}

/* The argument is the size of a node. */
static RBTNode *
stage_alloc_node(void *size)
{
	return MemoryContextAlloc(qlog_stage_context(), (Size) (uintptr_t) size);
}

static void
stage_free_node(RBTNode *node, void *arg)
{
	(void) arg;
	pfree(node);
}

static RBTree *
stage_make_index(Size node_size, rbt_comparator compare)
{
	MemoryContext caller = MemoryContextSwitchTo(qlog_stage_context());
	RBTree	   *index = rbt_create(node_size, compare, stage_refuse_overlap, stage_alloc_node, stage_free_node, (void *) (uintptr_t) node_size);

	MemoryContextSwitchTo(caller);
	return index;
}

/* Fill in the node of an entry of qlog_stage.done. Returns false if that answers no message. */
static bool
stage_done_node(uint32 number, DoneNode *node)
{
	const QlogDone *done = &qlog_stage.done[number];

	*node = (DoneNode) {.lease = done->lease, .partition = done->partition, .first = done->first, .end = done->first + done->count, .number = number};
	return !done->stays && done->count > 0;
}

/*
 * Bring the index up to date. A rollback to a savepoint only lowers ndone. Its answers leave the
 * index here, or just before they are overwritten.
 */
static void
stage_index_done(void)
{
	if (qlog_stage.done_index == NULL)
		qlog_stage.done_index = stage_make_index(sizeof(DoneNode), stage_compare_done);
	qlog_stage_unindex(qlog_stage.ndone);
	for (; qlog_stage.nindexed < qlog_stage.ndone; qlog_stage.nindexed++)
	{
		DoneNode	model;
		bool		is_new;

		if (stage_done_node(qlog_stage.nindexed, &model))
			(void) rbt_insert(qlog_stage.done_index, &model.node, &is_new);
	}
}

void
qlog_stage_unindex(uint32 n)
{
	while (qlog_stage.nindexed > n)
	{
		DoneNode	model;

		if (stage_done_node(--qlog_stage.nindexed, &model))
			rbt_delete(qlog_stage.done_index, rbt_find(qlog_stage.done_index, &model.node));
	}
}

/* Return an answered range that overlaps [first, end), or NULL. */
static const QlogDone *
stage_find_done(uint64 lease, uint64 partition, uint64 first, uint64 end)
{
	DoneNode	wanted = {.lease = lease, .partition = partition, .first = first, .end = end};
	DoneNode	node;

	Assert(!qlog_holds_state());
	if (qlog_stage.ndone >= INDEX_FROM)
	{
		const DoneNode *found;

		stage_index_done();
		found = (const DoneNode *) rbt_find(qlog_stage.done_index, &wanted.node);
		return found == NULL ? NULL : &qlog_stage.done[found->number];
	}
	for (uint32 i = qlog_stage.ndone; i-- > 0;)
	{
		if (stage_done_node(i, &node) && stage_compare_done(&node.node, &wanted.node, NULL) == 0)
			return &qlog_stage.done[i];
	}
	return NULL;
}

bool
qlog_stage_is_done(uint64 lease, uint64 partition, uint64 position)
{
	return stage_find_done(lease, partition, position, position + 1) != NULL;
}

const QlogDone *
qlog_stage_find_reject(uint64 lease, uint64 partition, uint64 position)
{
	const QlogDone *done = stage_find_done(lease, partition, position, position + 1);

	return done != NULL && done->letter != 0 ? done : NULL;
}

uint64
qlog_stage_done_behind(uint64 lease, uint64 partition, uint64 position)
{
	const QlogDone *done = stage_find_done(lease, partition, position + 1, PG_UINT64_MAX);

	return done == NULL ? 0 : Max(done->first, position + 1);
}

/* Taken ranges are disjoint, so a search may treat any overlap as a match. */
static int
stage_compare_taken(const RBTNode *a, const RBTNode *b, void *arg)
{
	const QlogTaken *x = &((const QlogTakenNode *) a)->taken;
	const QlogTaken *y = &((const QlogTakenNode *) b)->taken;

	(void) arg;
	if (x->side != y->side)
		return x->side < y->side ? -1 : 1;
	return (x->first >= y->end) - (x->end <= y->first);
}

/* Return one of the taken ranges that overlap this one, or NULL. */
static QlogTakenNode *
stage_find_taken(QlogTaken range)
{
	QlogTakenNode probe = {.taken = range};

	return qlog_stage.ntaken == 0 ? NULL : (QlogTakenNode *) rbt_find(qlog_stage.taken_index, &probe.node);
}

/* Remember that these letters are taken. */
static void
stage_add_taken(QlogTaken range)
{
	QlogTakenNode model = {.taken = range, .take = qlog_stage.takes++};
	bool		added;

	if (qlog_stage.taken_index == NULL)
		qlog_stage.taken_index = stage_make_index(sizeof(QlogTakenNode), stage_compare_taken);
	qlog_stage.taken = qlog_stage_grow(qlog_stage.taken, qlog_stage.ntaken, &qlog_stage.maxtaken,
									   sizeof(QlogTaken), 8);
	(void) rbt_insert(qlog_stage.taken_index, &model.node, &added);
	qlog_stage.taken[qlog_stage.ntaken++] = range;
}

/*
 * A new gap among the letters stays in memory, so it must fit into the queue's share, together with what
 * the transaction's other ranges take at COMMIT. Removing the oldest letters, or widening a gap, is never refused.
 */
static void
stage_check_gap(QlogTaken range)
{
	QcDemand	demand = {.kind = QC_HOLDS_GAPS, .bytes = ((int64) qlog_stage.ntaken + 1) * QLOG_TAKEN_BYTES};
	const QcPartition *side;
	QcStatus	status = QC_OK;
	QcError		err;

	if (range.first == 0 || stage_find_taken((QlogTaken) {range.side, range.first - 1, range.end + 1}) != NULL)
		return;
	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, range.side);
	if (side != NULL && qc_letters_has(qlog_state, side, range.first - 1) &&
		qc_range_covered(qlog_state, side, range.first, range.end + 1) == 0)
	{
		demand.queue = QC_AT(qlog_state, QcQueue, side->queue);
		if (qc_share_room(qlog_state, &demand) < demand.bytes)
			status = qc_share_refuse(qlog_state, &demand, &err);
	}
	qlog_unlock_state();
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not remove dead letters ahead of older ones");
}

/*
 * Stage the removal of a range of letters, as operations that each fit into a short hold of the
 * state lock. The range spans gaps only if no older letter stays, and then they cost nothing.
 */
static void
stage_letters(QcEffectKind kind, const void *fixed, uint64 side, uint64 first, uint32 count)
{
	QlogTaken	range = {side, first, first + count};
	QcRef		hint = 0;

	stage_check_gap(range);
	for (uint64 at = first; at < range.end;)
	{
		QcPartition *letters;
		QcRedriveItem redrive;
		QcPurgeDeadItem purge;
		uint32		n = (uint32) (range.end - at);
		uint32		weight = 1 + RUN_WEIGHT;

		qlog_lock_state_shared();
		letters = qc_partition_by_id(qlog_state, side);
		if (letters != NULL && qc_side_reaches(qlog_state, letters, at))
		{
			if (n > NOTES_MAX)
			{
				const QcSideItem *note = qc_side_seek(qlog_state, letters, at, hint);

				hint = QC_REF(qlog_state, note);
				n = (uint32) Min(n, note->position - at + NOTES_MAX);
			}
			weight += Min(n, NOTES_MAX) * NOTE_WEIGHT;
		}
		qlog_unlock_state();
		redrive = (QcRedriveItem) {.first = at, .count = n};
		purge = (QcPurgeDeadItem) {.first = at, .count = n};
		qlog_stage_items(0, kind, fixed, kind == QC_EFFECT_REDRIVE ? (void *) &redrive : (void *) &purge, 0, 1);
		qlog_stage_edit(qlog_stage.nops - 1)->removes = weight;
		at += n;
	}
	stage_add_taken(range);
}

void
qlog_stage_redrive(uint64 side, const QcRedriveItem *ranges, uint32 nranges)
{
	QcRedrive	redrive = {.side = side};

	for (uint32 i = 0; i < nranges; i++)
		stage_letters(QC_EFFECT_REDRIVE, &redrive, side, ranges[i].first, ranges[i].count);
}

void
qlog_stage_purge_dead(uint64 side, const QcPurgeDeadItem *ranges, uint32 nranges)
{
	QcPurgeDead purge = {.side = side};

	for (uint32 i = 0; i < nranges; i++)
		stage_letters(QC_EFFECT_PURGE_DEAD, &purge, side, ranges[i].first, ranges[i].count);
}

/* Each search ends deeper in the tree than the one before. */
uint64
qlog_stage_skip_taken(uint64 side, uint64 position, uint64 *end)
{
	for (const QlogTakenNode *found; (found = stage_find_taken((QlogTaken) {side, position, *end})) != NULL; *end = found->taken.first)
	{
		if (found->taken.first <= position)
			return *end = found->taken.end;
	}
	return position;
}

bool
qlog_stage_was_taken(uint64 side, uint64 position, uint64 takes)
{
	const QlogTakenNode *found = stage_find_taken((QlogTaken) {side, position, position + 1});

	return found != NULL && found->take < takes;
}

bool
qlog_stage_spares_reserve(void)
{
	return qlog_stage.redrive_memory > QLOG_REDRIVE_LEAST || qlog_stage.finished_partitions > QLOG_URGENT_CLAIMS;
}

void
qlog_stage_prefault_removals(uint64 objects)
{
	if (qlog_stage.ntaken > 0)
		qlog_prefault_state(objects);
	for (uint32 i = 0; i < qlog_stage.ndone && !qlog_prefault_done(objects); i++)
		qlog_prefault_lease(qlog_stage.done[i].lease, objects);
}

/*
 * Complete the plan of a log entry for this transaction with what its commit needs to check memory
 * and limits.
 */
void
qlog_stage_describe(QcPlan *plan)
{
	plan->pid = (uint32) MyProcPid;

	/* Does the transaction move messages in bulk, and was its memory checked at the pushes? */
	plan->spares_reserve = qlog_stage_spares_reserve();
	plan->forecast = qlog_stage.forecast;

	/* The queues whose limits do not apply, and the size estimates for those with max_bytes. */
	plan->exempt = qlog_stage.exempt;
	plan->nexempt = qlog_stage.nexempt;
	plan->estimates = qlog_stage.estimates;
	plan->nestimates = qlog_stage.nestimates;
}
