/*
 * dedup.c
 *		The table of dedup ids (dedup.h).
 */
#include "core/state/dedup.h"

#include <assert.h>
#include <string.h>

#include "core/state/clock.h"

#define SEQ_MASK UINT64_C(0x3fffffffffffffff)

_Static_assert(sizeof(QcDedup) <= 64, "dedup entry");

/* The hash is as good as random: some of its bits choose the bucket. */
static QcRef *
dedup_bucket(QcState *st, uint64_t partition, const uint8_t *hash)
{
	return qc_table_bucket(st, &st->dedups, qc_load_u64(hash) ^ qc_hash_id(partition));
}

/*
 * Has a settled record left its queue's window? Lengthening the window does not revive a record
 * (QC_OPT_DEDUP_SINCE). `queue` is NULL if the partition is gone.
 */
static bool
dedup_has_expired(const QcState *st, const QcQueue *queue, const QcDedup *dedup, int64_t now, int64_t window)
{
	int64_t		pushed_at = qc_clock_told(st, dedup->pushed_at, now);

	if (dedup->state != QC_DEDUP_SETTLED)
		return false;
	return now - pushed_at >= window ||
		(queue != NULL && pushed_at < queue->options.value[QC_OPT_DEDUP_SINCE]);
}

int64_t
qc_dedup_since(const QcQueue *queue, int64_t now)
{
	int64_t		since = now - queue->options.value[QC_OPT_DEDUP_WINDOW] + 1;
	int64_t		low_water = queue->options.value[QC_OPT_DEDUP_SINCE];

	return since > low_water ? since : low_water;
}

QcDedup *
qc_dedup_find(QcState *st, uint64_t partition, const uint8_t *hash, int64_t now, int64_t window)
{
	QcDedup    *dedup = QC_AT(st, QcDedup, *dedup_bucket(st, partition, hash));

	qc_assert_locked(st);
	for (; dedup != NULL; dedup = QC_AT(st, QcDedup, dedup->next))
	{
		if (dedup->partition == partition && memcmp(dedup->hash, hash, QC_HASH_SIZE) == 0)
			return dedup_has_expired(st, qc_partition_queue(st, partition), dedup, now, window) ? NULL : dedup;
	}
	return NULL;
}

QcRef
qc_dedup_claim(QcState *st, uint64_t partition, const uint8_t *hash, const uint8_t *id)
{
	QcRef		ref = qc_mem_alloc(&st->mem, QC_CLASS_DEDUP);
	QcDedup    *dedup = QC_AT(st, QcDedup, ref);
	QcRef	   *bucket = dedup_bucket(st, partition, hash);

	qc_assert_exclusive(st);
	if (dedup == NULL)
		return 0;
	memcpy(dedup->hash, hash, QC_HASH_SIZE);
	memcpy(dedup->id, id, QC_ID_SIZE);
	dedup->partition = partition;
	dedup->state = QC_DEDUP_CLAIMED;
	dedup->next = *bucket;
	*bucket = ref;
	st->dedups.count++;
	return ref;
}

/* Remove a record from the hash table and free it. The caller sees to the list that it is in. */
static void
dedup_free(QcState *st, QcRef ref)
{
	QcDedup    *dedup = QC_AT(st, QcDedup, ref);
	QcRef	   *at = dedup_bucket(st, dedup->partition, dedup->hash);

	qc_assert_exclusive(st);
	qc_assert(st->dedups.count > 0);
	while (*at != ref)
	{
		assert(*at != 0);
		at = &QC_AT(st, QcDedup, *at)->next;
	}
	*at = dedup->next;
	st->dedups.count--;
	qc_mem_free(&st->mem, QC_CLASS_DEDUP, ref);
}

void
qc_dedup_unclaim(QcState *st, QcRef ref)
{
	assert(QC_AT(st, QcDedup, ref)->state == QC_DEDUP_CLAIMED);
	dedup_free(st, ref);
}

int64_t
qc_dedup_time(const uint8_t *id, int64_t created_at)
{
	int64_t		made = qc_id_time(id);

	return made < created_at ? made : created_at;
}

void
qc_dedup_sequenced(QcState *st, QcUnsettled *unsettled, QcRef ref, int64_t created_at)
{
	QcDedup    *dedup = QC_AT(st, QcDedup, ref);
	QcPartition *partition = qc_partition_by_id(st, dedup->partition);

	assert(dedup->state == QC_DEDUP_CLAIMED);
	qc_assert_exclusive(st);
	dedup->state = QC_DEDUP_UNSETTLED;
	dedup->seq = unsettled->seq & SEQ_MASK;
	dedup->pushed_at = qc_dedup_time(dedup->id, created_at);
	dedup->link = unsettled->dedups;
	unsettled->dedups = ref;
	if (partition != NULL)
		qc_dedup_note(st, QC_AT(st, QcQueue, partition->queue), created_at);
}

void
qc_dedup_note(QcState *st, QcQueue *queue, int64_t created_at)
{
	QcLog	   *log = qc_log_by_id(st, queue->log_id);

	queue->last_dedup = created_at;
	if (log != NULL && created_at > log->last_dedup)
		log->last_dedup = created_at;
}

