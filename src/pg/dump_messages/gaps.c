/*
 * gaps.c
 *		The causes of gaps, and the last gaps of each database (gaps.h).
 */
#include "pg/dump_messages/gaps.h"

#include "miscadmin.h"
#include "storage/lwlock.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"

#define DATABASES 128			/* whose gaps are remembered; the oldest make way */

/* The piece of shared memory. A free place is all zeros. */
typedef struct LastGaps
{
	LWLock		lock;
	QlogDumpGaps of_database[DATABASES];
} LastGaps;

static const QlogGapText texts[] = {
	[QLOG_GAP_UNANNOUNCED] = {
		"not_pg_dump",
		"The transaction did not begin with the settings of pg_dump.",
		"Run pg_dump on a direct connection, and not through a pooler in transaction mode."
	},
	[QLOG_GAP_STANDBY] = {
		"standby",
		"The server was a standby.",
		"Dump the primary."
	},
	[QLOG_GAP_OUT_OF_SERVICE] = {
		"out_of_service",
		"The queues were not in service when the dump began.",
		"qlog_check_setup() says why."
	},
	[QLOG_GAP_PRIVILEGE] = {
		"privilege",
		"The dumping role may not read the messages.",
		"The queue's owner can give the role the privilege pop with queue_grant(), or a superuser can make it a member of pg_read_all_data."
	},
	[QLOG_GAP_IMPORTED_SNAPSHOT] = {
		"imported_snapshot",
		"The snapshot was exported by a transaction that is not a dump of the same role.",
		"Run pg_dump without --snapshot."
	},
	[QLOG_GAP_NO_CHECKPOINT] = {
		"no_checkpoint_snapshot",
		"qlog had no usable snapshot of its checkpoint.",
		"Let a superuser set qlog.snapshot_interval above 0, or call qlog_checkpoint(true) before the dump."
	},
	[QLOG_GAP_OVERTAKEN] = {
		"overtaken",
		"Too many transactions committed between the dump's snapshot and its first query.",
		"Repeat the dump."
	},
	[QLOG_GAP_RELEASED] = {
		"released",
		"The dump had released its log files, because it seemed to be past the messages.",
		"Read the messages once for each snapshot, and before the other tables."
	},
	[QLOG_GAP_DISK_SPACE] = {
		"disk_space",
		"The disk was too full to keep the dump's files.",
		"Make room on the disk, and repeat the dump."
	},
	[QLOG_GAP_TIME_LIMIT] = {
		"time_limit",
		"The dump kept its log files for more than 24 hours.",
		"Without --jobs, pg_dump reads the messages early."
	},
	[QLOG_GAP_MEMORY] = {
		"memory",
		"The server had too little free memory for a second copy of qlog's state.",
		"Give the server more memory, or take a physical backup."
	},
	[QLOG_GAP_DAMAGE] = {
		"damage",
		"A file of qlog is damaged, or could not be read.",
		"Examine the queues with qlog_verify()."
	}
};

/* NULL if the library was not preloaded. */
static LastGaps *last;

Size
qlog_gaps_size(void)
{
	return sizeof(LastGaps);
}

void
qlog_gaps_init(void *block, bool fresh)
{
	last = block;
	if (!fresh)
		return;
	memset(last, 0, sizeof(LastGaps));
	LWLockInitialize(&last->lock, qlog_new_tranche("QlogDumpGaps"));
}

const QlogGapText *
qlog_gap_text(QlogGap gap)
{
	Assert(gap != QLOG_GAP_NONE);
	return &texts[gap];
}

void
qlog_gaps_add(QlogDumpGaps *gaps, const char *queue, QlogGap gap, const char *detail)
{
	if (gaps->count++ == 0)
	{
		gaps->first = gap;
		strlcpy(gaps->queue, queue == NULL ? "" : queue, sizeof(gaps->queue));
	}
	ereport(qlog_strict_dumps ? ERROR : WARNING,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 queue == NULL ? errmsg("the dump lacks the messages of all queues") :
			 errmsg("the dump lacks the messages of queue \"%s\"", queue),
			 errdetail_internal("%s", detail),
			 errhint("%s", qlog_gap_text(gap)->hint)));
}

/* Return the place of this database, or else a free place or the oldest one. The caller holds the lock. */
static QlogDumpGaps *
gaps_find_place(void)
{
	QlogDumpGaps *oldest = last->of_database;

	for (QlogDumpGaps *place = last->of_database; place < last->of_database + DATABASES; place++)
	{
		if (place->database == MyDatabaseId)
			return place;
		if (place->ended_at < oldest->ended_at)
			oldest = place;
	}
	return oldest;
}

void
qlog_gaps_publish(QlogDumpGaps *gaps)
{
	QlogDumpGaps *place;

	if (last == NULL)
		return;
	gaps->database = MyDatabaseId;
	gaps->ended_at = qlog_now();
	LWLockAcquire(&last->lock, LW_EXCLUSIVE);
	place = gaps_find_place();
	if (gaps->count > 0)
		*place = *gaps;
	else if (place->database == MyDatabaseId)
		*place = (QlogDumpGaps) {0};
	LWLockRelease(&last->lock);
}

QlogDumpGaps
qlog_gaps_of_last_dump(void)
{
	QlogDumpGaps gaps;

	LWLockAcquire(&last->lock, LW_SHARED);
	gaps = *gaps_find_place();
	LWLockRelease(&last->lock);
	return gaps.database == MyDatabaseId ? gaps : (QlogDumpGaps) {0};
}
