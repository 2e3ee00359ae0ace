/*
 * delay.c
 *		The timer worker's third duty: delayed messages that are due go to the end of their partition.
 *
 * One entry holds the copies and the effects that take the originals out of their delay side queues, for messages of whatever queues,
 * in the order of their due times.  They are noted under the state lock and read without it; the entry is reserved only when
 * all of them still wait.  It travels in the WAL, and is seen when it is there: a transaction that consumes the copy may
 * survive in the WAL alone, and would answer for a message that still waits.  What cannot be moved now stays due and holds up only its own queue, a message that is damaged
 * only itself: after a failure the entries that follow hold messages of one queue each, until the fault is known.
 */
#include "pg/worker/timer.h"

#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/commit/commit.h"
#include "pg/commit/flush.h"
#include "pg/message/fetch.h"

#include "core/delivery/delay.h"

#define DUE_MAX		256			/* messages moved by one entry */
#define BYTES_MAX	(4 * 1024 * 1024)	/* ... and about as many bytes */
#define CLOCK_STEP	1024		/* timers armed anew per hold of the state lock */
#define PUT_OFF_US	10000000	/* until what failed is tried again */
#define LOST_US		600000000	/* ... and what is damaged */
#define APART		DUE_MAX		/* entries of one queue each after a failure: what it failed for is
								 * among the next DUE_MAX messages */

/* Messages that are moved together. */
typedef struct Moving
{
	uint32		apart;			/* so many entries hold messages of one queue only */
	bool		one_queue;		/* all of them are of one */
	uint32		n;
	QcDelayed	delayed[DUE_MAX];
	int			levels[DUE_MAX];	/* of compression */
	uint32		order[DUE_MAX]; /* by side queue */
} Moving;

/* The zstd level of a queue. */
static int
level_of(uint64 id)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, id);
	int			level = (int) queue->options.value[QC_OPT_COMPRESSION_LEVEL];

	return level < 0 ? qlog_compression_level : level;
}

/* Note what is due first.	State lock. */
static void
collect(Moving *moving)
{
	uint32		n = qc_delay_next(qlog_state, moving->delayed, DUE_MAX);

	moving->one_queue = true;
	for (moving->n = 0; moving->n < n; moving->n++)
	{
		bool		same = moving->delayed[moving->n].queue == moving->delayed[0].queue;

		if (!same && moving->apart > 0)
			break;
		moving->one_queue = moving->one_queue && same;
		moving->levels[moving->n] = level_of(moving->delayed[moving->n].queue);
	}
	if (moving->apart > 0 && n > 0)
		moving->apart--;
}

/* QlogCheck: none of them was moved or cancelled meanwhile, and their queue takes entries. State lock. */
static bool
still_due(void *context)
{
	const Moving *moving = context;

	for (uint32 i = 0; i < moving->n; i++)
	{
		const QcDelayed *delayed = &moving->delayed[i];

		if (!qc_delay_waits(qlog_state, delayed->side, delayed->position) ||
			qc_partition_by_id(qlog_state, delayed->target) == NULL)
			return false;
	}
	return true;
}

/* Read a message and put the operation that copies it. */
static QcStatus
put_copy(const Moving *moving, uint32 i, QcOp *op, QcError *err)
{
	const QcDelayed *delayed = &moving->delayed[i];
	QlogLocation	loc = {.partition = delayed->side, .position = delayed->position,
		.location = delayed->location};
	QcMessage	message;
	int64_t		created_at;
	QcStatus	status = qlog_fetch_try(&loc, &message, &created_at, err);
	uint8	   *frame;
	uint8	   *hash;
	QcWriter	w;

	if (status == QC_OK)
		status = qlog_fetch_movable(&message, err);
	if (status != QC_OK)
		return status;
	op->frames_len = qc_frame_size(&message);
	frame = palloc(op->frames_len);
	hash = palloc(QC_HASH_SIZE);
	qc_writer_init(&w, frame, op->frames_len);
	qc_frame_put(&w, &message);
	qc_frame_hash(&message, hash);
	op->kind = QC_OP_PUSH;
	op->moved = true;
	op->partition = delayed->target;
	op->log = delayed->location.log;
	op->level = moving->levels[i];
	op->count = 1;
	op->frames = frame;
	op->hashes = hash;
	return QC_OK;
}

/* Order of the messages by side queue, then as they are due. */
static int
compare_sides(const void *a, const void *b, void *arg)
{
	const QcDelayed *delayed = arg;
	uint32		x = *(const uint32 *) a;
	uint32		y = *(const uint32 *) b;

	if (delayed[x].side != delayed[y].side)
		return delayed[x].side < delayed[y].side ? -1 : 1;
	return x < y ? -1 : x > y;
}

