/*
 * dedup_rebuild.c
 *		Reading dedup ids from the logs, before the state is shared.
 *
 * Only queues that received a dedup id within their window matter, and only the records within
 * that window that the runs do not cover. A log's records ascend in time, so a binary search finds
 * the first file. The ids of a closed file come from its .qhsh. If that is unusable, and in the
 * active file, the messages are read.
 *
 * Older ids count while their messages are unfinished (core/dedup/lookup.h). They are read first, and
 * only from logs in which a queue has had a dedup id and has unfinished messages.
 *
 * A queue that is out of service gets all ids that can be read, because a repair reads none.
 */
#include "core/recover/dedup_rebuild.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "core/checkpoint/rouse.h"
#include "core/dedup/reread.h"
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

QcStatus
qc_dedup_rebuild_room(QcDedupFiles *dedups, uint32_t n, int64_t now, QcError *err)
{
	QcStatus	status = QC_OK;

	while (status == QC_OK && qc_dedup_room(dedups->st) < n)
		status = qc_runs_make_room(dedups, now, err);
	qc_dedup_close(dedups);
	return status;
}

/*
 * Enter the dedup id of the message at position p for the partition `target`, unless its push was
 * undone, or it has left the window and the message is finished. The ring has room.
 */
static void
rebuild_enter_id(QcState *st, QcPartition *partition, uint64_t p, uint64_t target, const uint8_t *hash,
				 const uint8_t *id, int64_t created_at, int64_t now)
{
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);
	QcDedupCell cell = {.key = qc_dedup_key(st, target, hash), .pushed_at = qc_dedup_time(id, created_at),
		.partition = partition->id, .position = p & QC_DEDUP_POSITIONS};

	qc_assert(st->dedups.followed || (queue->dedup_rebuilt && p < partition->stable));
	if (qc_clock_aged(st, cell.pushed_at, now) < qc_dedup_since(queue, now) && qc_dedup_is_void(st, &cell, UINT64_MAX, now))
		return;

	/* An undone push counts here too: it must remain known as undone throughout the window. */
	if (created_at > queue->last_dedup)
		qc_dedup_note(st, queue, created_at);
	memcpy(cell.id, id, QC_ID_SIZE);
	if (!qc_range_undone(st, partition, p))
		qc_dedup_enter(st, &cell, 0);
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
	if (p >= (st->dedups.followed ? partition->next : partition->stable))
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
rebuild_record(QcDedupFiles *dedups, QcReadCache *cache, QcPartition *partition,
			   const QcLocation *location, int64_t now, QcError *err)
{
	QcState    *st = dedups->st;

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
		if (status != QC_OK && QC_AT(st, QcQueue, partition->queue)->damaged)
			return QC_OK;
		if (status != QC_OK)
			return status;
		if (message.dedup_len == 0)
			continue;
		qc_frame_hash(&message, hash);
		status = qc_dedup_rebuild_room(dedups, 1, now, err);
		if (status != QC_OK)
			return status;
		rebuild_enter_id(st, partition, p, target, hash, message.id, created_at, now);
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
	if (queue == NULL || !queue->dedup_rebuilt || queue->state == QC_QUEUE_DEAD)
		return QC_OK;
	status = qc_rouse_id(st, id, err);
	if (status == QC_OK && qc_partition_by_id(st, id)->side != QC_SIDE_DEAD)
		*wanted = qc_partition_by_id(st, id);
	return status;
}

/* Enter the dedup ids of one record of a .qhsh. */
static QcStatus
rebuild_listed(QcDedupFiles *dedups, const QcHashesRecord *record, int64_t now, QcError *err)
{
	QcState    *st = dedups->st;
	QcPartition *partition;
	QcStatus	status = rebuild_wanted_partition(st, record->partition, &partition, err);

	for (uint32_t i = 0; partition != NULL && i < record->count && status == QC_OK; i++)
	{
		const uint8_t *hash;
		const uint8_t *id;
		uint64_t	target;

		if (rebuild_find_target(st, partition, record->first + i, &target) && qc_hashes_id(record, i, &hash, &id) &&
			(status = qc_dedup_rebuild_room(dedups, 1, now, err)) == QC_OK)
			rebuild_enter_id(st, partition, record->first + i, target, hash, id, record->created_at, now);
	}
	return status;
}

/*
 * Enter the dedup ids of a closed file from its .qhsh. Returns QC_NOTFOUND if there is no usable
 * one. A damaged one is removed, so that it will be written again.
 */
static QcStatus
rebuild_by_hashes(QcDedupFiles *dedups, QcFiles *files, const QcLog *log, uint64_t file, int64_t since,
				  int64_t now, QcError *err)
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
		if (record.created_at >= since)
			status = rebuild_listed(dedups, &record, now, err);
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

