/*
 * stage.c
 *		Lists of staged operations and the stack of subtransaction levels over them.
 *
 * Frames, hashes and effects stand in arenas (arena.h).
 * A push to the same partition as the one before it, in the same subtransaction, only makes that operation longer,
 * so a batch of messages is one operation.	Messages beyond MEMORY_MAX go to a temporary file, in their order, and only the
 * operations stay in memory.
 */
#include "pg/commit/stage.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/commit/new_partitions.h"
#include "pg/commit/parts.h"
#include "pg/commit/spill.h"
#include "pg/commit/stage_int.h"
#include "pg/commit/xact_leases.h"

#include "core/format/record.h"

#define CHUNK_MIN		4096
#define MEMORY_MAX		(16 * 1024 * 1024)	/* messages that stay in memory */
#define DELAYED_MAX		500		/* messages of one operation: its effect is applied in one hold of
								 * the state lock */

/* Where each list stood when a subtransaction first staged something. */
typedef struct Level
{
	int			nest_level;
	uint32		nops;
	uint32		ndone;
	uint32		ntaken;
	uint32		ndedups;
	uint32		nchanges;
	uint32		ngroups;
	uint32		nholds;
	uint64		bytes;
	uint64		memory;
	uint64		effect_bytes;
	QlogArenaMark frames;
	QlogArenaMark hashes;
	QlogArenaMark effects;
} Level;

QlogStage	qlog_stage;

static QlogArena frames = {NULL, CHUNK_MIN};
static QlogArena hashes = {NULL, CHUNK_MIN / 4};
static QlogArena effects = {NULL, CHUNK_MIN / 4};	/* and dead letters: what never goes to the file */
static uint64 memory;			/* bytes of frames and hashes */
static QlogArena plans = {NULL, CHUNK_MIN};
static Level *levels;
static uint32 nlevels;
static uint32 maxlevels;

void *
qlog_stage_grow(void *array, uint32 n, uint32 *max, size_t size, uint32 first)
{
	if (n < *max)
		return array;
	if (array == NULL)
	{
		array = MemoryContextAlloc(qlog_stage_context(), first * size);
		*max = first;
		return array;
	}
	array = repalloc_huge(array, (Size) *max * 2 * size);
	*max *= 2;
	return array;
}

/* Level of the current subtransaction, opened at its first use. */
static Level *
enter(void)
{
	int			nest_level = GetCurrentTransactionNestLevel();
	Level	   *level;

	if (qlog_stage.closed)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_STATE),
				 errmsg("queue functions cannot be called while the transaction commits")));
	if (nlevels > 0 && levels[nlevels - 1].nest_level == nest_level)
		return &levels[nlevels - 1];
	Assert(nlevels == 0 || levels[nlevels - 1].nest_level < nest_level);
	levels = qlog_stage_grow(levels, nlevels, &maxlevels, sizeof(Level), 4);
	level = &levels[nlevels];
	level->nest_level = nest_level;
	level->nops = qlog_stage.nops;
	level->ndone = qlog_stage.ndone;
	level->ntaken = qlog_stage.ntaken;
	level->ndedups = qlog_stage.ndedups;
	level->nchanges = qlog_stage.nchanges;
	level->ngroups = qlog_stage.ngroups;
	level->nholds = qlog_xact_leases_count();
	level->bytes = qlog_stage.bytes;
	level->memory = memory;
	level->effect_bytes = qlog_stage.effect_bytes;
	level->frames = qlog_arena_mark(&frames);
	level->hashes = qlog_arena_mark(&hashes);
	level->effects = qlog_arena_mark(&effects);
	nlevels++;
	return level;
}

uint32
qlog_stage_enter(void)
{
	return enter()->nholds;
}

/*
 * Would the record that holds the transaction's effects still fit into half a log file with this many bytes of them?  Pushes
 * count up to as many as there may be beside them: with more they stand in other entries (parts.h).
 */
static void
check_entry(uint64 effect_bytes)
{
	uint64		append = qc_effect_size(QC_EFFECT_APPEND, NULL, 0) + sizeof(uint64);
	uint64		rest = QC_RECORD_HEADER_SIZE + QC_ENTRY_HEAD_SIZE(1) +
		Min(qlog_stage.nops, QLOG_PART_WEIGHT) * append;

	if (rest + qlog_stage.effect_bytes + effect_bytes <= qlog_segment_bytes() / 2)
		return;
	ereport(ERROR,
			(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
			 errmsg("transaction has too much queue work"),
			 errdetail("Its log entry would not fit into half a log file of %d MB.", qlog_segment_size),
			 errhint("Commit more often, or raise \"qlog.segment_size\".")));
}

