/*
 * copy_batch.h
 *		Collecting the effects and messages of a queue's copy, and logging them in slices.
 *
 * A slice becomes two entries: first its effects, then its messages. Neither has a transaction,
 * and neither is flushed. Adding to a full batch logs it first, so all functions may wait and
 * raise. The callers, copy.c and the restore of a dump, hold no lock.
 */
#ifndef QLOG_REPLACE_COPY_BATCH_H
#define QLOG_REPLACE_COPY_BATCH_H

#include "pg/xact/stage.h"

#define QLOG_COPY_SLICE 500		/* objects that one entry adds to the state */

/* One slice of a copy. */
typedef struct QlogCopyBatch
{
	const QlogQueue *queue;		/* the successor */
	MemoryContext memory;		/* reset after each slice */
	uint64		number;			/* of this slice, from 1 */
	uint32		weight;			/* objects */
	uint64		bytes;			/* of frames */
	uint32		reason_bytes;	/* that its effects may add to the buffer of reasons */
	bool		has_lost_reason;	/* of this slice or an earlier one */
	uint32		neffects;
	uint32		nmessages;
	QcOp		effects[QLOG_COPY_SLICE];
	QcOp		messages[QLOG_COPY_SLICE];
} QlogCopyBatch;

/* Allocate an empty batch for this successor in the current memory context. */
extern QlogCopyBatch *qlog_copy_begin(const QlogQueue *queue);

/*
 * Add an effect that makes or visits `weight` objects, at least one. The caller puts its nitems
 * items into the returned writer.
 */
extern QcWriter qlog_copy_effect(QlogCopyBatch *batch, QcEffectKind kind, const void *fixed,
								 uint32 nitems, uint32 weight);

/* Add the creation of a band in a queue with so many groups, and return its id. */
extern uint64 qlog_copy_create_band(QlogCopyBatch *batch, int8 priority, uint32 ngroups);

/* Add the move of a group, with its flights. They all get the move's reason. */
extern void qlog_copy_cursor(QlogCopyBatch *batch, const QcInheritCursor *cursor, const QcInheritCursorItem *flights, uint32 nflights);

/*
 * Let a copied message remember when it arrived, and when it was pushed unless it knows that. It goes without these
 * times if they would make it too large for a log file.
 */
extern void qlog_copy_keep_times(QcMessage *message, int64 pushed_at, int64 arrived_at);

/* Give the groups of a successor their definitions, and submit. This must precede their flights, whose attempts are judged by it. */
extern void qlog_copy_define_groups(QlogCopyBatch *batch, const QlogQueue *successor);

/* Add a message. `op` gives the kind, the partition, the fields of that kind, and `dedup`. */
extern void qlog_copy_message(QlogCopyBatch *batch, QcOp op, const QcMessage *message);

/* Log and settle the slice, and begin the next. Raises 53100 or 53200 if room is lacking. */
extern void qlog_copy_submit(QlogCopyBatch *batch);

#endif							/* QLOG_REPLACE_COPY_BATCH_H */