/* Enter the dedup ids of a file by reading its messages. Damage puts queues out of service and is no error. */
static QcStatus
rebuild_by_messages(QcDedupFiles *dedups, QcReadCache *cache, const QcLog *log, uint64_t file, int64_t since,
					int64_t now, uint32_t *damaged, QcError *err)
{
	QcState    *st = dedups->st;
	QcReadWalk	walk = {.log = log->id, .since = since, .file = file, .last_file = file,
		.end = file == log->file ? log->tail : UINT64_MAX};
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
		status = rebuild_record(dedups, cache, partition, &location, now, err);
		if (status == QC_DAMAGED)
			rebuild_mark_damaged(st, partition, &location, damaged);
		else if (status != QC_OK)
			return status;
	}

	/*
	 * The walk has found the records behind zeros. A copy can have these where a torn write was
	 * never cut, so they close no queue. A reader reports any message that they have cost.
	 */
	if (status == QC_DAMAGED && qc_files_ends_at(cache->files, log->id, file, err->position))
		status = QC_END;
	if (status == QC_DAMAGED)
	{
		location.file = walk.file;
		location.position = err->position;
		rebuild_mark_damaged(st, NULL, &location, damaged);
		return QC_OK;
	}
	return status == QC_END ? QC_OK : status;
}

/* Does a queue that is in service need ids from this log? If not, no error in reading it may refuse the start. */
static bool
rebuild_serves_anyone(const QcState *st, const QcLog *log)
{
	for (const QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
		if (queue->log_id == log->id && queue->dedup_rebuilt && !queue->damaged)
			return true;
	return false;
}

/* Enter the dedup ids of one log from `since` on, file by file, using the .qhsh files where possible. */
static QcStatus
rebuild_log(QcDedupFiles *dedups, QcReadCache *cache, const QcLog *log, int64_t since, int64_t now,
			uint32_t *damaged, QcError *err)
{
	QcFiles    *files = cache->files;
	uint64_t   *ids;
	uint32_t	n;
	QcStatus	status = qc_dir_files(files->io, files->layout, log->id, &ids, &n, err);

	qc_assert(log->dedup_since < now);
	for (uint32_t i = status == QC_OK ? qc_dedup_first_file(dedups->st, files, log->id, ids, n, since, now) : n;
		 i < n && status == QC_OK; i++)
	{
		status = ids[i] >= log->file ? QC_NOTFOUND :
			rebuild_by_hashes(dedups, files, log, ids[i], since, now, err);
		if (status == QC_NOTFOUND)
			status = rebuild_by_messages(dedups, cache, log, ids[i], since, now, damaged, err);
		if (status != QC_OK && !rebuild_serves_anyone(dedups->st, log))
			status = QC_OK;
	}
	free(ids);
	return status == QC_OK || rebuild_serves_anyone(dedups->st, log) ? status : QC_OK;
}

/* Enter the cells of a file's lingering ids. Damage is left to the pop that meets it, since the window has no id there. */
static QcStatus
rebuild_lingering_file(QcDedupFiles *dedups, QcFiles *files, QcLog *log, uint64_t file, int64_t covered, int64_t now, QcError *err)
{
	QcDedupCells cells = {0};
	QcStatus	status = QC_OK;
	QcError		ignored;

	(void) qc_dedup_reread_file(dedups, files, log, file, covered, log->dedup_before, now, &cells, &ignored);
	for (uint32_t i = 0; i < cells.count && (status = qc_dedup_rebuild_room(dedups, 1, now, err)) == QC_OK; i++)
		qc_dedup_enter(dedups->st, &cells.at[i], 0);
	if (cells.count > 0 && log->last_dedup == 0)
		log->last_dedup = log->dedup_before;
	free(cells.at);
	return status;
}

/* Enter the lingering ids of one log that the runs do not cover. */
static QcStatus
rebuild_lingering(QcDedupFiles *dedups, QcFiles *files, QcLog *log, int64_t covered, int64_t now, QcError *err)
{
	QcStatus	status = QC_OK;
	QcError		ignored;
	uint64_t   *ids;
	uint32_t	n;

	if (qc_dir_files(files->io, files->layout, log->id, &ids, &n, &ignored) != QC_OK)
		return QC_OK;
	for (uint32_t i = qc_dedup_first_file(dedups->st, files, log->id, ids, n, covered, now);
		 i < n && ids[i] <= log->file && status == QC_OK; i++)
	{
		int64_t		begun;

		if (qc_read_begun_at(files, log->id, ids[i], &begun) && qc_clock_told(dedups->st, begun, now) >= log->dedup_before)
			break;
		status = rebuild_lingering_file(dedups, files, log, ids[i], covered, now, err);
	}
	free(ids);
	return status;
}

/* Note in its log up to when a queue's ids may linger, and return that time, or 0. `since` begins its window. */
static int64_t
rebuild_note_lingering(const QcState *st, const QcQueue *queue, QcLog *log, int64_t since, int64_t now)
{
	int64_t		last = qc_clock_told(st, queue->last_dedup, now);

	if (!qc_dedup_may_linger(st, queue))
		return 0;
	last = last < since ? last : since - 1;
	if (last >= log->dedup_before)
		log->dedup_before = last + 1;
	return last;
}

/*
 * Choose the queues whose ids must be read, and set the time from which the ids of each log count.
 * last_dedup may be later than the last id, so it is found again as far as the runs do not cover it.
 * Returns false if a queue that is out of service may have ids to read.
 */
static bool
rebuild_find_windows(QcState *st, int64_t covered, int64_t now)
{
	bool		complete = true;

	qc_assert_exclusive(st);
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL; log = QC_AT(st, QcLog, log->next))
	{
		log->dedup_since = now;
		log->dedup_before = 0;
		log->dedup_rebuilt = false;
	}
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
	{
		QcLog	   *log = qc_log_by_id(st, queue->log_id);
		int64_t		since = qc_dedup_since(queue, now);
		int64_t		lingering;

		queue->dedup_rebuilt = false;
		if (log == NULL || queue->state == QC_QUEUE_DEAD)
			continue;
		lingering = rebuild_note_lingering(st, queue, log, since, now);
		if (qc_clock_told(st, queue->last_dedup, now) < since)
			continue;
		complete = complete && !queue->damaged;
		queue->dedup_rebuilt = queue->last_dedup >= covered;
		log->dedup_rebuilt = log->dedup_rebuilt || queue->dedup_rebuilt;
		since = qc_clock_earliest(st, since);
		if (since < log->dedup_since)
			log->dedup_since = since;
		qc_dedup_note(st, queue, queue->dedup_rebuilt && !queue->damaged ? covered : queue->last_dedup);
		if (queue->last_dedup < lingering)
			queue->last_dedup = lingering;
		qc_dirty_queue(st, queue);
	}
	return complete;
}

