/*
 * dumps.h
 *		The running dumps with messages, and the files that they keep (doc/protocol.md, D3).
 *
 * A dump announces itself before it takes its snapshot. It then keeps the newest snapshot of the checkpoint, the log
 * files that begin at or below its cut, and the logs of dropped queues. Later files are reclaimed as usual. The further
 * connections of a parallel dump use the files of the first one.
 *
 * Call these functions without an LWLock.
 */
#ifndef QLOG_FILES_DUMPS_H
#define QLOG_FILES_DUMPS_H

#include "postgres.h"

/* Why a dump lacks messages. */
typedef enum QlogGap
{
	QLOG_GAP_NONE,
	QLOG_GAP_UNANNOUNCED,
	QLOG_GAP_STANDBY,
	QLOG_GAP_OUT_OF_SERVICE,
	QLOG_GAP_PRIVILEGE,
	QLOG_GAP_IMPORTED_SNAPSHOT,
	QLOG_GAP_NO_CHECKPOINT,
	QLOG_GAP_OVERTAKEN,
	QLOG_GAP_RELEASED,
	QLOG_GAP_DISK_SPACE,
	QLOG_GAP_TIME_LIMIT,
	QLOG_GAP_MEMORY,
	QLOG_GAP_DAMAGE
} QlogGap;

/* The entries that a dump replays. */
typedef struct QlogDumpRange
{
	uint64		mark;			/* of the checkpoint's snapshot, or 0 for the beginning of the logs */
	uint64		cut;			/* pg/shared/dump_cut.h */
} QlogDumpRange;

/* The piece of shared memory. */
extern Size qlog_dumps_size(void);
extern void qlog_dumps_init(void *block, bool fresh);

/* ---- the dump of the current transaction ---- */

/* The transaction is a dump, and has no snapshot yet. Unless it is known to have a gap, it begins to keep files. */
extern void qlog_dump_announce(QlogGap gap);

/* A query begins. If it is the first one of a dump, find the cut. */
extern void qlog_dump_take_cut(void);

/* The transaction has imported the snapshot of this name. Use the files of the dump that has exported it, if any. */
extern void qlog_dump_join(const char *snapshot);

/* Has the transaction announced a dump that keeps files, and taken its own snapshot? */
extern bool qlog_dump_leads(void);

/* Set the dump's range and return QLOG_GAP_NONE, or return why its files are not kept. This needs no shared memory. */
extern QlogGap qlog_dump_range(QlogDumpRange *range);

/* No connection of the dump needs its files any more. */
extern void qlog_dump_release(void);

/* ---- all dumps ---- */

/*
 * Return the seq up to which dumps need the records, or 0. The answer of this function and of the next holds from
 * qlog_backup_keep_out to qlog_backup_let_in.
 */
extern uint64 qlog_dumps_kept_seq(void);
extern bool qlog_dumps_keep_snapshot(uint64_t mark);

/*
 * A file stays only for dumps. Take the files from those that are too old, and from all if the disk is filling up.
 * Returns true if the room is running out, so that the caller should come back soon.
 */
extern bool qlog_dumps_make_way(void);

/* Return the pid of the oldest dump that keeps files and set its age, or return 0. */
extern int	qlog_dumps_oldest(int64 *age_us);

#endif							/* QLOG_FILES_DUMPS_H */
