/*
 * refusals.c
 *		The table of the queues that have refused pushes (refusals.h).
 */
#include "pg/shared/refusals.h"

#include "storage/spin.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#define SETS	128				/* the id of a queue selects one set */
#define WAYS	8				/* slots of a set */

/* A place in the table. */
typedef struct RefusalSlot
{
	uint64		queue;			/* 0 = free */
	uint64		pushed;			/* the queue's count of messages at these refusals */
	QlogRefusals refusals;
} RefusalSlot;

/* The shared table. */
typedef struct RefusalTable
{
	slock_t		mutex;
	RefusalSlot slots[SETS][WAYS];
} RefusalTable;

static RefusalTable *table;

Size
qlog_refusals_size(void)
{
	return sizeof(RefusalTable);
}

void
qlog_refusals_init(void *block, bool fresh)
{
	table = block;
	if (!fresh)
		return;
	memset(table, 0, sizeof(*table));
	SpinLockInit(&table->mutex);
}

/* Return the queue's slot, or else the one of its set that was unused for longest. The caller holds the mutex. */
static RefusalSlot *
refusals_slot(uint64 queue)
{
	RefusalSlot *set = table->slots[queue % SETS];
	RefusalSlot *oldest = set;

	for (RefusalSlot *slot = set; slot < set + WAYS; slot++)
	{
		if (slot->queue == queue)
			return slot;
		if (slot->refusals.last_at < oldest->refusals.last_at)
			oldest = slot;
	}
	return oldest;
}

/* Return how many messages a queue has accepted, or 0 if it is gone. */
static uint64
refusals_pushed(uint64 id)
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
qlog_refusals_count(uint64 queue, uint64 bytes)
{
	uint64		pushed = refusals_pushed(queue);
	int64		now = qlog_monotonic();
	RefusalSlot *slot;

	SpinLockAcquire(&table->mutex);
	slot = refusals_slot(queue);
	if (slot->queue != queue || slot->pushed != pushed)
		*slot = (RefusalSlot) {.queue = queue, .pushed = pushed};
	slot->refusals.last_at = now;
	slot->refusals.count++;
	slot->refusals.bytes = bytes;
	SpinLockRelease(&table->mutex);
}

QlogRefusals
qlog_refusals_of(uint64 queue)
{
	RefusalSlot slot;

	SpinLockAcquire(&table->mutex);
	slot = *refusals_slot(queue);
	SpinLockRelease(&table->mutex);
	if (slot.queue != queue || slot.pushed != refusals_pushed(queue))
		return (QlogRefusals) {0};
	return slot.refusals;
}
