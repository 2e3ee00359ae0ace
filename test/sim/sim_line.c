/*
 * sim_line.c
 *		Servers and timelines: the WAL, what a server does, and its recovery (sim_line.h).
 */
#include "sim_line.h"

#include "memory_stash.h"
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/apply/apply.h"
#include "core/checkpoint/rows.h"
#include "core/commit/plan.h"
#include "core/format/entry.h"
#include "core/format/walrec.h"
#include "in_one_go.h"

#define SEGMENT		65536
#define STATE		(4u << 20)
#define INDEX		(256u << 10)
#define RING		65536
#define EPOCH		500
#define DECISIONS	100
#define MEMORY		64

/* ---- WAL ---- */

void
line_visit(const Line *line, uint32_t timeline, uint64_t from, uint64_t to, LineVisitor visit, void *context)
{
	const LineTimeline *tl = &line->timelines[timeline];

	if (tl->parent != 0 && from < tl->fork)
		line_visit(line, tl->parent, from, to < tl->fork ? to : tl->fork, visit, context);
	for (uint32_t i = 0; i < tl->count; i++)
		if (tl->records[i].lsn > from && tl->records[i].lsn <= to)
			visit(context, timeline, &tl->records[i]);
}

bool
line_has(const Line *line, uint32_t timeline, uint64_t limit, uint32_t of, uint64_t lsn)
{
	while (timeline != 0 && timeline != of)
	{
		const LineTimeline *tl = &line->timelines[timeline];

		limit = tl->fork < limit ? tl->fork : limit;
		timeline = tl->parent;
	}
	return timeline == of && lsn <= limit;
}

static uint64_t
insert(Line *line, LineNode *node, uint32_t kind, uint32_t txn, uint64_t xid, const uint8_t *body, size_t len)
{
	LineTimeline *tl = &line->timelines[node->timeline];
	LineRecord *record;

	if (tl->count == tl->cap)
	{
		tl->cap = tl->cap * 2 + 64;
		tl->records = realloc(tl->records, tl->cap * sizeof(LineRecord));
	}
	record = &tl->records[tl->count++];
	tl->end += LINE_STEP;
	*record = (LineRecord)
	{
		tl->end, kind, txn, xid, malloc(len + 1), (uint32_t) len
	};
	if (len > 0)
		memcpy(record->body, body, len);
	node->lsn = tl->end;
	return tl->end;
}

/* ---- files ---- */

void
line_begin(Line *line, LineNode *node)
{
	HandEntry	entry;
	QcEpoch		epoch = {.epoch = EPOCH, .first_seq = 1, .timeline = 1};
	static const char *const names[LINE_QUEUES] = {"one", "two", "three"};

	hand_begin(&node->hand, QC_LAYOUT_FLAT, sim_below(line->w, UINT32_MAX));
	node->hand.epoch = EPOCH;
	hand_entry(&entry, 1, 0, 0);
	hand_effect(&entry, QC_EFFECT_EPOCH, &epoch, 0);
	hand_write_entry(&node->hand, &entry);
	hand_entry(&entry, 2, 0, 0);
	for (uint64_t queue = 1; queue <= LINE_QUEUES; queue++)
	{
		(void) hand_log(&node->hand, queue);
		hand_queue(&entry, queue, names[queue - 1]);
	}
	hand_write_entry(&node->hand, &entry);
	hand_sync(&node->hand);
	node->timeline = 1;
	node->lsn = node->redo = line->timelines[1].end = LINE_STEP;
}

static void
close_state(LineNode *node)
{
	free(node->block);
	free(node->ring_block);
	node->block = node->ring_block = NULL;
	node->st = NULL;
	node->ring = NULL;
}

void
line_end(LineNode *node)
{
	close_state(node);
	if (node->hand.disk != NULL)
	{
		qc_files_close(&node->hand.files);
		sim_disk_free(node->hand.disk);
	}
	free(node->stash);
	rows_free(&node->store.rows);
	for (int i = 0; i < LINE_SNAPSHOTS; i++)
		rows_free(&node->snapshots[i].rows);
	memset(node, 0, sizeof(*node));
}

static void
copy_rows(LineRows *to, const LineRows *from)
{
	const Rows *rows = &from->rows;

	rows_free(&to->rows);
	to->mark = from->mark;
	to->there = from->there;
	to->rows.count = to->rows.cap = rows->count;
	to->rows.rows = malloc((rows->count + 1) * sizeof(Row));
	for (size_t i = 0; i < rows->count; i++)
	{
		size_t		len = rows->rows[i].key_len + rows->rows[i].value_len;

		to->rows.rows[i] = rows->rows[i];
		to->rows.rows[i].key = malloc(len + 1);
		memcpy(to->rows.rows[i].key, rows->rows[i].key, len);
	}
}

