/*
 * stage_finish.c
 *		The list of requested deletes and reschedules, and their effect on the transaction's own pushes.
 */
#include "pg/xact/stage_finish.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/capture/capture.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/stage_int.h"

#define LETTERS_JOINED	128		/* so many dead letters always fit into one operation */

/* The first two fields of a QlogFinish. */
typedef struct FinishKey
{
	uint64		queue;
	uint8		id[QC_ID_SIZE];
} FinishKey;

/* The requests for one message id in one queue, chained through QlogFinish.previous. The newest has the key. */
typedef struct FinishChain
{
	uint32		newest;			/* index + 1 in qlog_stage.finishes */
	uint32		hash;
	char		status;			/* for simplehash */
} FinishChain;

static FinishKey sought;		/* the key of a lookup, which goes by the number 0 */

static inline const FinishKey *
stage_finish_key(uint32 number)
{
	return number == 0 ? &sought : (const FinishKey *) &qlog_stage.finishes[number - 1];
}

static inline uint32
stage_finish_hash(const FinishKey *key)
{
	return (uint32) qc_hash_id(qc_hash_id(key->queue ^ qc_load_u64(key->id)) ^ qc_load_u64(key->id + sizeof(uint64)));
}

/* Making a dynahash would cost more than all the rest of a single delete. */
#define SH_PREFIX				chains
#define SH_ELEMENT_TYPE			FinishChain
#define SH_KEY_TYPE				uint32
#define SH_KEY					newest
#define SH_HASH_KEY(table, k)	stage_finish_hash(stage_finish_key(k))
#define SH_EQUAL(table, a, b)	(memcmp(stage_finish_key(a), stage_finish_key(b), sizeof(FinishKey)) == 0)
#define SH_STORE_HASH
#define SH_GET_HASH(table, a)	((a)->hash)
#define SH_SCOPE				static inline
#define SH_DECLARE
#define SH_DEFINE
#include "lib/simplehash.h"

/* The place of a committed message. */
typedef struct PlaceKey
{
	uint64		partition;
	uint64		position;
} PlaceKey;

/* The oldest request for a place, unless a rollback has cut it off. */
typedef struct FinishPlace
{
	PlaceKey	key;
	uint32		index;
	char		status;			/* for simplehash */
} FinishPlace;

#define SH_PREFIX				places
#define SH_ELEMENT_TYPE			FinishPlace
#define SH_KEY_TYPE				PlaceKey
#define SH_KEY					key
#define SH_HASH_KEY(table, k)	((uint32) qc_hash_id(qc_hash_id((k).partition) ^ (k).position))
#define SH_EQUAL(table, a, b)	((a).partition == (b).partition && (a).position == (b).position)
#define SH_SCOPE				static inline
#define SH_DECLARE
#define SH_DEFINE
#include "lib/simplehash.h"

static places_hash *places;
static uint32 nplaced;			/* requests that `places` knows */
static chains_hash *chains;
static uint32 nchained;			/* requests in the chains, including those that a rollback has cut
								 * off */
static uint32 room;				/* of qlog_stage.finishes */

/* A purge, which counts unless a rollback has cut off its operation. */
typedef struct Purge
{
	uint32		op;
	uint64		queue;
	uint64		partition;		/* 0 = all */
} Purge;

static Purge *purges;
static uint32 npurges;
static uint32 maxpurges;

/* The subtransaction, the command and the number of operations after the last qlog_stage_purge_letter. */
static SubTransactionId letters_subxact;
static CommandId letters_command;
static uint32 letters_nops;