/* Enter the current level with `bytes` more to be staged, some of them effects. */
static Level *
enter_with(uint64 bytes, uint64 effect_bytes)
{
	Level	   *level = enter();
	uint64		limit = (uint64) qlog_max_transaction_bytes * 1024;

	if (qlog_stage.bytes + bytes > limit)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("transaction has too much queue work"),
				 errdetail("It would exceed %d kB.", qlog_max_transaction_bytes),
				 qlog_max_transaction_bytes < QLOG_MAX_TRANSACTION_KB ?
				 errhint("Commit more often, or raise \"qlog.max_transaction_bytes\".") :
				 errhint("Commit more often.")));
	if (effect_bytes > 0)
		check_entry(effect_bytes);
	return level;
}

void
qlog_stage_charge(uint64 bytes)
{
	(void) enter_with(bytes, 0);
	qlog_stage.bytes += bytes;
}

/* A record of this message alone must fit into half a log file, as none spans two.	 Returns the size of its frame. */
static uint64
check_frame(const QcMessage *message)
{
	uint64		size = qc_frame_size(message);
	uint64		record = qc_record_size(QC_KIND_SOLO, 1, size);

	if (record > qlog_segment_bytes() / 2)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("message is too large"),
				 errdetail("Its record of %llu bytes would not fit into half a log file of %d MB.",
						   (unsigned long long) record, qlog_segment_size),
				 errhint("Consider raising \"qlog.segment_size\".")));
	return size;
}

/* A new operation at the end of the list, zeroed; partition: where its messages go, 0 = it has none. */
static QcOp *
add_op(uint64 queue, QcOpKind kind, uint64 partition)
{
	QlogStaged *staged;

	qlog_stage.ops = qlog_stage_grow(qlog_stage.ops, qlog_stage.nops, &qlog_stage.maxops, sizeof(QlogStaged),
						  8);
	staged = &qlog_stage.ops[qlog_stage.nops++];
	memset(staged, 0, sizeof(*staged));
	staged->queue = staged->op.queue = queue;
	staged->op.kind = kind;
	staged->op.partition = partition;
	return &staged->op;
}

static QcOp *
add_push(const QlogTarget *target)
{
	QcOp	   *op = add_op(target->queue, target->side == 0 ? QC_OP_PUSH : QC_OP_DELAY,
							target->side == 0 ? target->partition : target->side);

	op->delay.partition = target->side == 0 ? 0 : target->partition;
	op->delay.due = target->due;
	op->log = target->log;
	op->level = target->level;
	return op;
}

static bool
same_target(const QcOp *op, const QlogTarget *target)
{
	if (target->side == 0)
		return op->kind == QC_OP_PUSH && op->partition == target->partition;
	return op->kind == QC_OP_DELAY && op->partition == target->side &&
		op->delay.partition == target->partition && op->delay.due == target->due;
}

/* The last operation when this message can simply be put behind it, otherwise NULL. */
static QcOp *
open_push(const Level *level, const QlogTarget *target, bool moved, size_t size)
{
	QcOp	   *op;

	if (qlog_stage.nops == level->nops || qlog_stage.nops == qlog_stage.nspilled)
		return NULL;
	op = &qlog_stage.ops[qlog_stage.nops - 1].op;
	if (qlog_stage.ops[qlog_stage.nops - 1].alone || !same_target(op, target) || op->moved != moved ||
		op->level != target->level || (target->side != 0 && op->count >= DELAYED_MAX) ||
		!qlog_arena_follows(&frames, op->frames + op->frames_len, size) ||
		!qlog_arena_follows(&hashes, op->hashes + (size_t) op->count * QC_HASH_SIZE, QC_HASH_SIZE))
		return NULL;
	return op;
}

/*
 * Write the messages that are in memory to the file, behind those that are there.	When that fails, they are still in memory.
 * The marks of all subtransactions are in the file then: whatever comes into memory is behind them.
 */
