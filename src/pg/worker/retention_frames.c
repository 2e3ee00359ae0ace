/*
 * retention_frames.c
 *		Measuring a record's messages by their frames (see retention_frames.h).
 *
 * Retention needs the bytes of a queue's finished and unfinished messages, to enforce a limit on
 * its size. A record of the log holds several messages, each in a "frame". A "count" is one pass
 * over the queue's records.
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

/*
 * Return what this worker remembers of its last exact count of the queue's bytes. If there is
 * nothing, make an empty entry if `create` is set, and otherwise return NULL.
 */
QlogExactCount *
qlog_retention_last_count(uint64 queue, bool create)
{
	QlogExactCount *last;
	bool		found;

	/* The first call creates both hash tables of this file. */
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
 * Once an hour, drop the remembered counts and record sizes that have not been used for an hour.
 *
 * A remembered count relies on the record sizes of its queue. It has used all of them after it
 * began, so they never expire before the count does.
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
 * Read all messages of a record, which leaves the record in `cache`. Adds their uncompressed sizes
 * to *raw_bytes, and sets *addressed if any is addressed to a single consumer group. Returns false
 * if the record cannot be read, as after a rewrite of its file.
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

/*
 * Is this message addressed to a single consumer group, and has that group finished it or been
 * dropped? Then nobody needs the message, because the other groups only skip it. The caller holds
 * the state lock.
 */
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
 * Add up the number and the bytes of the record's finished and unfinished messages, in
 * kept[QLOG_FINISHED] and kept[QLOG_UNFINISHED]. `raw_bytes` is the uncompressed size of all its
 * messages.
 *
 * Takes the state lock, shared. The record is in `cache` already, so it is not read from disk
 * under the lock.
 */
static void
frames_divide_record(QcReadCache *cache, const QlogKeptRecord *record, uint64 raw_bytes, QcVolume *kept)
{
	QcPartition *partition;
	QcMessage	message;

	qlog_lock_state_shared();

	/* Load the partition if it was evicted from shared memory. */
	(void) qc_rouse_id(qlog_state, record->partition, NULL);
	partition = qc_resident_by_id(qlog_state, record->partition);
	for (uint32 i = 0; partition != NULL && i < record->location.count; i++)
	{
		uint64		position = record->location.first + i;
		QcRetainKept one = qc_retain_count_kept(qlog_state, partition, position, position + 1);
		QcVolume   *sum = &kept[one.finished > 0 ? QLOG_FINISHED : QLOG_UNFINISHED];

		/* Skip a message that the queue does not keep any more. */
		if (one.finished + one.unfinished == 0 || !frames_read_message(cache, record, i, &message))
			continue;
		sum->count++;

		/*
		 * A message whose only group is done with it stays unfinished until all other groups have
		 * skipped it. Nobody needs it, so its bytes do not count as unfinished.
		 */
		if (one.finished > 0 || !frames_is_spent_copy(partition, position, &message))
			sum->bytes += QC_HASH_SIZE + qc_frame_size(&message);
	}
	qlog_unlock_state();

	/* Scale the uncompressed bytes to the record's size on disk. */
	for (int kind = 0; kind < QLOG_KEPT_KINDS && raw_bytes > 0; kind++)
		kept[kind].bytes = kept[kind].bytes * record->location.size / raw_bytes;
}

/*
 * Correct the bytes in record->kept, which the caller has estimated as if all messages of the
 * record had the same size. Records created before `read_before` were read by an earlier count.
 *
 * The estimate is right if the messages are all finished or all unfinished, and none is addressed
 * to a single group. Any other record is "uneven": it is measured message by message, and the
 * result is cached.
 */
void
qlog_retention_measure_record(QcReadCache *cache, int64 read_before, QlogKeptRecord *record)
{
	uint64		key[2] = {record->partition, record->location.first};
	UnevenRecord *uneven = hash_search(uneven_records, key, HASH_FIND, NULL);
	uint64		finished = record->kept[QLOG_FINISHED].count;
	uint64		unfinished = record->kept[QLOG_UNFINISHED].count;
	bool		all_one_kind = Max(finished, unfinished) == record->location.count;
	bool		has_same_counts = uneven != NULL &&
		uneven->kept[QLOG_FINISHED].count == finished &&
		uneven->kept[QLOG_UNFINISHED].count == unfinished;

	/*
	 * The estimate is right if an earlier count has read the record, and has not cached it as
	 * uneven.
	 */
	if (all_one_kind && uneven == NULL && record->created_at < read_before)
		return;

	/* Read the record, unless its last measurement is still right. */
	if (!has_same_counts || uneven->read_again)
	{
		uint64		raw_bytes = 0;
		bool		addressed = false;
		bool		readable = frames_read_record(cache, record, &raw_bytes, &addressed);

		/* The estimate turns out to be right, so there is nothing to cache. */
		if (readable && all_one_kind && !addressed)
		{
			hash_search(uneven_records, key, HASH_REMOVE, NULL);
			return;
		}

		/*
		 * Measure the record. One that cannot be read counts as empty, and is tried again next
		 * time.
		 */
		uneven = hash_search(uneven_records, key, HASH_ENTER, NULL);
		uneven->read_again = addressed || !readable;
		memset(uneven->kept, 0, sizeof(uneven->kept));
		if (readable)
			frames_divide_record(cache, record, raw_bytes, uneven->kept);
	}
	uneven->used_at = qlog_monotonic();
	memcpy(record->kept, uneven->kept, sizeof(record->kept));
}