void
qlog_stage_finish(const QlogFinish *request)
{
	FinishChain *chain;
	bool		found;

	qlog_stage_charge(sizeof(QlogFinish) + sizeof(FinishChain));
	if (chains == NULL)
		chains = chains_create(qlog_stage_context(), 4, NULL);
	nplaced = Min(nplaced, qlog_stage.nfinishes);
	while (nchained > qlog_stage.nfinishes)
	{
		uint32		previous = qlog_stage.finishes[nchained - 1].previous;

		if (previous == 0)
			(void) chains_delete(chains, nchained);
		else
			chains_lookup(chains, nchained)->newest = previous;
		nchained--;
	}
	qlog_stage.finishes = qlog_stage_grow(qlog_stage.finishes, nchained, &room, sizeof(QlogFinish), 4);
	qlog_stage.finishes[nchained] = *request;
	chain = chains_insert(chains, nchained + 1, &found);
	qlog_stage.finishes[nchained].previous = found ? chain->newest : 0;
	chain->newest = qlog_stage.nfinishes = ++nchained;
	qlog_stage.kills |= request->dies;
}

/* Return the request with this index + 1, or the one before it if a rollback has cut it off. */
static const QlogFinish *
stage_finish_at(uint32 number)
{
	while (number > qlog_stage.nfinishes)
		number = qlog_stage.finishes[number - 1].previous;
	return number == 0 ? NULL : &qlog_stage.finishes[number - 1];
}

const QlogFinish *
qlog_stage_newest_finish(uint64 queue, const uint8 *id)
{
	const FinishChain *chain;

	if (qlog_stage.nfinishes == 0)
		return NULL;
	sought.queue = queue;
	memcpy(sought.id, id, QC_ID_SIZE);
	chain = chains_lookup(chains, 0);
	return chain == NULL ? NULL : stage_finish_at(chain->newest);
}

void
qlog_stage_count_read(void)
{
	qlog_stage.finishes[qlog_stage.nfinishes - 1].reads = true;
}

uint32
qlog_stage_reads(uint64 queue, const uint8 *id)
{
	uint32		n = 0;

	for (const QlogFinish *request = qlog_stage_newest_finish(queue, id); request != NULL; request = stage_finish_at(request->previous))
		n += request->reads;
	return n;
}

const QlogFinish *
qlog_stage_find_finish_before(uint64 queue, const uint8 *id, uint64 partition, uint64 position, uint64 group, uint32 before)
{
	for (const QlogFinish *request = qlog_stage_newest_finish(queue, id); request != NULL;
		 request = stage_finish_at(request->previous))
	{
		bool		here = request->partition == partition && (partition == 0 || request->position == position);

		if (request - qlog_stage.finishes < before && here &&
			(group == QLOG_ALL_GROUPS || request->group == QLOG_ALL_GROUPS || request->group == group))
			return request;
	}
	return NULL;
}

const QlogFinish *
qlog_stage_find_finish(uint64 queue, const uint8 *id, uint64 partition, uint64 position, uint64 group)
{
	return qlog_stage_find_finish_before(queue, id, partition, position, group, qlog_stage.nfinishes);
}

/* Return the request that an entry of `places` names, or NULL if its index is unused or belongs to another request now. */
static const QlogFinish *
stage_placed_finish(const FinishPlace *place)
{
	const QlogFinish *request = place == NULL || place->index >= qlog_stage.nfinishes ? NULL : &qlog_stage.finishes[place->index];

	return request != NULL && request->partition == place->key.partition && request->position == place->key.position ? request : NULL;
}

void
qlog_stage_index_places(void)
{
	if (places == NULL && qlog_stage.nfinishes > 0)
		places = places_create(qlog_stage_context(), qlog_stage.nfinishes, NULL);
	for (; nplaced < qlog_stage.nfinishes; nplaced++)
	{
		const QlogFinish *request = &qlog_stage.finishes[nplaced];
		bool		found;
		FinishPlace *place = places_insert(places, (PlaceKey) {request->partition, request->position}, &found);

		if (!found || place->index > nplaced || stage_placed_finish(place) == NULL)
			place->index = nplaced;
	}
}

const QlogFinish *
qlog_stage_finish_at(uint64 partition, uint64 position, uint64 group)
{
	const QlogFinish *oldest = places == NULL ? NULL : stage_placed_finish(places_lookup(places, (PlaceKey) {partition, position}));

	Assert(nplaced >= qlog_stage.nfinishes);
	return oldest == NULL ? NULL : qlog_stage_find_finish(oldest->queue, oldest->id, partition, position, group);
}

