/*
 * dedup_rebuild.c
 *		Rebuilding the table of dedup ids from the logs, before the state is shared.
 *
 * Only queues that received a dedup id within their window matter, and only the records within
 * that window. A log's records ascend in time, so a binary search finds the first file. The ids of
 * a closed file come from its .qhsh. If that is unusable, and in the active file, the messages are
 * read. Every entry is decided by now, so a message counts if it became visible.
 */
#include "core/recover/dedup_rebuild.h"

#include <errno.h>
#include <stdlib.h>

#include "core/checkpoint/rouse.h"
#include "core/delivery/cursor.h"
#include "core/delivery/delay.h"
#include "core/delivery/side_queue.h"
#include "core/dir/dir.h"
#include "core/read/hashes.h"
#include "core/state/clock.h"
#include "core/state/dedup.h"
#include "core/state/log.h"
#include "core/state/range.h"

/* Does the partition still have this message? One that a repair removed may be unreadable. */
static bool
rebuild_is_kept(const QcState *st, const QcPartition *partition, uint64_t p)
{
	return p >= partition->start && qc_skip_aborted(st, partition, p) == p;
}

/*
 * Enter the dedup id of the message at position p for the partition `target`, unless it is older
 * than the queue's window or its push was undone. Returns QC_FULL if the table is full.
 */
static QcStatus
rebuild_enter_id(QcState *st, QcPartition *partition, uint64_t p, uint64_t target, const uint8_t *hash,
				 const uint8_t *id, int64_t created_at, int64_t now, QcError *err)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	qc_assert(st->dedups_unchecked || (queue->dedup_rebuilt && p < partition->stable));
	if (qc_clock_told(st, qc_dedup_time(id, created_at), now) < qc_dedup_since(queue, now))
		return QC_OK;

	/* An undone push counts here too: it must remain known as undone throughout the window. */
	if (created_at > queue->last_dedup)
		qc_dedup_note(st, queue, created_at);
	if (qc_range_undone(st, partition, p))
		return QC_OK;
	if (st->dedups_unchecked)
		st->dedups_lacking |= !qc_dedup_load(st, queue, target, hash, id, created_at, 2 * p + (partition->side == QC_SIDE_DELAY));
	else if (!qc_dedup_load(st, queue, target, hash, id, created_at, 0))
		return qc_error_set(err, QC_FULL,
							"qlog.dedup_memory is too small for the dedup ids in the logs");
	return QC_OK;
}

/*
 * Find the partition to which a message's dedup id belongs. Returns false if the position is not
 * stable, or holds a delayed message that has since been moved or cancelled.
 */
static bool
rebuild_find_target(QcState *st, const QcPartition *partition, uint64_t p, uint64_t *target)
{
	const QcSideItem *item;

	qc_assert(partition->side != QC_SIDE_DEAD);
	*target = partition->id;
	if (p >= (st->dedups_unchecked ? partition->next : partition->stable))
		return false;
	if (partition->side != QC_SIDE_DELAY)
		return true;
	item = qc_side_find(st, partition, p);
	if (item != NULL)
		*target = item->target;
	return item != NULL;
}

/* Read a record's messages and enter their dedup ids. Damage to removed messages is ignored. */
static QcStatus
rebuild_record(QcState *st, QcReadCache *cache, QcPartition *partition,
			   const QcLocation *location, int64_t now, QcError *err)
{
	qc_assert_exclusive(st);
	for (uint64_t p = location->first; p < location->first + location->count; p++)
	{
		QcMessage	message;
		uint8_t		hash[QC_HASH_SIZE];
		int64_t		created_at;
		uint64_t	target;
		QcStatus	status;

		if (!rebuild_find_target(st, partition, p, &target))
			continue;
		status = qc_read_message(cache, location, partition->id, p, &message, &created_at, err);
		if ((status == QC_DAMAGED || status == QC_MISSING) && !rebuild_is_kept(st, partition, p))
			continue;
		if (status != QC_OK)
			return status;
		if (message.dedup_len == 0)
			continue;
		qc_frame_hash(&message, hash);
		status = rebuild_enter_id(st, partition, p, target, hash, message.id, created_at, now, err);
		if (status != QC_OK)
			return status;
	}
	return QC_OK;
}

