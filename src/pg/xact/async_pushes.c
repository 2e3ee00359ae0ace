/*
 * async_pushes.c
 *		The notes on asynchronous pushes that a crash could still lose (async_pushes.h).
 *
 * A note matters for a second at most, so a small table is enough for any number of queues. A queue has one place in it.
 * If another queue's note still matters there, the two are merged into a note for every queue of that place. That may
 * cost a needless sync, but never leaves one out.
 */
#include "pg/xact/async_pushes.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "common/hashfn.h"
#include "storage/spin.h"

#include "pg/log/flush.h"
#include "pg/shared/shmem.h"
#include "pg/xact/keyed.h"
#include "pg/xact/stage.h"

#include "core/state/travel.h"

#define NOTES		4096
#define ANY_QUEUE	0

/* The newest asynchronous pushes to a queue. */
typedef struct Note
{
	slock_t		lock;
	uint64		queue;
	uint64		seq;			/* of a queue-only entry that does not travel */
	XLogRecPtr	lsn;			/* the end of a joint transaction's commit record */
} Note;

static Note *notes;

/* The queues to which this asynchronous transaction pushes. COMMIT cannot read the staged work, which may be in a file. */
static uint64 *queues;
static uint32 nqueues;

Size
qlog_async_pushes_size(void)
{
	return NOTES * sizeof(Note);
}

void
qlog_async_pushes_init(void *block, bool fresh)
{
	notes = block;
	if (!fresh)
		return;
	memset(notes, 0, qlog_async_pushes_size());
	for (int i = 0; i < NOTES; i++)
		SpinLockInit(&notes[i].lock);
}

static Note *
async_note_of(uint64 queue)
{
	return &notes[murmurhash32((uint32) queue) % NOTES];
}

/* Return the queue to which a staged operation pushes, or 0. */
static uint64
async_pushed_queue(uint32 number)
{
	const QlogStaged *staged = qlog_stage_op(number);
	bool		is_push = staged->op.kind == QC_OP_PUSH || staged->op.kind == QC_OP_DELAY;

	return is_push && qlog_staged_survives(staged) ? staged->queue : 0;
}

/* Fill `queues`. The first queue is not entered in `listed`, which spares most transactions that index. */
static void
async_list_queues(void)
{
	QlogKeyed	listed = {0};
	uint32		max = 0;

	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		uint64		queue = async_pushed_queue(i);

		if (queue == 0 || (nqueues > 0 && (queue == queues[0] || qlog_keyed_find(&listed, &queue) != NULL)))
			continue;
		if (nqueues > 0)
			qlog_keyed_add(&listed, &queue, sizeof(uint64), sizeof(uint64));
		queues = qlog_stage_grow(queues, nqueues, &max, sizeof(uint64), 1);
		queues[nqueues++] = queue;
	}
}

/* Return a copy of the note for a queue, without what is durable by now. */
static Note
async_read_note(uint64 queue)
{
	Note	   *note = async_note_of(queue);
	Note		copy = {0};

	/*
	 * A place that has never had a note needs no lock. An earlier commit has returned, so its note
	 * shows.
	 */
	if (note->seq == 0 && note->lsn == InvalidXLogRecPtr)
		return copy;
	SpinLockAcquire(&note->lock);
	if (note->queue == queue || note->queue == ANY_QUEUE)
		copy = *note;
	SpinLockRelease(&note->lock);
	if (copy.seq <= qc_ring_durable(qlog_ring))
		copy.seq = 0;
	if (copy.lsn <= GetFlushRecPtr(NULL))
		copy.lsn = InvalidXLogRecPtr;
	return copy;
}

/* Make the earlier pushes to one of the transaction's queues durable, unless its own commit will do that. */
static void
async_follow_queue(uint64 id, const QcPlan *queue_only)
{
	Note		earlier = async_read_note(id);
	const QcQueue *queue;
	bool		is_local;
	bool		in_wal;

	/* A commit record follows all earlier ones. */
	if (queue_only == NULL)
		earlier.lsn = InvalidXLogRecPtr;
	if (earlier.seq == 0 && earlier.lsn == InvalidXLogRecPtr)
		return;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	is_local = queue != NULL && !qc_queue_travels(qlog_state, queue);
	in_wal = queue_only == NULL || qc_plan_would_travel(qlog_state, queue_only);
	qlog_unlock_state();

	/* An entry that only our log has follows all earlier entries there. */
	if (earlier.seq != 0 && in_wal)
		qlog_flush(earlier.seq);

	/*
	 * This holds for an entry that travels too, because our log may have it before the WAL is
	 * flushed.
	 */
	if (earlier.lsn != InvalidXLogRecPtr && is_local)
		XLogFlush(earlier.lsn);
}

void
qlog_async_pushes_pre_commit(const QcPlan *queue_only)
{
	uint64		last = 0;

	if (synchronous_commit == SYNCHRONOUS_COMMIT_OFF)
	{
		async_list_queues();
		return;
	}
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		uint64		queue = async_pushed_queue(i);

		if (queue == 0 || queue == last)
			continue;
		async_follow_queue(queue, queue_only);
		last = queue;
	}
}

void
qlog_async_pushes_commit(const QcPlan *queue_only)
{
	uint64		durable;
	XLogRecPtr	flushed;

	/* An entry that travels is in both media, so a sync of either covers it. */
	if (nqueues == 0 || (queue_only != NULL && queue_only->travels))
		return;
	durable = qc_ring_durable(qlog_ring);
	flushed = GetFlushRecPtr(NULL);
	for (uint32 i = 0; i < nqueues; i++)
	{
		Note	   *note = async_note_of(queues[i]);
		bool		still_matters;

		SpinLockAcquire(&note->lock);
		still_matters = note->seq > durable || note->lsn > flushed;
		note->queue = still_matters && note->queue != queues[i] ? ANY_QUEUE : queues[i];
		if (queue_only != NULL)
			note->seq = Max(note->seq, queue_only->seq);
		else
			note->lsn = Max(note->lsn, XactLastCommitEnd);
		SpinLockRelease(&note->lock);
	}
}

void
qlog_async_pushes_reset(void)
{
	queues = NULL;
	nqueues = 0;
}
