/*
 * verify.h
 *		Verifying logs inside the server.
 *
 * A verification finds the damaged places in a log's files, and the messages that are in the state
 * but in no file. qlog_verify(), qlog_repair() and the scrub worker call in, without the state
 * lock. The functions check for interrupts and may raise, except for the callback.
 */
#ifndef QLOG_DAMAGE_VERIFY_H
#define QLOG_DAMAGE_VERIFY_H

#include "pg/damage/verify_progress.h"

#include "core/base/intervals.h"
#include "core/read/verify.h"

/* Messages [first, end) of a partition are in no file. */
typedef struct QlogMissing
{
	uint64		partition;
	uint64		first;
	uint64		end;
} QlogMissing;

/* A verification in progress, private to its process. */
typedef struct QlogVerify
{
	bool		deep;
	QlogVerifyProgress *progress;	/* may be NULL */

	/* The results for the last log and the last queue, palloc'ed. */
	QcFinding  *findings;
	uint32		nfindings;
	uint32		max_findings;
	QlogMissing *missing;
	uint32		nmissing;
	uint32		max_missing;

	/* The end of the log when it was read, and the positions that its good records cover. */
	uint64		log;
	uint64		file;
	uint64		tail;
	uint64		seq;
	QcIntervals cover;
	MemoryContext context;		/* of all of it */
	bool		failed;			/* no memory, in a callback */
	bool		forgiving;		/* temporary read errors are not raised */
} QlogVerify;

/* Begin and end a verification. `what` names it in the progress view. */
extern void qlog_verify_begin(QlogVerify *verify, bool deep, const char *what);
extern void qlog_verify_end(QlogVerify *verify);

/* Read all files of a log, and fill in findings and cover. Raises 58030 on an I/O error. */
extern void qlog_verify_log(QlogVerify *verify, uint64 log);

/*
 * The callback QcVerify.record: add to cover. Sets `failed` and returns false if memory is short.
 */
extern bool qlog_verify_record(void *verify, uint64_t partition, uint64_t first, uint32_t count);

/* Fill in the missing messages of a queue. Its log must have been read into cover. */
extern void qlog_verify_queue(QlogVerify *verify, uint64 queue);

/*
 * Find the next missing file of the system log that a start would need, in the ascending list from
 * index *at on. Returns false if there is none, and for all other logs.
 */
extern bool qlog_verify_gap(uint64 log, const uint64 *files, uint32 n, uint32 *at, QcFinding *finding);

/*
 * Copy the name of a partition, or the label of a side queue, into a buffer of QLOG_NAME_MAX
 * bytes. Returns its length. Takes the state lock, shared.
 */
extern uint16 qlog_verify_partition(uint64 partition, char *name);

/*
 * A file is shorter than its index says (QcFinding.by_index): is that damage? It is if messages
 * from that part are missing. Otherwise the index predates a rewrite. Files of the system log are
 * never rewritten, so there it is always damage.
 */
extern bool qlog_verify_ends_early(const QcFinding *finding);

/* Add the files and bytes of a log to the totals in the progress view. */
extern void qlog_verify_count(QlogVerify *verify, uint64 log);

#endif							/* QLOG_DAMAGE_VERIFY_H */