bool
qc_dedup_wanted(const QcLog *log, int64_t newest)
{
	return log->last_dedup != 0 && newest >= log->dedup_since;
}

void
qc_dedup_forget(QcState *st, uint64_t partition, const uint8_t *hash, const uint8_t *id,
				int64_t now, int64_t window)
{
	QcDedup    *dedup = qc_dedup_find(st, partition, hash, now, window);

	/* Outside of any window; the sweep frees it when its turn comes. */
	if (dedup != NULL && dedup->state == QC_DEDUP_SETTLED && memcmp(dedup->id, id, QC_ID_SIZE) == 0)
		dedup->pushed_at = 0;
}

/* Mark a record as settled and append it to its queue's list. */
static void
dedup_append_settled(QcState *st, QcQueue *queue, QcRef ref)
{
	QcDedup    *dedup = QC_AT(st, QcDedup, ref);

	qc_assert(dedup->state != QC_DEDUP_SETTLED);
	dedup->state = QC_DEDUP_SETTLED;
	dedup->link = 0;
	if (queue->dedups.tail == 0)
		queue->dedups.head = ref;
	else
		QC_AT(st, QcDedup, queue->dedups.tail)->link = ref;
	queue->dedups.tail = ref;
}

void
qc_dedup_settle(QcState *st, QcUnsettled *unsettled, bool committed)
{
	QcRef		next;

	qc_assert_exclusive(st);
	for (QcRef ref = unsettled->dedups; ref != 0; ref = next)
	{
		QcDedup    *dedup = QC_AT(st, QcDedup, ref);
		QcQueue    *queue = qc_partition_queue(st, dedup->partition);	/* a delayed one's may sleep */

		assert(dedup->state == QC_DEDUP_UNSETTLED);
		next = dedup->link;
		if (committed && queue != NULL)
			dedup_append_settled(st, queue, ref);
		else
			dedup_free(st, ref);
	}
	unsettled->dedups = 0;
}

static void
dedup_free_oldest(QcState *st, QcQueue *queue)
{
	QcRef		ref = queue->dedups.head;

	qc_assert(QC_AT(st, QcDedup, ref)->state == QC_DEDUP_SETTLED);
	queue->dedups.head = QC_AT(st, QcDedup, ref)->link;
	if (queue->dedups.head == 0)
		queue->dedups.tail = 0;
	dedup_free(st, ref);
}

/* Free up to `budget` expired records of a queue, oldest first, and return their number. */
static uint32_t
dedup_expire_queue(QcState *st, QcQueue *queue, int64_t now, uint32_t budget)
{
	int64_t		window = queue->options.value[QC_OPT_DEDUP_WINDOW];
	uint32_t	n = 0;

	while (n < budget && queue->dedups.head != 0 &&
		   dedup_has_expired(st, queue, QC_AT(st, QcDedup, queue->dedups.head), now, window))
	{
		dedup_free_oldest(st, queue);
		n++;
	}
	return n;
}

bool
qc_dedup_sweep(QcState *st, int64_t now, uint32_t budget)
{
	QcQueue    *queue = qc_queue_by_id(st, st->dedup_queue);
	uint32_t	freed = 0;

	/* Once over all queues at most. */
	for (uint32_t i = 0; i < st->queue_ids.count && budget > 0 && st->dedups.count > 0; i++)
	{
		uint32_t	n;

		if (queue == NULL)
			queue = QC_AT(st, QcQueue, st->queues.head);
		n = dedup_expire_queue(st, queue, now, budget);
		freed += n;
		budget -= n < budget ? n + 1 : budget;
		queue = QC_AT(st, QcQueue, queue->all.next);
	}
	st->dedup_queue = queue == NULL ? 0 : queue->id;
	return freed > 0;
}

bool
qc_dedup_free_all(QcState *st, QcQueue *queue, uint32_t budget)
{
	qc_assert_exclusive(st);
	while (queue->dedups.head != 0)
	{
		if (budget-- == 0)
			return true;
		dedup_free_oldest(st, queue);
	}
	return false;
}

bool
qc_dedup_load(QcState *st, QcQueue *queue, uint64_t partition, const uint8_t *hash,
			  const uint8_t *id, int64_t created_at, uint64_t place)
{
	QcRef		ref;

	/* A redriven message is in the log several times, but took only one record while it lived. */
	for (QcDedup *known = QC_AT(st, QcDedup, *dedup_bucket(st, partition, hash)); known != NULL;
		 known = QC_AT(st, QcDedup, known->next))
	{
		if (known->partition == partition && memcmp(known->hash, hash, QC_HASH_SIZE) == 0 &&
			memcmp(known->id, id, QC_ID_SIZE) == 0)
		{
			/* A delayed message has moved into its partition. */
			if (known->seq % 2 == 1)
				known->seq = place & SEQ_MASK;
			return true;
		}
	}
	ref = qc_dedup_claim(st, partition, hash, id);
	if (ref == 0)
		return false;
	QC_AT(st, QcDedup, ref)->seq = place & SEQ_MASK;
	QC_AT(st, QcDedup, ref)->pushed_at = qc_dedup_time(id, created_at);
	dedup_append_settled(st, queue, ref);
	return true;
}