/* The effect that takes n messages out of one side queue. */
static void
put_fire(const Moving *moving, const uint32 *order, uint32 n, QcOp *op)
{
	QcFire		fire = {.side = moving->delayed[order[0]].side};
	uint8	   *bytes;
	QcWriter	w;

	op->kind = QC_OP_EFFECT;
	op->effect_len = qc_effect_size(QC_EFFECT_FIRE, &fire, n);
	bytes = palloc(op->effect_len);
	qc_writer_init(&w, bytes, op->effect_len);
	qc_effect_put(&w, QC_EFFECT_FIRE, &fire, n);
	for (uint32 i = 0; i < n; i++)
	{
		QcFireItem	item = {.position = moving->delayed[order[i]].position};

		qc_effect_put_item(&w, QC_EFFECT_FIRE, &item);
	}
	op->effect = bytes;
}

/* The effects that take the messages out of their side queues; returns how many. */
static uint32
put_fires(Moving *moving, QcOp *ops)
{
	uint32		nops = 0;
	uint32		first = 0;

	for (uint32 i = 0; i < moving->n; i++)
		moving->order[i] = i;
	qsort_arg(moving->order, moving->n, sizeof(uint32), compare_sides, moving->delayed);
	for (uint32 i = 1; i <= moving->n; i++)
	{
		if (i < moving->n && moving->delayed[moving->order[i]].side == moving->delayed[moving->order[first]].side)
			continue;
		put_fire(moving, moving->order + first, i - first, &ops[nops++]);
		first = i;
	}
	return nops;
}

/* Read the messages; those behind a batch of large ones, or behind one that cannot be read, come next. */
static QcStatus
put_copies(Moving *moving, QcOp *ops, QcError *err)
{
	uint64		bytes = 0;

	for (uint32 i = 0; i < moving->n; i++)
	{
		QcStatus	status = put_copy(moving, i, &ops[i], err);

		if (status != QC_OK && i == 0)
		{
			/* One that is lost, or does not fit, holds up no other. */
			if (qlog_fetch_lost(status) || status == QC_LIMIT)
				moving->n = 1;
			return status;
		}
		bytes += status == QC_OK ? ops[i].frames_len : 0;
		if (status != QC_OK || bytes > BYTES_MAX)
			moving->n = status == QC_OK ? i + 1 : i;
	}
	return QC_OK;
}

/* Read and log what was noted; the messages stay where they are when that fails. */
static QcStatus
move(Moving *moving, uint64 seq, QcError *err)
{
	QcOp	   *ops = palloc0(2 * DUE_MAX * sizeof(QcOp));
	QcPlan	   *plan = palloc(sizeof(QcPlan));
	QcStatus	status;
	uint32		nops;

	if (!qlog_write_noerror(seq, err))
		return err->code;
	status = put_copies(moving, ops, err);
	QLOG_STOP("delay-after-read");
	if (status != QC_OK)
		return status;
	nops = moving->n + put_fires(moving, ops + moving->n);
	status = qlog_plan_build(plan, ops, nops, 0, QC_ENTRY_CARRIED, err);
	if (status != QC_OK)
		return status;
	status = qlog_commit_try_in_wal(plan, still_due, moving, err);
	if (status == QC_OK && plan->seq != 0)
		QLOG_STOP("delay-after-log");
	return status;
}

/* Look at these again after a while. */
static void
put_off(const Moving *moving, int64 delay)
{
	int64		monotonic = qlog_monotonic();

	qlog_lock_state();
	for (uint32 i = 0; i < moving->n; i++)
		qc_delay_put_off(qlog_state, moving->delayed[i].side, moving->delayed[i].position,
						 monotonic + delay, monotonic);
	qlog_unlock_state();
}

bool
qlog_move_delayed(QlogWorker *worker)
{
	static MemoryContext context = NULL;
	static Moving *moving = NULL;
	MemoryContext caller;
	QcError		err;
	uint64		seq;
	bool		more;

	if (moving == NULL)
	{
		moving = MemoryContextAllocZero(TopMemoryContext, sizeof(Moving));
		context = AllocSetContextCreate(TopMemoryContext, "qlog delayed", ALLOCSET_DEFAULT_SIZES);
	}
	qlog_lock_state();
	more = qc_delay_clock(qlog_state, qlog_now(), qlog_monotonic(), CLOCK_STEP);
	collect(moving);
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (moving->n == 0)
		return more;
	qlog_worker_state(worker, "delayed messages");
	qc_error_clear(&err);
	caller = MemoryContextSwitchTo(context);
	if (move(moving, seq, &err) != QC_OK)
	{
		/* Which queue it is is found out before any of them has to wait. */
		if (!moving->one_queue && moving->n > 1)
			moving->apart = APART;
		else
			put_off(moving, moving->n == 1 && qlog_fetch_lost(err.code) ? LOST_US : PUT_OFF_US);
		qlog_worker_error(worker, &err, "could not deliver a delayed message");
	}
	else
		qlog_worker_error(worker, NULL, NULL);
	MemoryContextSwitchTo(caller);
	MemoryContextReset(context);
	return true;
}
