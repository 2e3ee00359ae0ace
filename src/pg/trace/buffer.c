/*
 * buffer.c
 *		The ring of encoded trace events in shared memory (buffer.h).
 */
#include "pg/trace/buffer.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

#include "core/format/trace.h"

#define UNSAMPLED_SLOTS 8192

/* The bytes [tail, head) are whole events. Both numbers only grow. */
typedef struct TraceRing
{
	LWLock		lock;
	uint64		head;
	uint64		tail;
	uint64		events;
	uint64		dropped;
	QlogTraceMark mark;
	pg_atomic_uint64 unsampled[UNSAMPLED_SLOTS];	/* lease ids, which are random */
	uint8		bytes[QLOG_TRACE_BUFFER_SIZE];	/* untouched until a queue is traced */
} TraceRing;

static TraceRing *ring;

Size
qlog_trace_buffer_size(void)
{
	return sizeof(TraceRing);
}

/* Attach to the ring, and initialize it if it is fresh. */
void
qlog_trace_buffer_init(void *block, bool fresh)
{
	ring = block;
	if (fresh)
	{
		memset(ring, 0, offsetof(TraceRing, unsampled));
		LWLockInitialize(&ring->lock, qlog_new_tranche("QlogTrace"));
		for (int i = 0; i < UNSAMPLED_SLOTS; i++)
			pg_atomic_init_u64(&ring->unsampled[i], 0);
	}
}

/* The writer is woken by the first event, to start its clock, and again by a full block. */
void
qlog_trace_buffer_append(const uint8 *event, Size len)
{
	uint64		used;

	Assert(!qlog_holds_state());
	LWLockAcquire(&ring->lock, LW_EXCLUSIVE);
	used = ring->head - ring->tail;
	ring->events++;
	if (used + len > QLOG_TRACE_BUFFER_SIZE)
		ring->dropped++;
	else
	{
		Size		at = ring->head % QLOG_TRACE_BUFFER_SIZE;
		Size		first = Min(len, QLOG_TRACE_BUFFER_SIZE - at);

		memcpy(ring->bytes + at, event, first);
		memcpy(ring->bytes, event + first, len - first);
		ring->head += len;
	}
	LWLockRelease(&ring->lock);
	if (used == 0 || (used < QC_TRACE_RAW_MAX && used + len >= QC_TRACE_RAW_MAX))
		qlog_worker_wake(QLOG_WORKER_SWEEPER);
}

void
qlog_trace_buffer_drop(void)
{
	LWLockAcquire(&ring->lock, LW_EXCLUSIVE);
	ring->events++;
	ring->dropped++;
	LWLockRelease(&ring->lock);
}

QlogTraceFigures
qlog_trace_buffer_figures(void)
{
	QlogTraceFigures figures;

	LWLockAcquire(&ring->lock, LW_SHARED);
	figures = (QlogTraceFigures) {ring->events, ring->dropped, ring->head - ring->tail, ring->mark};
	LWLockRelease(&ring->lock);
	return figures;
}

/* Copy the oldest bytes. The caller holds the lock, or is the writer, who alone can free them. */
static void
buffer_copy_oldest(uint8 *out, Size len)
{
	Size		at = ring->tail % QLOG_TRACE_BUFFER_SIZE;
	Size		first = Min(len, QLOG_TRACE_BUFFER_SIZE - at);

	memcpy(out, ring->bytes + at, first);
	memcpy(out + first, ring->bytes, len - first);
}

Size
qlog_trace_buffer_peek(uint8 *out, Size max)
{
	Size		len = qlog_trace_buffer_figures().buffered;

	len = Min(len, max);
	buffer_copy_oldest(out, len);
	return len;
}

void
qlog_trace_buffer_advance(Size len, uint32 lost, QlogTraceMark mark)
{
	LWLockAcquire(&ring->lock, LW_EXCLUSIVE);
	Assert(len <= ring->head - ring->tail);
	ring->tail += len;
	ring->dropped += lost;
	ring->mark = mark;
	LWLockRelease(&ring->lock);
}

uint8 *
qlog_trace_buffer_copy(Size *len, QlogTraceMark *mark)
{
	uint8	   *copy = palloc(QLOG_TRACE_BUFFER_SIZE);

	LWLockAcquire(&ring->lock, LW_SHARED);
	*len = ring->head - ring->tail;
	*mark = ring->mark;
	buffer_copy_oldest(copy, *len);
	LWLockRelease(&ring->lock);
	return copy;
}

void
qlog_trace_set_unsampled(uint64 lease)
{
	pg_atomic_write_u64(&ring->unsampled[lease % UNSAMPLED_SLOTS], lease);
}

bool
qlog_trace_is_unsampled(uint64 lease)
{
	return pg_atomic_read_u64(&ring->unsampled[lease % UNSAMPLED_SLOTS]) == lease;
}
