/*
 * delayed.h
 *		Walking over the delayed messages of a queue, a slice at a time, in commit order.
 *
 * The callers hold no lock.
 */
#ifndef QLOG_READ_DELAYED_H
#define QLOG_READ_DELAYED_H

#include "pg/read/fetch.h"

#include "core/delivery/delay.h"

#define QLOG_DELAYED_SLICE 256	/* messages per hold of the state lock */

/*
 * A copy of the state's knowledge of a delayed message. The message may have left its side queue
 * since.
 */
typedef struct QlogDelayed
{
	QlogLocation loc;			/* in the side queue */
	int64		due;			/* microseconds since the Unix epoch */
	uint64		target;			/* the partition that it will enter */
} QlogDelayed;

/* A walk and its current slice. */
typedef struct QlogDelayedWalk
{
	uint64		queue;
	uint64		next;			/* position in the side queue */
	uint64		end;			/* messages from here on were pushed after the walk began */
	QlogName	only;			/* the partition, or a NULL text for all */
	uint64		target;			/* its id, or 0 if all messages must be looked at */
	QcDelayPlace place;			/* with `target`, or backward */
	bool		backward;		/* the slices come newest first, and `end` falls */
	int64		due_from;		/* only messages that are due from here to there */
	int64		due_to;
	uint32		most;			/* messages that the next slice looks at; 0 for a whole one */
	QcRef		hint;			/* into the memory index */
	uint32		n;
	QlogDelayed messages[QLOG_DELAYED_SLICE];
} QlogDelayedWalk;

/*
 * Find the record for a location that was noted without a hint. *hint is 0, or the value left by
 * the last call. Takes the state lock, shared.
 */
extern void qlog_delayed_locate(QlogLocation *loc, QcRef *hint);

/* Begin a palloc'd walk over the messages of one partition, or of all if its text is NULL. Takes the state lock, shared. */
extern QlogDelayedWalk *qlog_delayed_begin_in(uint64 queue, QlogName partition);

/*
 * Copy the next slice, whose messages can then be read. Returns false at the end of the walk.
 * Takes the state lock, shared.
 */
extern bool qlog_delayed_next(QlogDelayedWalk *walk);

#endif							/* QLOG_READ_DELAYED_H */
