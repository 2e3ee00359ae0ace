/*
 * spool.h
 *		Keeping the messages of a restore until its last row has come, and sorting them.
 *
 * With pg_dump --inserts each row has its own transaction, so the temporary file belongs to the session. It is not a
 * BufFile, because closing one may write, and so fail during an abort.
 */
#ifndef QLOG_DUMP_SPOOL_H
#define QLOG_DUMP_SPOOL_H

#include "pg/base/args.h"

#include "lib/stringinfo.h"
#include "storage/fd.h"
#include "utils/tuplesort.h"

#include "core/format/effect.h"
#include "core/format/frame.h"
#include "core/state/state.h"

/* The states of a message, in the order in which a queue is filled. */
typedef enum QlogSpooledState
{
	QLOG_SPOOLED_DONE,			/* only its ids are left; first, so that newer messages override it */
	QLOG_SPOOLED_DEAD,
	QLOG_SPOOLED_READY,
	QLOG_SPOOLED_DELAYED		/* last, because it may fall due at once and take a position */
} QlogSpooledState;

/* What one group has done with a message. */
typedef struct QlogSpooledDelivery
{
	uint8		group;			/* its index in the queue's list of names */
	bool		is_done;
	QcInheritCursorItem flight; /* unless it is done, and without the position */
	QcStr		reason;			/* of the flight's last failure */
} QlogSpooledDelivery;

/* A checked message. The first four fields give its order. A dead letter has one delivery, which names its group. */
typedef struct QlogSpooled
{
	uint32		queue;			/* its index in the restore */
	QlogSpooledState state;
	int64		due;			/* of a delayed message, or the push of a done one; else 0 */
	int64		ordinal;
	QlogName	partition;
	QcMessage	frame;
	uint8		ndeliveries;
	QlogSpooledDelivery deliveries[QC_GROUPS_MAX];
} QlogSpooled;

/* The messages so far. */
typedef struct QlogSpool
{
	File		file;			/* 0 until a block is full */
	off_t		size;			/* of the file */
	StringInfoData block;		/* the newest messages */
} QlogSpool;

/* Begin a spool in the current memory context, add a message, and remove the file. The last never raises. */
extern void qlog_spool_begin(QlogSpool *spool);
extern void qlog_spool_add(QlogSpool *spool, const QlogSpooled *message);
extern void qlog_spool_close(QlogSpool *spool);

/* Sort the messages of the queues whose indexes are in the set, and close the spool. The caller ends the sort. */
extern Tuplesortstate *qlog_spool_sort(QlogSpool *spool, const Bitmapset *queues);

/* Fetch the next message of that sort into the current memory context, or return false. */
extern bool qlog_spool_next(Tuplesortstate *sort, QlogSpooled *message);

#endif							/* QLOG_DUMP_SPOOL_H */
