/*
 * peek_walk.h
 *		Reading the messages of a queue without leasing them, for queue_peek and queue_export.
 *
 * A walk takes the state lock in shared mode for a slice at a time, and calls its visitor without
 * any lock. It raises XX001 if a message is damaged.
 */
#ifndef QLOG_MESSAGE_PEEK_WALK_H
#define QLOG_MESSAGE_PEEK_WALK_H

#include "pg/xact/stage.h"
#include "pg/message/fetch.h"

#define QLOG_ATTEMPT_UNKNOWN UINT32_MAX /* of a message that is finished */

/* The messages to visit. The caller has checked the privilege. */
typedef struct QlogSelection
{
	QlogName	name;
	QlogQueue	queue;
	QlogName	group;
	bool		by_partition;
	QlogName	partition;
	uint64		limit;			/* the most messages to visit, 0 = any number */
	bool		all;			/* include finished and expired messages */
	uint64		from_position;	/* with `all` */
	bool		by_time;		/* with `all`: begin at from_time */
	int64		from_time;
} QlogSelection;

/* A message that has been read. Its pointers are valid until the visitor returns. */
typedef struct QlogVisited
{
	const QlogLocation *loc;
	QlogName	partition;
	QcMessage	message;
	int64		created_at;
} QlogVisited;

typedef void (*QlogVisitor) (void *context, const QlogVisited *visited);

/*
 * Visit the selected messages, in order within each partition. Without selection->all, these are the
 * unexpired ones that the group has not finished. A queue created by this transaction has none.
 */
extern void qlog_visit_messages(const QlogSelection *selection, QlogVisitor visit, void *context);

/* The progress of a group in one partition. */
typedef struct QlogGroupProgress
{
	const QcCursor *cursor;		/* NULL if nothing is in flight */
	bool		stale;			/* after a purge, only leased flights count */
	uint64		first;			/* lowest position to be done */
	uint64		fetch;			/* from here on nothing has been delivered */
	bool		by_time;		/* only messages pushed at `time` or later are to be done */
	int64		time;
} QlogGroupProgress;

/*
 * Compute the progress from the group's cursor or, failing that, its starting point. A NULL group has
 * finished nothing. Nothing is brought up to date, so the caller's hold of the state lock may be shared.
 */
extern QlogGroupProgress qlog_group_progress(const QcGroup *group, const QcPartition *partition);

/* Return the first flight from ref on that a purge has not removed, within the same hold. */
extern const QcFlight *qlog_progress_flight(const QlogGroupProgress *progress, QcRef ref);

#endif							/* QLOG_MESSAGE_PEEK_WALK_H */
