/*
 * retention_frames.c
 *		Measuring a record's messages by their frames (see retention_frames.h).
 */
#include "pg/worker/retention_frames.h"

#include "utils/hsearch.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/rouse.h"
#include "core/delivery/retain.h"

#define FORGET_US	USECS_PER_HOUR

/* A record whose messages do not count with equal parts. */
typedef struct UnevenRecord
{
	uint64		key[2];			/* its partition and first position */
	int64		used_at;		/* monotonic */
	bool		read_again;		/* its bytes can change while its numbers of messages stay */
	QcVolume	kept[QLOG_KEPT_KINDS];
} UnevenRecord;

static HTAB *exact_counts = NULL;
static HTAB *uneven_records = NULL;

QlogExactCount *
qlog_retention_last_count(uint64 queue, bool create)
{
	QlogExactCount *last;
	bool		found;

	if (exact_counts == NULL)
	{
		HASHCTL		records = {.keysize = 2 * sizeof(uint64), .entrysize = sizeof(UnevenRecord)};
		HASHCTL		counts = {.keysize = sizeof(uint64), .entrysize = sizeof(QlogExactCount)};

		uneven_records = hash_create("qlog retention records", 64, &records, HASH_ELEM | HASH_BLOBS);
		exact_counts = hash_create("qlog retention counts", 16, &counts, HASH_ELEM | HASH_BLOBS);
	}
	last = hash_search(exact_counts, &queue, create ? HASH_ENTER : HASH_FIND, &found);
	if (create && !found)
		*last = (QlogExactCount) {.queue = queue};
	return last;
}

/*
 * Once an hour, drop the cached counts and record sizes that have not been used for an hour. A
 * count uses all uneven records of its queue after it began, so none is forgotten before that
 * count.
 */
void
qlog_retention_forget(void)
{
	static int64 forgot_at = 0;
	int64		now = qlog_monotonic();
	HASH_SEQ_STATUS scan;
	QlogExactCount *last;
	UnevenRecord *uneven;

	if (exact_counts == NULL || now - forgot_at < FORGET_US)
		return;
	forgot_at = now;
	hash_seq_init(&scan, exact_counts);
	while ((last = hash_seq_search(&scan)) != NULL)
	{
		if (now - last->began > FORGET_US)
			hash_search(exact_counts, &last->queue, HASH_REMOVE, NULL);
	}
	hash_seq_init(&scan, uneven_records);
	while ((uneven = hash_seq_search(&scan)) != NULL)
	{
		if (now - uneven->used_at > FORGET_US)
			hash_search(uneven_records, uneven->key, HASH_REMOVE, NULL);
	}
}

/* Read the record's i-th message. Returns false if it cannot be read. */
static bool
frames_read_message(QcReadCache *cache, const QlogKeptRecord *record, uint32 i, QcMessage *message)
{
	int64_t		created_at;
	QcError		ignored;

	qc_error_clear(&ignored);
	return qc_read_message(cache, &record->location, record->partition, record->location.first + i,
						   message, &created_at, &ignored) == QC_OK;
}

/*
 * Bring a record into the cache, add up its uncompressed messages, and note whether any is for a single
 * group. Returns false if it cannot be read, as after a rewrite of its file.
 */
static bool
frames_read_record(QcReadCache *cache, const QlogKeptRecord *record, uint64 *raw_bytes, bool *addressed)
{
	QcMessage	message;

	for (uint32 i = 0; i < record->location.count; i++)
	{
		if (!frames_read_message(cache, record, i, &message))
			return false;
		*raw_bytes += QC_HASH_SIZE + qc_frame_size(&message);
		*addressed |= qc_message_has_group(&message);
	}
	return true;
}

/* Is the message for a single group that has finished it, or is gone? The other groups only pass over it. */
static bool
frames_is_spent_copy(const QcPartition *partition, uint64 position, const QcMessage *message)
{
	const QcGroup *group;

	if (!qc_message_has_group(message))
		return false;
	group = qc_group_by_name(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue),
							 (const char *) message->group, message->group_len);
	return group == NULL || !qc_retain_group_needs(qlog_state, partition, group, position);
}

/*
 * Add up the record's finished and unfinished messages in `kept`. The record's size on disk is
 * divided among its messages in proportion to their uncompressed sizes, whose total is
 * `raw_bytes`. The record is in the cache, so nothing is read under the state lock, which this
 * takes in shared mode.
 */
static void
frames_divide_record(QcReadCache *cache, const QlogKeptRecord *record, uint64 raw_bytes, QcVolume *kept)
{
	QcPartition *partition;
	QcMessage	message;

	qlog_lock_state_shared();
	(void) qc_rouse_id(qlog_state, record->partition, NULL);
	partition = qc_resident_by_id(qlog_state, record->partition);
	for (uint32 i = 0; partition != NULL && i < record->location.count; i++)
	{
		uint64		position = record->location.first + i;
		QcRetainKept one = qc_retain_count_kept(qlog_state, partition, position, position + 1);
		QcVolume   *sum = &kept[one.finished > 0 ? QLOG_FINISHED : QLOG_UNFINISHED];

		if (one.finished + one.unfinished == 0 || !frames_read_message(cache, record, i, &message))
			continue;
		sum->count++;

		/*
		 * A spent copy is not needed, but it cannot go as a finished message until all groups have
		 * passed it.
		 */
		if (one.finished > 0 || !frames_is_spent_copy(partition, position, &message))
			sum->bytes += QC_HASH_SIZE + qc_frame_size(&message);
	}
	qlog_unlock_state();
	for (int kind = 0; kind < QLOG_KEPT_KINDS && raw_bytes > 0; kind++)
		kept[kind].bytes = kept[kind].bytes * record->location.size / raw_bytes;
}

/*
 * Replace the estimate in record->kept, which assumes messages of equal size, with the real bytes
 * of the finished and unfinished messages. The estimate is already right if all messages are of
 * one kind and none is for a single group. Other results are cached in uneven_records.
 */
void
qlog_retention_measure_record(QcReadCache *cache, int64 read_before, QlogKeptRecord *record)
{
	uint64		key[2] = {record->partition, record->location.first};
	UnevenRecord *uneven = hash_search(uneven_records, key, HASH_FIND, NULL);
	uint64		finished = record->kept[QLOG_FINISHED].count;
	uint64		unfinished = record->kept[QLOG_UNFINISHED].count;
	bool		whole = Max(finished, unfinished) == record->location.count;
	bool		has_same_counts = uneven != NULL &&
		uneven->kept[QLOG_FINISHED].count == finished &&
		uneven->kept[QLOG_UNFINISHED].count == unfinished;

	/* An earlier count has read this record, and has found no copy for a single group. */
	if (whole && uneven == NULL && record->created_at < read_before)
		return;

	/* Read the record, unless its last measurement is still right. */
	if (!has_same_counts || uneven->read_again)
	{
		uint64		raw_bytes = 0;
		bool		addressed = false;
		bool		readable = frames_read_record(cache, record, &raw_bytes, &addressed);

		if (readable && whole && !addressed)
		{
			hash_search(uneven_records, key, HASH_REMOVE, NULL);
			return;
		}
		uneven = hash_search(uneven_records, key, HASH_ENTER, NULL);
		uneven->read_again = addressed || !readable;
		memset(uneven->kept, 0, sizeof(uneven->kept));
		if (readable)
			frames_divide_record(cache, record, raw_bytes, uneven->kept);
	}
	uneven->used_at = qlog_monotonic();
	memcpy(record->kept, uneven->kept, sizeof(record->kept));
}