void
line_copy(LineNode *to, const LineNode *from)
{
	uint32_t	number = to->number;

	line_end(to);
	to->number = number;
	to->timeline = from->timeline;
	to->lsn = from->lsn;
	to->redo = from->redo;
	to->copied = to->followed = true;
	to->low_water = from->low_water;
	to->hand = from->hand;
	to->hand.disk = sim_disk_copy(from->hand.disk);
	to->hand.io = sim_disk_io(to->hand.disk);
	qc_files_init(&to->hand.files, to->hand.io, QC_LAYOUT_FLAT);
	to->stash = malloc(from->stash_len + 1);
	to->stash_len = to->stash_cap = from->stash_len;
	if (from->stash_len > 0)
		memcpy(to->stash, from->stash, from->stash_len);
	copy_rows(&to->store, &from->store);
	for (int i = 0; i < LINE_SNAPSHOTS; i++)
		copy_rows(&to->snapshots[i], &from->snapshots[i]);
}

void
line_die(LineNode *node, bool power)
{
	close_state(node);
	qc_files_close(&node->hand.files);
	if (power)
		sim_disk_reboot(node->hand.disk, SIM_RANDOM, SIM_RANDOM);
	else
		sim_disk_kill(node->hand.disk);
	qc_files_init(&node->hand.files, node->hand.io, QC_LAYOUT_FLAT);
	node->role = LINE_DOWN;
}

/* ---- redo ---- */

static void
stash_bytes(LineNode *node, const void *bytes, size_t len)
{
	if (node->stash_len + len > node->stash_cap)
	{
		node->stash_cap = (node->stash_len + len) * 2;
		node->stash = realloc(node->stash, node->stash_cap);
	}
	memcpy(node->stash + node->stash_len, bytes, len);
	node->stash_len += len;
}

/* A LineVisitor. */
static void
stash_record(void *context, uint32_t timeline, const LineRecord *record)
{
	LineNode   *node = context;
	QcStashRecord stashed = {.kind = (QcWalKind) record->kind, .timeline = timeline, .end_lsn = record->lsn,
		.body = record->body, .body_len = record->len};
	uint8_t		head[QC_STASH_HEAD_SIZE];

	if (record->kind == 0)
		return;
	if (node->stash_len == 0)
		stash_bytes(node, QC_STASH_MAGIC, QC_STASH_MAGIC_SIZE);
	qc_stash_put_head(head, &stashed);
	stash_bytes(node, head, sizeof(head));
	stash_bytes(node, record->body, record->len);
}

void
line_replay(Line *line, LineNode *node, uint32_t timeline, uint64_t to)
{
	line_visit(line, timeline, node->lsn, to, stash_record, node);
	node->timeline = timeline;
	node->lsn = to;
}

/* ---- recovery ---- */

typedef struct Opening
{
	Line	   *line;
	LineNode   *node;
	uint32_t	timeline;
	uint64_t	redo_end;
	uint64_t	xid;			/* looked for; or the largest there is */
	bool		committed;
	uint32_t	oldest;			/* the history file names no timeline below this one */
	bool		allow_gap;
} Opening;

static bool
in_history(void *context, uint32_t timeline, uint64_t lsn)
{
	const Opening *o = context;

	return line_has(o->line, o->timeline, o->redo_end, timeline != 0 && timeline < o->oldest ? o->oldest : timeline, lsn);
}

/* The oldest timeline that a server's history file names. Now and then that file was lost, here or on an ancestor. */
static uint32_t
oldest_known(Line *line, uint32_t timeline)
{
	while (timeline > 1 && sim_chance(line->w, 70))
		timeline = line->timelines[timeline].parent;
	return timeline;
}

static void
find_commit(void *context, uint32_t timeline, const LineRecord *record)
{
	Opening    *o = context;

	(void) timeline;
	o->committed |= record->kind == 0 && record->xid == o->xid;
}

static QcStatus
xid_committed(void *context, uint64_t xid, bool *committed, QcError *err)
{
	Opening    *o = context;

	(void) err;
	o->xid = xid;
	o->committed = false;
	line_visit(o->line, o->timeline, 0, o->redo_end, find_commit, o);
	*committed = o->committed && xid < o->node->next_xid;
	return QC_OK;
}

