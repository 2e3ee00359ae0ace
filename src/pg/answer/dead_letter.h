/*
 * dead_letter.h
 *		Moving exhausted messages to the dead letters, outside of any transaction.
 *
 * For each message, one entry holds both its copy in the group's side queue and the effect that
 * ends it in its partition. The messages are noted under the state lock and read without it. The
 * entry is sequenced only if the notes are still true. So after a crash or the exit of a process,
 * a message is either still to be moved or a dead letter, never both or neither.
 *
 * pg/worker/exhausted.c and pg/answer/nack.c move messages this way. pg/sql/ack.c and pg/sql/dead.c
 * use the helpers for single letters.
 */
#ifndef QLOG_ANSWER_DEAD_LETTER_H
#define QLOG_ANSWER_DEAD_LETTER_H

#include "pg/capture/capture.h"
#include "pg/read/fetch.h"

#include "core/commit/plan.h"

#define QLOG_LETTERS_MAX 64		/* messages that are moved by one entry */

/* An exhausted message, as noted under the state lock. */
typedef struct QlogExhausted
{
	QlogLocation loc;			/* attempt: how often it has been delivered */
	uint8		cause;			/* QC_DEAD_* */
	uint64		reason;			/* the key of the reason that its flight has, or 0 */
	QcStr		error;			/* set by qlog_letters_ops: the consumer's words for the last
								 * failure, if any */
	uint16		partition_len;
	char		partition[QLOG_NAME_MAX];
} QlogExhausted;

/* Messages of one queue and group that one entry moves. */
typedef struct QlogLetters
{
	uint64		queue;
	uint64		group;
	uint64		log;
	Oid			database;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	int			level;			/* zstd */
	bool		keep;			/* option dead_letters; otherwise they are dropped */
	QlogRecording recording;
	uint16		group_len;
	char		group_name[QLOG_NAME_MAX];
	uint64		side;			/* 0 = the group has none yet */
	QcStr		reason;			/* the consumer's reason; bytes is NULL without one */
	uint32		n;
	QlogExhausted exhausted[QLOG_LETTERS_MAX];
} QlogLetters;

/* Begin an empty batch for a queue and group. The caller holds the state lock, at least shared. */
extern void qlog_letters_begin(QlogLetters *letters, const QcQueue *queue, const QcGroup *group);

/* Add a message to the batch. The lock and the hint are as for qlog_locate(). */
extern void qlog_letters_add(QlogLetters *letters, QcPartition *partition, uint64 position,
							 uint32 attempt, uint8 cause, QcRef *hint);

/*
 * Are the queue and the group still live, in service and as noted? The caller holds the state
 * lock, and must check the messages itself.
 */
extern bool qlog_letters_still_due(const QlogLetters *letters);

/*
 * Read the messages and fill `ops`, which has room for QLOG_LETTERS_MAX, with the palloc'ed
 * operations that move them. No lock may be held. If the messages are large, letters->n is
 * lowered.
 *
 * A damaged message gets a letter that says so. Any other failure ends the batch before that
 * message, and is returned if it is the first. For QC_LIMIT, which concerns that message alone,
 * letters->n is then 1.
 */
extern QcStatus qlog_letters_ops(QlogLetters *letters, QcOp *ops, QcError *err);

/* Record the deaths after these operations have been logged. No lock may be held. */
extern void qlog_letters_capture(const QlogLetters *letters, const QcOp *ops);

/*
 * Turn a message into its dead letter: drop its time to live, and add its origin and the reason. A reason without bytes
 * stands for the text of the effect's cause. If these would make it too large for a log file, the effect asks for a note.
 */
extern void qlog_dead_frame(QcMessage *message, QcDead *dead, QlogName partition, QcStr reason);

/*
 * Make the letter for an unreadable message. It has no payload; its palloc'ed reason is the error.
 */
extern void qlog_dead_lost(QcMessage *message, QcDead *dead, QlogName partition, const QcError *reading);

/* Return the default reason for a QC_DEAD_* cause, for use if the consumer gave none. */
extern QcStr qlog_dead_reason(uint8 cause);

#endif							/* QLOG_ANSWER_DEAD_LETTER_H */
