/*
 * fetch.h
 *		Reading messages in the server.
 *
 * A message is located under the state lock, and read without it through a cache that is private
 * to the process. All code that shows, delivers, answers or moves messages comes here.
 */
#ifndef QLOG_READ_FETCH_H
#define QLOG_READ_FETCH_H

#include "pg/base/args.h"

#include "core/read/read.h"

/* The identity of a message and the location of its record, as noted under the state lock. */
typedef struct QlogLocation
{
	uint64		partition;
	uint64		position;
	QcLocation	location;		/* file 0 = not in the memory index */
	uint32		attempt;		/* deliveries so far */
	bool		is_first;		/* set only by a pop: it has been ready ever since its push */
} QlogLocation;

/*
 * Note the location of a message. The caller holds the state lock, at least shared.
 *
 * *hint is where the search in the memory index begins, such as the result for the previous
 * message. It is updated, so a hint inside the state needs the exclusive lock. A NULL hint skips
 * the search, for a message that will not be read.
 */
extern void qlog_locate(QcPartition *partition, uint64 position, uint32 attempt, QcRef *hint,
						QlogLocation *loc);

/* Set up a separate read cache over this process's open files. End it with qc_read_end(). */
extern void qlog_fetch_cache(QcReadCache *made);

/*
 * Read a message; its pointers are valid until the next call or the end of the transaction.
 * No lock may be held. Raises XX001,
 * with file and offset, if the record is damaged. Raises 40001 if the message is gone, which
 * cannot happen to one that this transaction holds.
 */
extern void qlog_fetch(const QlogLocation *loc, QcMessage *message, int64 *created_at);

/* Like qlog_fetch(), but errors are returned. QC_NOTFOUND means that the message is gone. */
extern QcStatus qlog_fetch_try(const QlogLocation *loc, QcMessage *message, int64 *created_at,
							   QcError *err);

/*
 * Prepare to fetch one message that a caller has named, after which others of its record may follow in any order
 * (kept_records.h). The pointers of the last message become invalid. No lock may be held.
 */
extern void qlog_fetch_prepare_single(const QlogLocation *loc);

/* Like qc_read_skip_to_id(), for the record that was read last. */
extern uint32 qlog_fetch_skip_to_id(const QcLocation *location, const uint8 *id, uint32 from);

/* Return the bytes of the messages that were read since the last call. */
extern uint64 qlog_fetch_take_bytes(void);

/* Free the buffers of the records that were read. */
extern void qlog_fetch_give_back(void);

/* Return the seq of the entry that wrote the message that was read last. */
extern uint64 qlog_fetch_seq(void);

/* Return the time of that entry. */
extern int64 qlog_fetch_created_at(void);

/* Return the log, the file and the offset of its record. */
extern QcLocation qlog_fetch_record(void);

/*
 * Prepare to fetch these n messages in order. If the first few are in small records that lie close
 * together, they are read with one system call. Returns the number of messages, at least one,
 * after which to call again. No lock may be held.
 */
extern uint32 qlog_fetch_ahead(const QlogLocation *locs, uint32 n);

/* Is a message that could not be read lost for good, rather than out of reach for the moment? */
extern bool qlog_fetch_lost(QcStatus status);

/*
 * Can the message be written again, into another partition? Returns QC_LIMIT if it exceeds half a
 * log file, because qlog.segment_size was lowered after its push. It is not lost, and moves once
 * the setting is raised.
 */
extern QcStatus qlog_fetch_movable(const QcMessage *message, QcError *err);

/*
 * Find the next record of a walk (qc_read_walk), or return false at the end. Its messages may be
 * invisible. Raises XX001 if a file is damaged.
 */
extern bool qlog_fetch_walk(QcReadWalk *walk, uint64 *partition, QcLocation *location);

/* Like qlog_fetch(), but returns false if the message was removed after it was located. */
extern bool qlog_fetch_if_there(const QlogLocation *loc, QcMessage *message, int64 *created_at);

/*
 * Read `size` unchecked bytes of a record, from offset `at`. Returns false if the file was deleted
 * or is too short after a rewrite. Raises 58030 on an I/O error.
 */
extern bool qlog_fetch_bytes(const QcLocation *location, uint64 at, void *bytes, Size size);

/* Read the time of a message's push from its record header, or return false. Never raises. */
extern bool qlog_fetch_time(const QlogLocation *loc, int64 *created_at);

/* Raise XX001 for a queue that recovery or a reader found damaged. */
extern _Noreturn void qlog_refuse_damaged(const QlogName queue, uint64 log, uint64 file, uint64 position);

#endif							/* QLOG_READ_FETCH_H */