bool
qlog_stage_deletes(uint64 queue, const uint8 *id)
{
	const QlogFinish *request = qlog_stage_newest_finish(queue, id);

	return request != NULL && request->whole && request->due == QLOG_DELETE;
}

static const QlogDedup *
stage_find_generation(QlogDedup *key, uint64 generation)
{
	key->generation = generation;
	return qlog_keyed_find(&qlog_stage.dedups, key);
}

/* The generations have no gaps. A trigger may replace one push for each row, so they are bisected. */
const QlogDedup *
qlog_stage_find_dedup(QlogDedup *key)
{
	const QlogDedup *newest;
	uint64		used = 0;
	uint64		unused = 1;

	if (stage_find_generation(key, 0) == NULL)
		return NULL;
	for (; stage_find_generation(key, unused) != NULL; unused *= 2)
		used = unused;
	while (used + 1 < unused)
	{
		uint64		middle = (used + unused) / 2;

		*(stage_find_generation(key, middle) != NULL ? &used : &unused) = middle;
	}
	newest = stage_find_generation(key, used);
	key->generation = unused;
	return qlog_stage_deletes(newest->queue, newest->id) ? NULL : newest;
}

void
qlog_stage_purge(const QcPurge *purge)
{
	qlog_stage_effect(purge->queue, QC_EFFECT_PURGE, purge);
	while (npurges > 0 && purges[npurges - 1].op >= qlog_stage.nops - 1)
		npurges--;
	purges = qlog_stage_grow(purges, npurges, &maxpurges, sizeof(Purge), 4);
	purges[npurges++] = (Purge) {qlog_stage.nops - 1, purge->queue, purge->partition};
}

bool
qlog_stage_purges(uint64 queue, uint64 partition)
{
	for (uint32 i = 0; i < npurges && purges[i].op < qlog_stage.nops; i++)
	{
		if (purges[i].queue == queue && (purges[i].partition == 0 || purges[i].partition == partition) &&
			qlog_stage_op(purges[i].op)->effect == QC_EFFECT_PURGE)
			return true;
	}
	return false;
}

void
qlog_stage_finish_reset(void)
{
	chains = NULL;
	places = NULL;
	purges = NULL;
	nplaced = nchained = room = letters_nops = npurges = maxpurges = 0;
}

void
qlog_stage_refuse_split(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot delete or reschedule a delayed or uncommitted message for only some consumer groups"),
			 errdetail("Until such a message enters its partition, all groups share it."),
			 errhint("Wait until it is committed and due, if need be with the group paused. queue_delete() and queue_reschedule() change it for all groups.")));
}

/* The newest operation is taken back and staged again, so that a statement that deletes many letters makes few. */
void
qlog_stage_purge_letter(uint64 side, uint64 position)
{
	QcPurgeDeadItem range = {.first = position, .count = 1};
	const QlogTaken *last = qlog_stage.ntaken == 0 ? NULL : &qlog_stage.taken[qlog_stage.ntaken - 1];

	(void) qlog_stage_enter();
	if (letters_subxact == GetCurrentSubTransactionId() && letters_command == GetCurrentCommandId(false) &&
		letters_nops == qlog_stage.nops && last != NULL && last->side == side && last->end == position && last->end - last->first < LETTERS_JOINED)
	{
		range = (QcPurgeDeadItem) {.first = last->first, .count = (uint32) (position + 1 - last->first)};
		qlog_stage.nops--;
		qlog_stage_cut_taken(qlog_stage.ntaken - 1);
		qlog_stage.nspilled = Min(qlog_stage.nspilled, qlog_stage.nops);
	}
	qlog_stage_purge_dead(side, &range, 1);
	letters_subxact = GetCurrentSubTransactionId();
	letters_command = GetCurrentCommandId(false);
	letters_nops = qlog_stage.nops;
}

