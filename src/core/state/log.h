/*
 * log.h
 *		Logs: where the next record of each goes, and the zero-filled room that awaits it.
 *
 * A log appends to its active file at `tail`, within bytes that were allocated or zero-filled
 * earlier (`allocated`). If a record does not fit, the log rolls to the next file, which must
 * exist already. No file is created or extended once an entry has a seq: a transaction first takes
 * a credit in each log. If room is lacking, it extends the log while holding no lock that
 * appenders need.
 *
 * Outstanding credits always fit, in whatever order they are used. Either all fit into the rest of
 * the active file, or all fit into the following files, each of which may waste up to the size of
 * the largest credited record.
 *
 * The caller holds the state lock. The I/O is in core/dir/log_files.h.
 */
#ifndef QC_STATE_LOG_H
#define QC_STATE_LOG_H

#include "core/dir/log_files.h"
#include "core/state/state.h"

/* One log. The state lock guards all fields except those marked with the write lock. */
typedef struct QcLog
{
	uint64_t	id;
	QcRef		id_next;
	QcRef		next;			/* of all logs */
	QcRef		previous;
	uint32_t	lists;			/* in which it is: bits, by QcLogList */
	uint64_t	file;			/* active file */
	uint64_t	allocated;		/* its size, which may not be synced yet */
	uint64_t	plain_file;		/* found by recovery, partly written and without salt; 0 = none */
	QcDirty		dirty;
	uint64_t	last_file;		/* newest file that exists; those after `file` are empty */

	/* An entry changes only the second cache line. */
	uint64_t	tail;			/* where its next record goes */
	uint64_t	credit;			/* bytes credited and not used yet */
	uint64_t	record_max;		/* largest record among them */
	uint64_t	nindexed;		/* index entries of this log in memory */
	QcList		index;			/* its entries, oldest first, through QcIndexEntry.of_log */

	QcLink		links[QC_LOGS_LISTS];
	uint64_t	last_allocated; /* zero-filled size of last_file; files between are full */
	uint64_t	index_file;		/* the memory index holds every record of this log from */
	uint64_t	index_position; /* this file and position on */
	uint64_t	dirty_first;	/* write lock: files written and not synced, 0 = none */
	uint64_t	dirty_last;
	QcRef		dirty_next;		/* write lock: list of such logs */
	uint32_t	reclaimed;		/* grows when reclaim deletes or rewrites one of its files */
	uint64_t	looked_at;		/* its end at the checkpointer's last visit */
	int64_t		dedup_since;	/* of the last start: where the longest dedup window began */
	int64_t		dedup_before;	/* ... and before when ids may have lingered; 0 = none */
	int64_t		last_dedup;		/* newest push with a dedup id that is known of; 0 = none */
	uint32_t	dedup_rebuilt:1;	/* the last start read ids from dedup_since on */
	uint32_t	nqueues:31;		/* queues whose messages go here; q0: 0 */
	uint32_t	grown;			/* consecutive visits that found it grown */
	uint64_t	dropped_seq;	/* its last queue went away at this seq: removable once the mark is
								 * there */
	uint64_t	removals;		/* grows when messages in it are gone: reclaim looks again */
	uint64_t	first_file;		/* no file below it exists, as far as reclaim knows */
	uint64_t	closed_bytes;	/* size of the closed files that exist (core/space/reclaim_size.c) */
} QcLog;

/* Where a record goes. */
typedef struct QcPlace
{
	uint64_t	file;
	uint64_t	position;
	bool		rolled;			/* first record of its file: the header's first_seq must be written */
} QcPlace;

extern QcLog *qc_log_by_id(QcState *st, uint64_t id);

/* Zero-filled size of the active file, or of a later one. */
extern uint64_t qc_log_file_allocated(const QcLog *log, uint64_t file, uint64_t segment_size);

/* Append a log to a list, or remove it from the list. Both are idempotent. */
extern void qc_log_list(QcState *st, QcLog *log, QcLogList list);
extern void qc_log_unlist(QcState *st, QcLog *log, QcLogList list);

static inline QcLog *
qc_log_listed(QcState *st, QcLogList list)
{
	return QC_AT(st, QcLog, st->log_lists[list].head);
}

/*
 * The log that takes a queue's messages: its own, or one of the shared ones, whose number is fixed
 * (core/dir/dir.h).
 */
static inline uint64_t
qc_log_of_queue(uint32_t shards, uint64_t queue)
{
	return shards == 0 ? queue : 1 + queue % shards;
}

/*
 * Logs that were made with the directory and stay as long as it: the system log and shared ones.
 * Others come and go with their queue.
 */
static inline bool
qc_log_stays(uint32_t shards, uint64_t log)
{
	return log <= shards;
}

QC_MARK_DIRTY(log, QcLog, LOG)

/*
 * Add a log to the state; its files exist (qc_log_create_files). Done before the entry that
 * creates its queue, so that this entry can take credit in it. NULL if the state memory is full.
 */
extern QcLog *qc_log_add(QcState *st, uint64_t id, uint64_t file, uint64_t tail, uint64_t allocated,
						 bool credited);

/*
 * Remove one obsolete log from the state and return its id, or 0 if there is none. A log is
 * obsolete if it has no queue, credit or unsynced write, and qc_low_water has reached dropped_seq.
 * The next dump deletes its row; its directory may be removed only after that dump is stored.
 */
extern uint64_t qc_log_remove_next(QcState *st);

/*
 * Set *waits if some dropped log still waits for qc_low_water, and *ready if some no longer does.
 */
extern void qc_log_removal(QcState *st, bool *waits, bool *ready);

/* Schedule the removal of a log that has no queues. The system log and shared logs stay. */
extern void qc_log_abandon(QcState *st, QcLog *log);

/*
 * Close the active file early and make the next one active. Returns false if the active file is
 * empty, if there is no next file, or if the outstanding credits would not fit.
 */
extern bool qc_log_seal(QcState *st, QcLog *log, uint64_t segment_size);

/*
 * Fetch up to max log ids and return their number, which may be 0. *at is the place to resume from.
 * Start with 0, and go on until it reaches st->log_ids.nbuckets, which never changes.
 */
extern uint32_t qc_log_ids(QcState *st, uint32_t *at, uint64_t *ids, uint32_t max);

/* Note that messages of the queue were removed, so that reclaim examines its log again. */
static inline void
qc_log_note_removal(QcState *st, const QcQueue *queue)
{
	QcLog	   *log = QC_AT(st, QcLog, queue->log);

	if (log != NULL)
		log->removals++;
}

/*
 * Take a credit for `bytes` of records, the largest of which has `record` bytes. Returns QC_BUSY
 * and fills *extend if room is lacking. The caller then runs qc_log_extend_io without the lock,
 * calls qc_log_extended, and tries again.
 */
extern QcStatus qc_log_credit(QcState *st, QcLog *log, uint64_t bytes, uint64_t record,
							  uint64_t segment_size, QcExtend *extend);
extern void qc_log_uncredit(QcState *st, QcLog *log, uint64_t bytes);

/* Take the next place for a record of this size out of the credit: cannot fail. */
extern QcPlace qc_log_place(QcState *st, QcLog *log, uint64_t size, uint64_t segment_size);

/*
 * Record a finished extension. Does nothing if the log is gone or is already known to be that
 * large.
 */
extern void qc_log_extended(QcState *st, const QcExtend *extend, uint64_t segment_size);

#endif							/* QC_STATE_LOG_H */