QcStatus
qc_dedup_rebuild(QcDedupFiles *dedups, QcReadCache *cache, int64_t now, uint32_t *damaged, QcError *err)
{
	QcState    *st = dedups->st;
	int64_t		covered = qc_runs_cover(st);
	bool		complete = rebuild_find_windows(st, covered, now);
	QcStatus	status = QC_OK;

	*damaged = 0;
	st->dedups.incomplete = true;
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL && status == QC_OK;
		 log = QC_AT(st, QcLog, log->next))
	{
		if (log->dedup_before > covered)
			status = rebuild_lingering(dedups, cache->files, log, covered, now, err);
		if (status == QC_OK && log->dedup_rebuilt && log->dedup_since < now)
			status = rebuild_log(dedups, cache, log, log->dedup_since > covered ? log->dedup_since : covered, now, damaged, err);
	}
	st->dedups.incomplete = !complete || *damaged > 0;

	/* The runs written so far cover nothing, since the logs were read one by one. A last one does. */
	if (status == QC_OK && st->dedups.tail > 1)
		status = qc_dedup_rebuild_room(dedups, st->dedups.capacity, now, err);
	return status;
}

QcStatus
qc_dedup_follow(QcDedupFiles *dedups, const QcRecord *record, QcReader frames, int64_t now, QcError *err)
{
	QcState    *st = dedups->st;
	QcStatus	status = QC_OK;

	qc_assert(st->dedups.followed);
	for (uint32_t i = 0; i < record->count && status == QC_OK; i++)
	{
		QcPartition *partition;
		QcMessage	message;
		uint64_t	target;

		if (qc_frame_get(&frames, &message, NULL) != QC_OK)
			return qc_error_set(err, QC_DAMAGED, "a message of the entry is malformed");
		if (message.dedup_len == 0 || (status = qc_dedup_rebuild_room(dedups, 1, now, err)) != QC_OK)
			continue;
		qc_dedup_lock(dedups, true);
		status = qc_rouse_id(st, record->partition, err);
		partition = status == QC_OK ? qc_partition_by_id(st, record->partition) : NULL;
		if (partition != NULL && partition->side != QC_SIDE_DEAD && rebuild_find_target(st, partition, record->first + i, &target))
			rebuild_enter_id(st, partition, record->first + i, target, record->hashes + (size_t) i * QC_HASH_SIZE,
							 message.id, record->created_at, now);
		qc_dedup_lock(dedups, false);
	}
	return status;
}
