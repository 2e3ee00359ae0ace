/*
 * buffer.c
 *		The ring of records in shared memory (buffer.h).
 */
#include "pg/capture/buffer.h"

#include "storage/ipc.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#define HOLD_BYTES		((Size) 64 * 1024)	/* that one hold of the lock appends */
#define EVERYDAY_ROOM	(QLOG_BUFFER_SIZE / 4 * 3)	/* a flood of successes must not push out the
													 * failures */

/* The buffer. */
typedef struct SharedBuffer
{
	LWLock		lock;
	QlogBufferFigures figures;
	uint64		reach;			/* the head after the last append */
	bool		has_undurable;
	pg_atomic_uint32 processes;
	uint8		bytes[QLOG_BUFFER_SIZE];
} SharedBuffer;

static SharedBuffer *buffer;
static bool has_joined;

Size
qlog_buffer_size(void)
{
	return sizeof(SharedBuffer);
}

void
qlog_buffer_init(void *block, bool fresh)
{
	buffer = block;
	if (fresh)
	{
		memset(buffer, 0, offsetof(SharedBuffer, bytes));
		LWLockInitialize(&buffer->lock, qlog_new_tranche("QlogHistory"));
		pg_atomic_init_u32(&buffer->processes, 0);
	}
}

/* The caller holds the lock. */
static void
buffer_note_lost(uint64 rows, QcPastGap gap)
{
	QcPastGap  *lost = &buffer->figures.lost;

	buffer->figures.dropped += rows;
	if (lost->queues == 0)
		*lost = gap;
	else if (gap.queues != 0)
		*lost = (QcPastGap) {QC_GAP_DROPPED, lost->queues | gap.queues, Min(lost->since, gap.since), Max(lost->until, gap.until)};
}

/* The caller holds the lock. */
static void
buffer_append_record(const QlogRecord *record)
{
	QlogBufferFigures *figures = &buffer->figures;
	Size		needed = figures->head - figures->tail + record->size;
	Size		at = figures->head % QLOG_BUFFER_SIZE;
	Size		first = Min(record->size, QLOG_BUFFER_SIZE - at);

	figures->rows += record->njobs;
	if (needed > EVERYDAY_ROOM && (needed > QLOG_BUFFER_SIZE || qlog_record_is_everyday(record)))
	{
		buffer_note_lost(record->njobs, (QcPastGap) {QC_GAP_DROPPED, qc_past_queue_bit(record->queue), record->at, record->at});
		return;
	}
	memcpy(buffer->bytes + at, record, first);
	if (first < record->size)
		memcpy(buffer->bytes, (const uint8 *) record + first, record->size - first);
	buffer->reach = figures->head += record->size;
}

/* The sweeper is woken by the first record, to start its clock, and again once there is much to file. */
void
qlog_buffer_append(const uint8 *records, Size len, bool is_durable)
{
	for (Size at = 0; at < len;)
	{
		Size		before;
		Size		after;

		LWLockAcquire(&buffer->lock, LW_EXCLUSIVE);
		before = buffer->figures.head - buffer->figures.tail;
		for (Size end = Min(len, at + HOLD_BYTES); at < end; at += ((const QlogRecord *) (records + at))->size)
			buffer_append_record((const QlogRecord *) (records + at));
		after = buffer->figures.head - buffer->figures.tail;
		buffer->has_undurable |= !is_durable;
		LWLockRelease(&buffer->lock);
		if (before == 0 || (before < QLOG_BUFFER_WORTH_FILING && after >= QLOG_BUFFER_WORTH_FILING))
			qlog_worker_wake(QLOG_WORKER_SWEEPER);
	}
}

void
qlog_buffer_drop(uint64 rows, QcPastGap gap)
{
	LWLockAcquire(&buffer->lock, LW_EXCLUSIVE);
	buffer_note_lost(rows, gap);
	LWLockRelease(&buffer->lock);
}

QlogBufferFigures
qlog_buffer_figures(void)
{
	QlogBufferFigures figures;

	LWLockAcquire(&buffer->lock, LW_SHARED);
	figures = buffer->figures;
	LWLockRelease(&buffer->lock);
	return figures;
}

/* The copy takes no lock, so that no ack waits for it. Afterwards it checks that no append has come round to these bytes. */
bool
qlog_buffer_copy(uint8 *out, uint64 from, Size len)
{
	Size		at = from % QLOG_BUFFER_SIZE;
	Size		first = Min(len, QLOG_BUFFER_SIZE - at);
	bool		is_intact;

	memcpy(out, buffer->bytes + at, first);
	memcpy(out + first, buffer->bytes, len - first);
	LWLockAcquire(&buffer->lock, LW_SHARED);
	is_intact = buffer->reach <= from + QLOG_BUFFER_SIZE;
	LWLockRelease(&buffer->lock);
	return is_intact;
}

int64
qlog_buffer_first_time(void)
{
	QlogBufferFigures figures = qlog_buffer_figures();
	QlogRecord	first = {.at = PG_INT64_MAX};

	if (figures.head > figures.tail)
		(void) qlog_buffer_copy((uint8 *) &first, figures.tail, sizeof(first));
	return first.at;
}

/* An empty buffer begins again at its start, so that a quiet server touches only the first pages. */
void
qlog_buffer_advance(Size len)
{
	QlogBufferFigures *figures = &buffer->figures;

	LWLockAcquire(&buffer->lock, LW_EXCLUSIVE);
	Assert(len <= figures->head - figures->tail);
	figures->tail += len;
	if (figures->tail == figures->head)
		figures->tail = figures->head = TYPEALIGN64(QLOG_BUFFER_SIZE, figures->head);
	LWLockRelease(&buffer->lock);
}

void
qlog_buffer_forget_lost(const QlogBufferFigures *figures)
{
	LWLockAcquire(&buffer->lock, LW_EXCLUSIVE);
	if (buffer->figures.dropped == figures->dropped)
		buffer->figures.lost.queues = 0;
	LWLockRelease(&buffer->lock);
}

bool
qlog_buffer_take_undurable(void)
{
	bool		has_undurable;

	LWLockAcquire(&buffer->lock, LW_EXCLUSIVE);
	has_undurable = buffer->has_undurable;
	buffer->has_undurable = false;
	LWLockRelease(&buffer->lock);
	return has_undurable;
}

/* This runs after the last transaction of the process has ended. */
static void
buffer_leave(int code, Datum arg)
{
	(void) code;
	(void) arg;
	pg_atomic_fetch_sub_u32(&buffer->processes, 1);
}

void
qlog_buffer_join(void)
{
	if (has_joined)
		return;
	on_shmem_exit(buffer_leave, 0);
	pg_atomic_fetch_add_u32(&buffer->processes, 1);
	has_joined = true;
}

bool
qlog_buffer_has_others(void)
{
	return pg_atomic_read_u32(&buffer->processes) > (has_joined ? 1 : 0);
}
