/*
 * volume.c
 *		The bytes of messages per group and per queue (see volume.h).
 */
#include "core/delivery/volume.h"

#include <assert.h>

#include "core/state/index.h"

/* Return bytes * n / of, rounded down and at most `bytes`. */
static uint64_t
volume_share(uint64_t bytes, uint64_t n, uint64_t of)
{
	uint64_t	part;

	if (n >= of)
		return bytes;
	part = (uint64_t) ((double) bytes / (double) of * (double) n);
	return part < bytes ? part : bytes;
}

/*
 * Estimate the bytes of n messages from an earlier count. Fewer messages get a proportional share;
 * additional ones get the queue's average size.
 */
static uint64_t
volume_estimate(const QcQueue *queue, QcVolume volume, uint64_t n)
{
	if (n <= volume.count)
		return n == 0 ? 0 : volume_share(volume.bytes, n, volume.count);
	if (queue->pushed_count == 0)
		return volume.bytes;
	return volume.bytes + queue->pushed_bytes / queue->pushed_count * (n - volume.count);
}

/* Dead and delayed messages. */
static uint64_t
volume_side_messages(const QcQueue *queue)
{
	return queue->dead + queue->delayed;
}

uint64_t
qc_volume_unread(const QcState *st, const QcQueue *queue)
{
	uint64_t	most = 0;

	qc_assert_locked(st);
	for (const QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		uint64_t	bytes = volume_estimate(queue, group->volume, qc_group_lag(group));

		if (group->state == QC_GROUP_LIVE && bytes > most)
			most = bytes;
	}
	return most;
}

uint64_t
qc_volume_queue(const QcState *st, const QcQueue *queue)
{
	return qc_volume_unread(st, queue) + volume_estimate(queue, queue->sides, volume_side_messages(queue)) +
		queue->unsettled_bytes + queue->credited_bytes;
}

uint64_t
qc_volume_kept(const QcQueue *queue)
{
	return volume_estimate(queue, queue->kept, queue->visible);
}

static void
volume_rescale(QcVolume *volume, const QcQueue *queue, uint64_t n)
{
	volume->bytes = volume_estimate(queue, *volume, n);
	volume->count = n;
}

void
qc_volume_level(QcState *st, QcQueue *queue)
{
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		if (group->volume.count != qc_group_lag(group))
		{
			volume_rescale(&group->volume, queue, qc_group_lag(group));
			qc_dirty_group(st, group);
		}
	}
	if (queue->kept.count != queue->visible)
	{
		volume_rescale(&queue->kept, queue, queue->visible);
		qc_dirty_queue(st, queue);
	}
	if (queue->sides.count != volume_side_messages(queue))
	{
		volume_rescale(&queue->sides, queue, volume_side_messages(queue));
		qc_dirty_queue(st, queue);
	}
}

/*
 * Add visible messages to the volume of the side queues, or to those of the queue and all its
 * groups.
 */
static void
volume_add_visible(QcState *st, const QcPartition *partition, uint64_t messages, uint64_t bytes)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	qc_assert_exclusive(st);
	if (partition->side != QC_SIDE_NONE)
	{
		queue->sides.count += messages;
		queue->sides.bytes += bytes;
		qc_dirty_queue(st, queue);
		return;
	}
	queue->kept.count += messages;
	queue->kept.bytes += bytes;
	queue->pushed_count += messages;
	queue->pushed_bytes += bytes;
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(st, QcGroup, group->next))
	{
		group->volume.count += messages;
		group->volume.bytes += bytes;
		qc_dirty_group(st, group);
	}
	qc_dirty_queue(st, queue);
}

void
qc_volume_add(QcState *st, QcPartition *partition, uint64_t seq, uint64_t bytes)
{
	QcPending  *pending = QC_AT(st, QcPending, partition->pending.tail);

	qc_assert_exclusive(st);
	partition->bytes += bytes;
	if (pending == NULL || pending->seq != seq)
	{
		/* Settled already. */
		volume_add_visible(st, partition, 0, bytes);
		return;
	}
	pending->bytes += bytes;
	QC_AT(st, QcQueue, partition->queue)->unsettled_bytes += bytes;
	qc_dirty_partition(st, partition);
}

void
qc_volume_settled(QcState *st, QcPartition *partition, const QcPending *pending)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	assert(queue->unsettled_bytes >= pending->bytes);
	qc_assert(pending->settled != 0);
	queue->unsettled_bytes -= pending->bytes;
	if (pending->settled != 2)
		volume_add_visible(st, partition, pending->count, pending->bytes);
}

void
qc_volume_done(QcState *st, const QcCursor *cursor, const QcFlight *flight)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	QcVolume   *volume = &group->volume;
	uint64_t	bytes;

	qc_assert_exclusive(st);
	if (volume->count == 0)
		return;
	bytes = qc_index_message_size(st, QC_AT(st, QcPartition, cursor->partition), flight->position,
								  flight->hint);
	if (bytes == 0)
		bytes = volume->bytes / volume->count;
	volume->count--;
	volume->bytes = volume->count == 0 || bytes > volume->bytes ? 0 : volume->bytes - bytes;
	qc_dirty_group(st, group);
}