bool
qlog_stage_overrides_reject(const QlogDone *done, uint32 before)
{
	uint32		number = done->letter - 1;
	QcOp		letter;
	const QlogFinish *request = NULL;
	QcMessage	message;
	QcReader	r;

	/* Without a later request, a spilled letter need not be read back. */
	if (before <= done->nfinishes)
		return false;
	letter = qlog_stage_read(number);
	qc_reader_init(&r, letter.frames, letter.frames_len);
	if (qc_frame_get(&r, &message, NULL) == QC_OK)
		request = qlog_stage_find_finish_before(qlog_stage_op(number)->queue, message.id, done->partition, done->first, letter.dead.group, before);
	if (number < qlog_stage.nspilled)
		pfree(unconstify(uint8 *, letter.frames));
	return request != NULL && request - qlog_stage.finishes >= done->nfinishes;
}

/* The message is then still leased, and is deleted or rescheduled like any such message. */
void
qlog_stage_revise_rejects(void)
{
	uint32		kept = 0;

	qlog_stage_unindex(0);
	for (uint32 i = 0; i < qlog_stage.ndone; i++)
	{
		const QlogDone *done = &qlog_stage.done[i];

		if (done->letter != 0 && qlog_stage_overrides_reject(done, qlog_stage.nfinishes))
		{
			qlog_stage_edit(done->letter - 1)->superseded = true;
			qlog_capture_retract(done->lease, done->partition, done->first);
		}
		else
			qlog_stage.done[kept++] = *done;
	}
	qlog_stage.ndone = kept;
}

/* ---- own pushes ---- */

/*
 * Return the transaction's staged push with this number, without the messages that the same
 * transaction has since deleted or replaced. The encoded messages (`frames`) and their count are
 * adjusted, but the hashes are not.
 */
QcOp
qlog_stage_read_kept(uint32 number)
{
	QcOp		op = qlog_stage_read(number);
	QcMessage	message;
	QcWriter	kept;
	QcReader	r;

	/* Without a staged delete or reschedule, all messages stay. */
	if (qlog_stage.nfinishes == 0)
		return op;

	/* Copy the messages that stay into a new buffer. */
	qc_reader_init(&r, op.frames, op.frames_len);
	qc_writer_init(&kept, MemoryContextAllocHuge(CurrentMemoryContext, op.frames_len), op.frames_len);
	while (qc_frame_get(&r, &message, NULL) == QC_OK)
	{
		if (qlog_stage_deletes(op.queue, message.id))
			op.count--;
		else
			qc_frame_put(&kept, &message);
	}
	op.frames = kept.buf;
	op.frames_len = kept.len;
	return op;
}

/* Return where the messages of an operation go if they are due at this time. */
static QlogTarget
stage_revised_target(const QcOp *op, int64 due, uint64 (*side) (uint64 queue))
{
	return (QlogTarget)
	{
		.queue = op->queue, .log = op->log, .level = op->level, .fair = op->fair, .priority = op->priority, .due = due,
			.partition = op->kind == QC_OP_DELAY ? op->delay.partition : op->partition,
			.side = due > qlog_now() ? side(op->queue) : 0
	};
}

/* Find the group that a redriven letter is for. Returns false if it is gone. Takes the state lock, shared. */
static bool
stage_find_addressee(uint64 queue_id, const QcMessage *message, uint64 *id)
{
	QlogName	name = {(const char *) message->group, message->group_len};
	const QlogGroupChange *change = qlog_stage_find_group(queue_id, name);
	const QcQueue *queue;
	const QcGroup *group;

	if (change != NULL)
	{
		*id = change->group;
		return change->kind != QLOG_GROUP_DROPPED;
	}
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	group = queue == NULL ? NULL : qc_group_by_name(qlog_state, queue, name.text, name.len);
	*id = group == NULL ? QC_NO_GROUP : group->id;
	qlog_unlock_state();
	return group != NULL;
}

/* Return the request that changes a staged message, or NULL. A copy for one group follows the requests for that group. */
static const QlogFinish *
stage_revision(const QcOp *op, const QcMessage *message)
{
	const QlogFinish *request = qlog_stage_find_finish(op->queue, message->id, 0, 0, QLOG_ALL_GROUPS);
	uint64		group;

	if (request == NULL || request->whole)
		return request;
	if (!qc_message_has_group(message))
		qlog_stage_refuse_split();
	return stage_find_addressee(op->queue, message, &group) ? qlog_stage_find_finish(op->queue, message->id, 0, 0, group) : NULL;
}