static void
find_xid(void *context, uint32_t timeline, const LineRecord *record)
{
	Opening    *o = context;

	(void) timeline;
	o->xid = record->xid > o->xid ? record->xid : o->xid;
}

static QcStatus
new_epoch(void *context, uint64_t epoch, uint64_t first_seq, const uint8_t *body, size_t len, QcError *err)
{
	Opening    *o = context;

	(void) epoch;
	(void) first_seq;
	(void) err;
	(void) insert(o->line, o->node, QC_WAL_EPOCH, 0, 0, body, len);
	return QC_OK;
}

static QcStatus
draw(void *context, uint64_t *value, QcError *err)
{
	Opening    *o = context;

	(void) err;
	*value = sim_below(o->line->w, UINT64_MAX) | 1;
	return QC_OK;
}

static QcStatus
load(LineNode *node, const LineRows *from)
{
	QcStatus	status = QC_OK;

	for (size_t i = 0; from != NULL && i < from->rows.count && status == QC_OK; i++)
		status = qc_rows_load(node->st, from->rows.rows[i].key, from->rows.rows[i].key_len,
							  from->rows.rows[i].key + from->rows.rows[i].key_len, from->rows.rows[i].value_len, &node->err);
	return status == QC_OK && from != NULL ? qc_rows_loaded(node->st, 1, 1, &node->err) : status;
}

/* Recovery from this checkpoint, NULL = from nothing. */
static QcStatus
recover(Opening *o, const LineRows *from)
{
	LineNode   *node = o->node;
	QcStateConfig config = {.state_bytes = STATE, .index_bytes = INDEX, .dedup_bytes = 64u << 10, .max_leased = 100};
	QcStatus	status;

	close_state(node);
	node->block = malloc(qc_state_size(&config));
	node->st = qc_state_init(node->block, &config);
	node->ring_block = malloc(qc_ring_block_size(RING));
	node->ring = qc_ring_init(node->ring_block, RING, 0);
	qc_error_clear(&node->err);
	status = load(node, from);
	node->st->directory_id = node->hand.identity.directory_id;
	node->st->shards = node->hand.identity.shards;
	node->recover = (QcRecover)
	{
		.st = node->st, .ring = node->ring, .files = &node->hand.files, .segment_size = SEGMENT,
		.stash = memory_stash(node->stash, node->stash_len),
		.timeline = o->timeline, .redo_end = o->redo_end, .copied = node->copied, .allow_gap = o->allow_gap, .low_water = node->low_water,
		.now = 2000000, .monotonic = 5000,
		.hooks =
		{
		o, in_history, xid_committed, new_epoch, .random = draw
		}
	};
	return status == QC_OK ? qc_recover(&node->recover, &node->err) : status;
}

/*
 * These servers do not replicate, so the WAL of another leaves a gap. That must be refused without a
 * change, and giving it up must then work.
 */
static QcStatus
recover_over_gap(Opening *o, const LineRows *from)
{
	uint64_t	digest = sim_disk_digest(o->node->hand.disk);
	QcStatus	status = recover(o, from);

	if (status != QC_GAP)
		return status;
	if (!o->node->followed || sim_disk_digest(o->node->hand.disk) != digest)
		return status;
	o->allow_gap = true;
	return recover(o, from);
}

/* The newest checkpoint below seq; NULL = none, and *nothing says whether the logs alone will do. */
static const LineRows *
older(const LineNode *node, uint64_t seq, bool *nothing)
{
	for (int i = 0; i < LINE_SNAPSHOTS; i++)
	{
		const LineRows *rows = &node->snapshots[i];

		if (rows->there && rows->mark < seq && rows->mark >= node->low_water)
			return rows;
	}
	*nothing = node->low_water == 0;
	return NULL;
}

bool
line_open(Line *line, LineNode *node, uint32_t timeline)
{
	Opening		o = {.line = line, .node = node, .timeline = timeline, .redo_end = node->lsn, .oldest = oldest_known(line, timeline)};
	QcStatus	status;
	bool		nothing = false;

	line_visit(line, timeline, 0, node->lsn, find_xid, &o);
	node->next_xid = o.xid + 1;
	node->timeline = timeline;
	status = recover_over_gap(&o, node->store.there ? &node->store : NULL);
	while (status == QC_HISTORY && node->recover.foreign_seq > 1 && !nothing)
	{
		const LineRows *rows = older(node, node->recover.foreign_seq, &nothing);

		if (rows == NULL && !nothing)
			break;
		if (rows != NULL)
			copy_rows(&node->store, rows);
		else
		{
			rows_free(&node->store.rows);
			node->store.there = false;
		}
		status = recover_over_gap(&o, rows);
	}
	if (status != QC_OK)
	{
		close_state(node);
		node->role = LINE_DOWN;
		return false;
	}
	for (int i = 0; i < LINE_SNAPSHOTS; i++)
		node->snapshots[i].there &= node->snapshots[i].mark < node->recover.end;
	node->stash_len = 0;
	node->copied = node->followed = false;
	node->role = LINE_PRIMARY;
	return true;
}