/* Find or rouse the partition with this id. *wanted is NULL unless its dedup ids are being rebuilt. */
static QcStatus
rebuild_wanted_partition(QcState *st, uint64_t id, QcPartition **wanted, QcError *err)
{
	const QcQueue *queue = qc_partition_queue(st, id);
	QcStatus	status;

	*wanted = NULL;
	if (queue == NULL || !queue->dedup_rebuilt || queue->damaged || queue->state == QC_QUEUE_DEAD)
		return QC_OK;
	status = qc_rouse_id(st, id, err);
	if (status == QC_OK && qc_partition_by_id(st, id)->side != QC_SIDE_DEAD)
		*wanted = qc_partition_by_id(st, id);
	return status;
}

/* Enter the dedup ids of one record of a .qhsh. */
static QcStatus
rebuild_listed(QcState *st, const QcHashesRecord *record, int64_t now, QcError *err)
{
	QcPartition *partition;
	QcStatus	status = rebuild_wanted_partition(st, record->partition, &partition, err);

	for (uint32_t i = 0; partition != NULL && i < record->count && status == QC_OK; i++)
	{
		const uint8_t *hash;
		const uint8_t *id;
		uint64_t	target;

		if (rebuild_find_target(st, partition, record->first + i, &target) && qc_hashes_id(record, i, &hash, &id))
			status = rebuild_enter_id(st, partition, record->first + i, target, hash, id, record->created_at, now, err);
	}
	return status;
}

/*
 * Enter the dedup ids of a closed file from its .qhsh. Returns QC_NOTFOUND if there is no usable
 * one. A damaged one is removed, so that it will be written again.
 */
static QcStatus
rebuild_by_hashes(QcState *st, QcFiles *files, const QcLog *log, uint64_t file, int64_t now,
				  QcError *err)
{
	uint8_t    *bytes;
	size_t		len;
	size_t		at = 0;
	char		path[QC_PATH_MAX];
	QcHashesRecord record;
	QcStatus	status = qc_hashes_read(files, log->id, file, &bytes, &len, err);

	qc_assert(file < log->file);
	if (status == QC_DAMAGED)
	{
		qc_path_file(path, files->layout, log->id, file, "qhsh");
		(void) files->io->unlink(files->io->context, path);
		return QC_NOTFOUND;
	}
	while (status == QC_OK && qc_hashes_next(bytes, len, &at, &record))
		if (record.created_at >= log->dedup_since)
			status = rebuild_listed(st, &record, now, err);
	free(bytes);
	return status;
}

/*
 * Put the queue of an unreadable record out of service. If its partition is unknown (NULL), do so
 * for all queues of the log whose ids are being rebuilt. The next start reads their ids again.
 */
static void
rebuild_mark_damaged(QcState *st, const QcPartition *partition, const QcLocation *location, uint32_t *damaged)
{
	qc_assert_exclusive(st);
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
	{
		if (queue->log_id != location->log || !queue->dedup_rebuilt || queue->damaged ||
			(partition != NULL && QC_REF(st, queue) != partition->queue))
			continue;
		queue->damaged = 1;
		queue->damage_file = location->file;
		queue->damage_position = location->position;
		queue->last_dedup = st->last_created_at;
		qc_dirty_queue(st, queue);
		(*damaged)++;
	}
}