/* Replace the messages of an operation by some of them. Without any, nothing of it is logged. */
static void
stage_shrink_push(uint32 number, const uint8 *frames, size_t len, const uint8 *hashes, uint32 count)
{
	QlogStaged *staged = qlog_stage_edit(number);
	size_t		hashes_len = (size_t) count * QC_HASH_SIZE;

	Assert(count < staged->op.count);
	staged->op.frames_len = len;
	staged->op.count = count;
	staged->superseded = count == 0;
	if (number < qlog_stage.nspilled)
	{
		qlog_spill_overwrite(staged->spilled, frames, len);
		qlog_spill_overwrite(staged->spilled + len, hashes, hashes_len);
		return;
	}
	memcpy(unconstify(uint8 *, staged->op.frames), frames, len);
	memcpy(unconstify(uint8 *, staged->op.hashes), hashes, hashes_len);
}

/*
 * Take the deleted and rescheduled messages out of an operation, and stage the rescheduled ones
 * again. A push with a dedup id is redirected instead, because its claim names the operation.
 */
static void
stage_revise_push(uint32 number, uint64 (*side) (uint64 queue))
{
	QcOp		op = qlog_stage_read(number);
	uint8	   *frames = MemoryContextAllocHuge(CurrentMemoryContext, op.frames_len);
	uint8	   *hashes = MemoryContextAllocHuge(CurrentMemoryContext, (Size) op.count * QC_HASH_SIZE);
	uint8	   *moving = MemoryContextAllocHuge(CurrentMemoryContext, op.frames_len);
	QcWriter	keep;
	QcWriter	move;
	QcReader	r;
	QcMessage	message;
	uint32		kept = 0;

	qc_writer_init(&keep, frames, op.frames_len);
	qc_writer_init(&move, moving, op.frames_len);
	qc_reader_init(&r, op.frames, op.frames_len);
	for (size_t i = 0; qc_frame_get(&r, &message, NULL) == QC_OK; i++)
	{
		const QlogFinish *request = stage_revision(&op, &message);

		if (request == NULL || (request->due != QLOG_DELETE && op.kind == QC_OP_PUSH && request->due <= qlog_now()))
		{
			qc_frame_put(&keep, &message);
			memcpy(hashes + (size_t) kept++ * QC_HASH_SIZE, op.hashes + i * QC_HASH_SIZE, QC_HASH_SIZE);
		}
		else if (request->due != QLOG_DELETE && op.dedup)
		{
			QlogTarget	target = stage_revised_target(&op, request->due, side);
			QcOp	   *staged = &qlog_stage_edit(number)->op;

			staged->kind = target.side == 0 ? QC_OP_PUSH : QC_OP_DELAY;
			staged->partition = target.side == 0 ? target.partition : target.side;
			staged->delay = (QcDelay) {.partition = target.side == 0 ? 0 : target.partition, .due = target.due};
			return;
		}
		else if (request->due != QLOG_DELETE)
			qc_frame_put(&move, &message);
	}
	if (kept == op.count)
		return;
	stage_shrink_push(number, frames, keep.len, hashes, kept);
	qc_reader_init(&r, moving, move.len);
	while (qc_frame_get(&r, &message, NULL) == QC_OK)
	{
		QlogTarget	target = stage_revised_target(&op, stage_revision(&op, &message)->due, side);

		(op.moved ? qlog_stage_moved : qlog_stage_message) (&target, &message);
	}
}

void
qlog_stage_revise_pushes(uint64 (*side) (uint64 queue))
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog revised push", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(context);

	for (uint32 i = 0, nops = qlog_stage.nops; i < nops; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (qlog_staged_messages(qlog_stage_op(i)))
			stage_revise_push(i, side);
		MemoryContextReset(context);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(context);
}