static void
spill(void)
{
	uint32		last = qlog_stage.nspilled;

	while (last > 0 && !qlog_staged_messages(&qlog_stage.ops[last - 1]))
		last--;
	if (last == 0)
		qlog_spill_begin(NULL, 0);
	else
	{
		const QlogStaged *before = &qlog_stage.ops[last - 1];

		qlog_spill_begin(&before->spilled,
						 before->op.frames_len + (uint64) before->op.count * QC_HASH_SIZE);
	}
	for (uint32 i = qlog_stage.nspilled; i < qlog_stage.nops; i++)
	{
		QlogStaged *staged = &qlog_stage.ops[i];

		if (!qlog_staged_messages(staged))
			continue;
		CHECK_FOR_INTERRUPTS();
		staged->spilled = qlog_spill_put(staged->op.frames, staged->op.frames_len);
		(void) qlog_spill_put(staged->op.hashes, (size_t) staged->op.count * QC_HASH_SIZE);
	}
	for (uint32 i = qlog_stage.nspilled; i < qlog_stage.nops; i++)
	{
		if (qlog_staged_messages(&qlog_stage.ops[i]))
			qlog_stage.ops[i].op.frames = qlog_stage.ops[i].op.hashes = NULL;
	}
	qlog_stage.nspilled = qlog_stage.nops;
	qlog_arena_reset(&frames);
	qlog_arena_reset(&hashes);
	memory = 0;
	for (uint32 i = 0; i < nlevels; i++)
	{
		levels[i].frames = levels[i].hashes = (QlogArenaMark) {NULL, 0};
		levels[i].memory = 0;
	}
}

QcOp
qlog_stage_read(uint32 number)
{
	const QlogStaged *staged = &qlog_stage.ops[number];
	QcOp		op = staged->op;
	size_t		size = op.frames_len + (size_t) op.count * QC_HASH_SIZE;
	uint8	   *bytes;

	if (number >= qlog_stage.nspilled || !qlog_staged_messages(staged))
		return op;
	bytes = MemoryContextAllocHuge(CurrentMemoryContext, size);
	qlog_spill_get(&staged->spilled, bytes, size);
	op.frames = bytes;
	op.hashes = bytes + op.frames_len;
	return op;
}

/* Encode frame and hash behind those of op, or as the first ones of it. */
static void
put_message(QlogArena *arena, QcOp *op, const QcMessage *message, size_t size)
{
	uint8	   *frame = qlog_arena_take(arena, size);
	uint8	   *hash = qlog_arena_take(arena == &frames ? &hashes : arena, QC_HASH_SIZE);
	QcWriter	w;

	qc_writer_init(&w, frame, size);
	qc_frame_put(&w, message);
	Assert(!w.full && w.len == size);
	qc_frame_hash(message, hash);
	if (op->count == 0)
	{
		op->frames = frame;
		op->hashes = hash;
	}
	op->frames_len += size;
	op->count++;
	qlog_stage.bytes += size + QC_HASH_SIZE;
	if (arena == &frames)
		memory += size + QC_HASH_SIZE;
}

static void
stage_message(const QlogTarget *target, const QcMessage *message, bool moved)
{
	uint64		size = check_frame(message);
	Level	   *level = enter_with(size + QC_HASH_SIZE, 0);
	QcOp	   *op;

	Assert(size > 0);
	if (memory + size > MEMORY_MAX)
		spill();
	op = open_push(level, target, moved, size);
	if (op == NULL)
	{
		op = add_push(target);
		op->moved = moved;
	}
	put_message(&frames, op, message, size);
}

void
qlog_stage_message(const QlogTarget *target, const QcMessage *message)
{
	stage_message(target, message, false);
}

void
qlog_stage_moved(const QlogTarget *target, const QcMessage *message)
{
	stage_message(target, message, true);
}

void
qlog_stage_dedup(const QlogTarget *target, const QcMessage *message, const uint8 *hash, bool strict)
{
	uint64		size = check_frame(message);
	QlogDedup  *dedup;

	(void) enter_with(size + QC_HASH_SIZE + sizeof(QlogDedup), 0);
	if (memory + size > MEMORY_MAX)
		spill();
	qlog_stage.dedups = qlog_stage_grow(qlog_stage.dedups, qlog_stage.ndedups, &qlog_stage.maxdedups,
							 sizeof(QlogDedup), 8);
	put_message(&frames, add_push(target), message, size);
	qlog_stage.ops[qlog_stage.nops - 1].alone = true;
	dedup = &qlog_stage.dedups[qlog_stage.ndedups++];
	dedup->op = qlog_stage.nops - 1;
	dedup->strict = strict;
	dedup->queue = target->queue;
	dedup->partition = target->partition;
	dedup->window_us = target->dedup_us;
	memcpy(dedup->hash, hash, QC_HASH_SIZE);
	memcpy(dedup->id, message->id, QC_ID_SIZE);
	qlog_stage.bytes += sizeof(QlogDedup);
}

