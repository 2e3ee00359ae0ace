/*
 * batch.h
 *		The work inside a handler's transaction: popping a batch, and answering each message after its call.
 */
#ifndef QLOG_HANDLER_BATCH_H
#define QLOG_HANDLER_BATCH_H

#include "pg/handler/call.h"
#include "pg/handler/turn.h"

/* One batch. The caller sets the first four fields and the first of `call`, and zeroes the others. */
typedef struct QlogBatch
{
	QlogName	queue_name;
	QlogName	group;
	QlogQueue	queue;
	uint32		size;			/* the most messages to pop; afterwards, the number that would have
								 * fitted */
	QlogCall	call;

	Pop			pop;
	QlogJob    *jobs;
	uint32		njobs;
	uint32		ncopied;		/* so many of them, from the first on, have their value */
	uint64		bytes;			/* of these values */
	uint32		done;			/* these two count only if the transaction commits */
	uint32		rejected;
	uint32		nacked;
	bool		conflict;		/* has ended the batch */
	bool		suspends;		/* so has the last call, whose job is to be suspended after the
								 * commit */
	char		error[QLOG_HANDLER_TEXT_MAX];	/* the last one, or empty */
} QlogBatch;

/* Pop and handle a batch. Returns false if the transaction must be rolled back. No lock may be held. */
extern bool qlog_batch_work(QlogBatch *batch);

/* Keep the text of an error, and report it as a warning. */
extern void qlog_batch_note_error(QlogBatch *batch, ErrorData *error, bool warns);

#endif							/* QLOG_HANDLER_BATCH_H */