/* Is this a sleeper's record that can be read and has no dedup ids? The sleeper is then left alone. */
static bool
rebuild_spares_sleeper(QcState *st, QcReadCache *cache, uint64_t id, const QcLocation *location)
{
	QcMessage	message;
	int64_t		created_at;
	QcError		ignored;

	if (!qc_partition_sleeps(st, id))
		return false;
	for (uint64_t p = location->first; p < location->first + location->count; p++)
	{
		if (qc_read_message(cache, location, id, p, &message, &created_at, &ignored) != QC_OK || message.dedup_len > 0)
			return false;
	}
	return true;
}

/*
 * Enter the dedup ids of a file by reading its messages. Damage puts queues out of service and is
 * no error. *followed is cleared if damage kept us from reaching the end of the file.
 */
static QcStatus
rebuild_by_messages(QcState *st, QcReadCache *cache, const QcLog *log, uint64_t file, int64_t now,
					uint32_t *damaged, bool *followed, QcError *err)
{
	QcReadWalk	walk = {.log = log->id, .since = log->dedup_since, .file = file, .last_file = file};
	QcLocation	location = {.log = log->id};
	uint64_t	id;
	QcStatus	status;

	qc_assert(log->dedup_since < now);
	while ((status = qc_read_walk(cache, &walk, &id, &location, err)) == QC_OK)
	{
		QcPartition *partition;

		if (rebuild_spares_sleeper(st, cache, id, &location))
			continue;
		status = rebuild_wanted_partition(st, id, &partition, err);
		if (status != QC_OK)
			return status;
		if (partition == NULL)
			continue;
		status = rebuild_record(st, cache, partition, &location, now, err);
		if (status == QC_DAMAGED)
			rebuild_mark_damaged(st, partition, &location, damaged);
		else if (status != QC_OK)
			return status;
	}
	*followed = status != QC_DAMAGED;
	if (status == QC_DAMAGED)
	{
		location.file = walk.file;
		location.position = err->position;
		rebuild_mark_damaged(st, NULL, &location, damaged);
		return QC_OK;
	}
	return status == QC_END ? QC_OK : status;
}

/* The index of the last file begun before log->dedup_since, or 0. No earlier file matters. */
static uint32_t
rebuild_first_file(const QcState *st, QcFiles *files, const QcLog *log, const uint64_t *ids, uint32_t n,
				   int64_t now)
{
	uint32_t	low = 0;
	uint32_t	high = n;

	while (low < high)
	{
		uint32_t	middle = low + (high - low) / 2;
		int64_t		begun;

		/* If a file's time cannot be read, assume that earlier files matter too. */
		if (qc_read_begun_at(files, log->id, ids[middle], &begun) &&
			qc_clock_told(st, begun, now) < log->dedup_since)
			low = middle + 1;
		else
			high = middle;
	}
	return low > 0 ? low - 1 : 0;
}

/* Enter the dedup ids of one log, file by file, using the .qhsh files where possible. */
static QcStatus
rebuild_log(QcState *st, QcReadCache *cache, const QcLog *log, int64_t now, uint32_t *damaged,
			QcError *err)
{
	QcFiles    *files = cache->files;
	uint64_t   *ids;
	uint32_t	n;
	bool		followed = true;
	QcStatus	status = qc_dir_files(files->io, files->layout, log->id, &ids, &n, err);

	qc_assert(log->dedup_since < now);
	for (uint32_t i = status == QC_OK ? rebuild_first_file(st, files, log, ids, n, now) : n;
		 i < n && status == QC_OK && followed; i++)
	{
		status = ids[i] >= log->file ? QC_NOTFOUND :
			rebuild_by_hashes(st, files, log, ids[i], now, err);
		if (status == QC_NOTFOUND)
			status = rebuild_by_messages(st, cache, log, ids[i], now, damaged, &followed, err);
	}
	free(ids);
	return status;
}

/*
 * Choose the queues whose ids must be rebuilt, and set the time from which each log must be read.
 * Their last_dedup, which replay cannot know exactly, is cleared and found again by the rebuild.
 */
