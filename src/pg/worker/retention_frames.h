/*
 * retention_frames.h
 *		Measuring a record's messages by their frames, for retention_bytes.c.
 *
 * An index gives only the size of a whole record. That is not the size of its unfinished messages if
 * some are finished or gone, or if one is a copy for a single consumer group.
 *
 * A queue may stay above its limit, and is then counted again and again. So the worker remembers up to
 * when it has read a queue's records, and what it has found in those of these two kinds.
 */
#ifndef QLOG_WORKER_RETENTION_FRAMES_H
#define QLOG_WORKER_RETENTION_FRAMES_H

#include "pg/read/fetch.h"

/* The two kinds of messages that a queue keeps. */
typedef enum QlogKeptKind
{
	QLOG_FINISHED,
	QLOG_UNFINISHED,
	QLOG_KEPT_KINDS
} QlogKeptKind;

/* One record of a queue's log, as its index describes it, and the messages that the queue keeps of it. */
typedef struct QlogKeptRecord
{
	uint64		partition;
	QcLocation	location;
	int64		created_at;
	QcVolume	kept[QLOG_KEPT_KINDS];
} QlogKeptRecord;

/* What the worker remembers of the last exact count of a queue. */
typedef struct QlogExactCount
{
	uint64		queue;			/* the hash key */
	int64		began;			/* monotonic */
	int64		read_before;	/* the records before this time have been read */
	int64		back_at;		/* that of the state's clock, for which read_before holds */
	bool		exceeded;		/* the unfinished messages exceeded the limit */
} QlogExactCount;

/*
 * Return the memory of a queue's last exact count. If there is none, make an empty one or return NULL,
 * as `create` says. The pointer is valid until qlog_retention_forget().
 */
extern QlogExactCount *qlog_retention_last_count(uint64 queue, bool create);

/* Forget what no count has used for an hour. No count may be running. */
extern void qlog_retention_forget(void);

/*
 * Correct record->kept, in which each message has an equal part of the record. `read_before` is that of the
 * last count. A record that cannot be read gets no bytes, so the queue keeps more. No lock may be held.
 */
extern void qlog_retention_measure_record(QcReadCache *cache, int64 read_before, QlogKeptRecord *record);

#endif							/* QLOG_WORKER_RETENTION_FRAMES_H */