/* ---- work ---- */

/* What a plan was given, until it is logged. */
typedef struct Memory
{
	void	   *blocks[MEMORY];
	uint32_t	n;
} Memory;

static void *
take(void *context, size_t size)
{
	Memory	   *memory = context;

	assert(memory->n < MEMORY);
	return memory->blocks[memory->n++] = calloc(1, size + 1);
}

static void
broken(Line *line, const LineNode *node, const char *what, QcStatus status)
{
	(void) sim_world_fail(line->w, "%s: %s (%s)", what, node->err.text, qc_status_name(status));
}

static void
flush(Line *line, LineNode *node)
{
	QcDirtyFile files[64];
	uint64_t	seq = 0;
	bool		more = true;
	QcRef		next;
	QcStatus	status = qc_ring_write(node->st, node->ring, &node->hand.files, &node->err);

	while (status == QC_OK && more)
	{
		uint32_t	n = qc_ring_take_dirty(node->st, node->ring, files, 64, &seq, &more);

		for (uint32_t i = 0; i < n && status == QC_OK; i++)
			status = qc_ring_sync_file(&node->hand.files, &files[i], &node->err);
	}
	if (status != QC_OK)
	{
		broken(line, node, "flush", status);
		return;
	}
	qc_ring_publish(node->ring, seq);
	for (QcRef ref = node->st->unsettled.head; ref != 0; ref = next)
	{
		QcUnsettled *unsettled = QC_AT(node->st, QcUnsettled, ref);

		next = unsettled->all.next;
		if (unsettled->xid == 0 && unsettled->decided == 0)
			qc_settle(node->st, unsettled, true, 0, 5000);
	}
}

static QcStatus
credit(LineNode *node, QcPlan *plan)
{
	QcLack		lack;
	QcExtend	extend;
	QcStatus	status;

	while ((status = qc_plan_credit(node->st, node->ring, plan, SEGMENT, &lack, &extend, &node->err)) == QC_BUSY)
	{
		if (lack == QC_LACK_LOG)
		{
			status = qc_log_extend_io(&node->hand.files, &extend, &node->err);
			if (status == QC_OK)
				qc_log_extended(node->st, &extend, SEGMENT);
		}
		else
			status = qc_ring_write(node->st, node->ring, &node->hand.files, &node->err);
		if (status != QC_OK)
			return status;
	}
	return status;
}

static QcStatus
log_plan(LineNode *node, QcPlan *plan)
{
	QcStatus	status = credit(node, plan);

	if (status != QC_OK)
		return status;
	qc_plan_sequence(node->st, node->ring, plan, SEGMENT, 2000000, 5000);
	return qc_plan_fill(node->st, node->ring, plan, &node->hand.files, &node->err);
}

/* Frames of the transaction's messages. */
static QcOp
push_op(Memory *memory, uint32_t txn, uint32_t queue, uint32_t count)
{
	QcOp		op = {.kind = QC_OP_PUSH, .partition = 100 + queue, .log = queue, .count = count};
	uint8_t    *frames = take(memory, (size_t) count * 200);
	uint8_t    *hashes = take(memory, (size_t) count * QC_HASH_SIZE);
	QcWriter	w;

	qc_writer_init(&w, frames, (size_t) count * 200);
	for (uint32_t i = 0; i < count; i++)
	{
		char		text[32];
		QcMessage	message = {.data = (uint8_t *) text};

		message.data_len = (uint32_t) snprintf(text, sizeof(text), "t%u.%u", txn, i);
		qc_store_u64(message.id, txn);
		qc_store_u64(message.id + 8, i + 1);
		qc_frame_put(&w, &message);
		qc_frame_hash(&message, hashes + (size_t) i * QC_HASH_SIZE);
	}
	assert(!w.full);
	op.frames = frames;
	op.frames_len = w.len;
	op.hashes = hashes;
	return op;
}