static void
rebuild_find_windows(QcState *st, int64_t now)
{
	qc_assert_exclusive(st);
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL; log = QC_AT(st, QcLog, log->next))
		log->dedup_since = now;
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
	{
		QcLog	   *log = qc_log_by_id(st, queue->log_id);
		int64_t		since = qc_dedup_since(queue, now);

		queue->dedup_rebuilt = log != NULL && !queue->damaged && queue->state != QC_QUEUE_DEAD &&
			qc_clock_told(st, queue->last_dedup, now) >= since;
		since = qc_clock_earliest(st, since);
		if (!queue->dedup_rebuilt)
			continue;
		if (since < log->dedup_since)
			log->dedup_since = since;
		queue->last_dedup = 0;
		qc_dirty_queue(st, queue);
	}
}

QcStatus
qc_dedup_rebuild(QcState *st, QcReadCache *cache, int64_t now, uint32_t *damaged, QcError *err)
{
	QcStatus	status = QC_OK;

	*damaged = 0;
	rebuild_find_windows(st, now);
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL && status == QC_OK;
		 log = QC_AT(st, QcLog, log->next))
	{
		if (log->dedup_since < now)
			status = rebuild_log(st, cache, log, now, damaged, err);
	}
	return status;
}

QcStatus
qc_dedup_follow(QcState *st, const QcRecord *record, QcReader frames, int64_t now, QcError *err)
{
	QcPartition *partition = qc_partition_by_id(st, record->partition);
	QcStatus	status = QC_OK;

	qc_assert_exclusive(st);
	qc_assert(st->dedups_unchecked);
	if (partition == NULL || partition->side == QC_SIDE_DEAD)
		return QC_OK;
	for (uint32_t i = 0; i < record->count && status == QC_OK; i++)
	{
		QcMessage	message;
		uint64_t	target;

		if (qc_frame_get(&frames, &message, NULL) != QC_OK)
			return qc_error_set(err, QC_DAMAGED, "a message of the entry is malformed");
		if (message.dedup_len > 0 && rebuild_find_target(st, partition, record->first + i, &target))
			status = rebuild_enter_id(st, partition, record->first + i, target, record->hashes + (size_t) i * QC_HASH_SIZE,
									  message.id, record->created_at, now, err);
	}
	return status;
}

/* Was the message of an unchecked record rolled back or cancelled? Its partition is resident or intact. */
static bool
rebuild_is_undone(QcState *st, const QcQueue *queue, const QcDedup *dedup)
{
	uint64_t	place = dedup->seq;
	const QcPartition *partition = qc_resident_by_id(st, dedup->partition);

	qc_assert(st->nunsettled == 0);
	if (place % 2 == 1)
		return !qc_delay_waits(st, queue->delay_partition, place / 2);
	return partition == NULL ? !qc_partition_sleeps(st, dedup->partition) : qc_range_undone(st, partition, place / 2);
}

bool
qc_dedup_check(QcState *st)
{
	bool		complete = st->dedups_unchecked && !st->dedups_lacking;

	qc_assert_exclusive(st);
	st->dedups_unchecked = st->dedups_lacking = false;
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
	{
		for (QcDedup *dedup = QC_AT(st, QcDedup, queue->dedups.head); dedup != NULL && complete; dedup = QC_AT(st, QcDedup, dedup->link))
		{
			complete = qc_sleeper_is_intact(st, dedup->partition) || qc_rouse_id(st, dedup->partition, NULL) == QC_OK;
			if (rebuild_is_undone(st, queue, dedup))
				dedup->pushed_at = 0;
			dedup->seq = 0;
		}
	}
	for (QcRef ref = complete ? 0 : st->queues.head; ref != 0; ref = QC_AT(st, QcQueue, ref)->all.next)
		(void) qc_dedup_free_all(st, QC_AT(st, QcQueue, ref), UINT32_MAX);
	return complete;
}
