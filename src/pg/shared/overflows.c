/*
 * overflows.c
 *		The table of the queues that have refused pushes (overflows.h).
 */
#include "pg/shared/overflows.h"

#include "storage/spin.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define SETS	128				/* the id of a queue selects one set */
#define WAYS	8				/* slots of a set */

/* A place in the table. */
typedef struct OverflowSlot
{
	uint64		queue;			/* 0 = free */
	uint64		pushed;			/* the queue's count of messages at these refusals */
	QlogOverflows overflows;
} OverflowSlot;

/* The shared table. */
typedef struct OverflowTable
{
	slock_t		mutex;
	OverflowSlot slots[SETS][WAYS];
} OverflowTable;

static OverflowTable *table;

Size
qlog_overflows_size(void)
{
	return sizeof(OverflowTable);
}

void
qlog_overflows_init(void *block, bool fresh)
{
	table = block;
	if (!fresh)
		return;
	memset(table, 0, sizeof(*table));
	SpinLockInit(&table->mutex);
}

/* Return the queue's slot, or else the one of its set that was unused for longest. The caller holds the mutex. */
static OverflowSlot *
overflows_slot(uint64 queue)
{
	OverflowSlot *set = table->slots[queue % SETS];
	OverflowSlot *oldest = set;

	for (OverflowSlot *slot = set; slot < set + WAYS; slot++)
	{
		if (slot->queue == queue)
			return slot;
		if (slot->overflows.last_at < oldest->overflows.last_at)
			oldest = slot;
	}
	return oldest;
}

/* Return how many messages a queue has accepted, or 0 if it is gone. */
static uint64
overflows_pushed(uint64 id)
{
	const QcQueue *queue;
	uint64		pushed;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	pushed = queue == NULL ? 0 : queue->pushed;
	qlog_unlock_state();
	return pushed;
}

void
qlog_overflows_count(uint64 queue, uint64 bytes)
{
	uint64		pushed = overflows_pushed(queue);
	int64		now = qlog_monotonic();
	OverflowSlot *slot;

	SpinLockAcquire(&table->mutex);
	slot = overflows_slot(queue);
	if (slot->queue != queue || slot->pushed != pushed)
		*slot = (OverflowSlot) {.queue = queue, .pushed = pushed};
	slot->overflows.last_at = now;
	slot->overflows.count++;
	slot->overflows.bytes = bytes;
	SpinLockRelease(&table->mutex);
}

QlogOverflows
qlog_overflows_of(uint64 queue)
{
	OverflowSlot slot;

	SpinLockAcquire(&table->mutex);
	slot = *overflows_slot(queue);
	SpinLockRelease(&table->mutex);
	if (slot.queue != queue || slot.pushed != overflows_pushed(queue))
		return (QlogOverflows) {0};
	return slot.overflows;
}