/* The WAL record of a joint push, and nearly always its commit record. */
static void
commit(Line *line, LineNode *node, const QcPlan *plan, uint32_t txn, Memory *memory)
{
	uint64_t	size = qc_plan_wal_size(plan);
	uint8_t    *body = take(memory, (size_t) size);
	bool		committed = !sim_chance(line->w, 10);
	QcWriter	w;
	uint64_t	lsn;

	qc_writer_init(&w, body, (size_t) size);
	qc_plan_wal_put(node->st, plan, &w);
	lsn = insert(line, node, QC_WAL_ENTRY, 0, plan->xid, body, w.len);
	if (sim_chance(line->w, 3))
		return;					/* neither has come yet, when the server dies */
	if (committed)
		lsn = insert(line, node, 0, txn, plan->xid, NULL, 0);
	qc_settle(node->st, QC_AT(node->st, QcUnsettled, plan->unsettled), committed, committed ? lsn : 0, 5000);
}

void
line_push(Line *line, LineNode *node, uint32_t queue, bool joint)
{
	Memory		memory = {.n = 0};
	uint32_t	txn = line->ntxns;
	uint32_t	count = 1 + (uint32_t) sim_below(line->w, 3);
	QcPlan		plan;
	QcOp		op;
	QcStatus	status;

	if (txn == LINE_TXNS)
		return;
	line->ntxns++;
	line->w->totals.transactions++;
	line->w->totals.messages += count;
	line->txns[txn] = (LineTxn)
	{
		queue, count, joint, node->timeline, node->lsn, 0
	};
	op = push_op(&memory, txn, queue, count);
	status = qc_plan_build(&plan, &op, 1, joint ? node->next_xid++ : 0, joint ? QC_ENTRY_CARRIED : 0, SEGMENT, take,
						   &memory, &node->err);
	if (status == QC_OK)
		status = log_plan(node, &plan);
	if (status != QC_OK)
		broken(line, node, "push", status);
	else if (joint)
		commit(line, node, &plan, txn, &memory);
	else if (sim_chance(line->w, 50))
		flush(line, node);
	while (memory.n > 0)
		free(memory.blocks[--memory.n]);
}

void
line_guard(Line *line, LineNode *node)
{
	uint8_t		buffer[QC_SMALL_BUFFER(4096)];
	uint8_t		body[QC_WALREC_MARK_SIZE];
	QcWalMark	mark = {node->st->directory_id, qc_epoch(node->st), node->st->seq, false, 0};
	QcConfirm	confirm = {.seq = node->st->seq, .timeline = node->timeline};
	QcSmallPlan small;
	QcWriter	w;
	uint32_t	decisions;
	QcStatus	status;

	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, &mark);
	confirm.lsn = insert(line, node, QC_WAL_BARRIER, 0, 0, body, w.len);
	qc_plan_small(&small, buffer, 4096);
	status = credit(node, &small.plan);
	if (status == QC_OK)
	{
		w = qc_plan_small_writer(&small);
		decisions = qc_unsettled_decisions(node->st, node->timeline, confirm.lsn, DECISIONS, &w);
		qc_effect_put(&w, QC_EFFECT_CONFIRM, &confirm, 0);
		qc_plan_small_done(&small, &w, decisions > 0 ? 2 : 1);
		qc_plan_sequence(node->st, node->ring, &small.plan, SEGMENT, 2000000, 5000);
		status = qc_plan_fill(node->st, node->ring, &small.plan, &node->hand.files, &node->err);
	}
	if (status != QC_OK)
	{
		broken(line, node, "guard", status);
		return;
	}
	flush(line, node);
	node->redo = confirm.lsn;
}

void
line_checkpoint(Line *line, LineNode *node, bool snapshot)
{
	line_guard(line, node);
	rows_take(&node->store.rows, node->st);
	node->store.mark = node->st->seq;
	node->store.there = true;
	if (!snapshot)
		return;
	copy_rows(&node->snapshots[1], &node->snapshots[0]);
	copy_rows(&node->snapshots[0], &node->store);
}

void
line_stop(Line *line, LineNode *node)
{
	QcWalMark	mark;
	uint8_t		body[QC_WALREC_MARK_SIZE];
	QcWriter	w;

	line_checkpoint(line, node, false);
	mark = (QcWalMark)
	{
		node->st->directory_id, qc_epoch(node->st), node->st->seq, false, 0
	};
	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, &mark);
	node->redo = insert(line, node, QC_WAL_BARRIER, 0, 0, body, w.len);
	line_die(node, false);
}