void
qlog_stage_letter(const QcDead *dead, const QlogTarget *side, const QcMessage *message)
{
	uint64		size = check_frame(message);
	uint64		effect = qc_effect_size(QC_EFFECT_DEAD, dead, 0);
	QcOp	   *op;
	uint8	   *reason;

	(void) enter_with(size + QC_HASH_SIZE + dead->reason.len, effect);
	op = add_op(side->queue, QC_OP_DEAD, side->partition);
	op->log = side->log;
	op->level = side->level;
	op->dead = *dead;
	reason = qlog_arena_take(&effects, dead->reason.len);
	if (dead->reason.len > 0)
		memcpy(reason, dead->reason.bytes, dead->reason.len);
	op->dead.reason.bytes = reason;
	qlog_stage.bytes += dead->reason.len;
	qlog_stage.effect_bytes += effect;
	put_message(&effects, op, message, size);
}

/* Stage an encoded effect; returns a writer over its bytes.  splits: it need not stand in one entry with others. */
static QcWriter
add_effect(uint64 queue, size_t size, bool splits)
{
	QcOp	   *op;
	QcWriter	w;

	(void) enter_with(size, splits ? 0 : size);
	op = add_op(queue, QC_OP_EFFECT, 0);
	op->effect_len = size;
	op->effect = qlog_arena_take(&effects, size);
	qlog_stage.bytes += size;
	qlog_stage.effect_bytes += splits ? 0 : size;
	qc_writer_init(&w, unconstify(uint8 *, op->effect), size);
	return w;
}

void
qlog_stage_effect(uint64 queue, QcEffectKind kind, const void *fixed)
{
	QcWriter	w = add_effect(queue, qc_effect_size(kind, fixed, 0), kind == QC_EFFECT_PARTITION_CREATE);

	qc_effect_put(&w, kind, fixed, 0);
	Assert(!w.full);
	qlog_stage.ops[qlog_stage.nops - 1].effect = kind;
}

void
qlog_stage_items(uint64 queue, QcEffectKind kind, const void *fixed, const void *items,
				 size_t item_size, uint32 nitems)
{
	QcWriter	w = add_effect(queue, qc_effect_size(kind, fixed, nitems), false);

	qc_effect_put(&w, kind, fixed, nitems);
	for (uint32 i = 0; i < nitems; i++)
		qc_effect_put_item(&w, kind, (const uint8 *) items + i * item_size);
	Assert(!w.full);
}

void *
qlog_stage_alloc(void *unused, size_t size)
{
	(void) unused;
	return qlog_arena_try(&plans, MAXALIGN(size));
}

void
qlog_stage_subcommit(int nest_level)
{
	if (nlevels == 0 || levels[nlevels - 1].nest_level < nest_level)
		return;
	Assert(levels[nlevels - 1].nest_level == nest_level);
	if (nlevels > 1 && levels[nlevels - 2].nest_level == nest_level - 1)
		nlevels--;
	else
		levels[nlevels - 1].nest_level--;
}

void
qlog_stage_subabort(int nest_level)
{
	Level	   *level;

	if (nlevels == 0 || levels[nlevels - 1].nest_level < nest_level)
		return;
	level = &levels[--nlevels];
	Assert(level->nest_level == nest_level);
	qlog_stage.nops = level->nops;
	qlog_stage.ndone = level->ndone;
	qlog_stage.nindexed = Min(qlog_stage.nindexed, level->ndone);
	qlog_stage.ntaken = level->ntaken;
	qlog_stage.ndedups = level->ndedups;
	qlog_stage.nchanges = level->nchanges;
	qlog_stage.ngroups = level->ngroups;
	qlog_stage.bytes = level->bytes;
	qlog_stage.effect_bytes = level->effect_bytes;
	qlog_stage.nspilled = Min(qlog_stage.nspilled, qlog_stage.nops);
	memory = level->memory;
	qlog_arena_cut(&frames, level->frames);
	qlog_arena_cut(&hashes, level->hashes);
	qlog_arena_cut(&effects, level->effects);
	qlog_xact_leases_abort(level->nholds);
}

void
qlog_stage_reset(void)
{
	qlog_xact_leases_forget();
	qlog_spill_reset();
	qlog_new_partitions_reset();
	memory = 0;
	memset(&qlog_stage, 0, sizeof(qlog_stage));
	qlog_arena_reset(&frames);
	qlog_arena_reset(&hashes);
	qlog_arena_reset(&effects);
	qlog_arena_reset(&plans);
	levels = NULL;
	nlevels = maxlevels = 0;
	qlog_stage_context_reset();
}
