/*
 * batch.h
 *		The work inside a handler's transaction: popping a batch, and answering each message after its call.
 */
#ifndef QLOG_HANDLER_BATCH_H
#define QLOG_HANDLER_BATCH_H

#include "pg/handler/call.h"
#include "pg/handler/transaction.h"

/* Why a batch has ended before its last job, with an error that is not blamed on the job. */
typedef enum QlogBatchStop
{
	QLOG_BATCH_NO_STOP,
	QLOG_BATCH_CONFLICT,		/* perhaps with another worker of this handler */
	QLOG_BATCH_OTHER_CAUSE,		/* such as a full queue, or another message of the same call */
	QLOG_BATCH_MISSING_SCHEMA,	/* one that is left out of the search path, or that of qlog_jobs */
	QLOG_BATCH_STALE_PROCESS	/* an earlier job may have left the cause in the process */
} QlogBatchStop;

/* One batch. The caller sets the first five fields and the first of `call`, and zeroes the others. */
typedef struct QlogBatch
{
	QlogName	queue_name;
	QlogName	group;
	QlogQueue	queue;
	uint32		size;			/* the most messages to pop; afterwards, the number that would have
								 * fitted */
	int			last_failure;	/* the SQLSTATE of this process's last job, or 0 after a success;
								 * is kept up to date */
	QlogCall	call;

	Pop			pop;
	QlogJob    *jobs;
	uint32		njobs;
	uint32		ncopied;		/* so many of them, from the first on, have their value */
	uint64		bytes;			/* of these values */
	uint32		done;			/* these two count only if the transaction commits */
	uint32		rejected;
	uint32		nacked;
	uint32		spared;			/* failures of the last call's message that have cost no attempt */
	bool		fails_again;	/* two jobs in a row have failed */
	QlogBatchStop stop;
	bool		suspends;		/* the batch has ended with a job that is to be suspended after the
								 * commit */
	char		error[QLOG_HANDLER_TEXT_MAX];	/* the last one, or empty */
} QlogBatch;

/* Pop and handle a batch. Returns false if the transaction must be rolled back. No lock may be held. */
extern bool qlog_batch_work(QlogBatch *batch);

/* Keep the text of an error, and report it as a warning if `warns` is set. */
extern void qlog_batch_note_error(QlogBatch *batch, ErrorData *error, bool warns);

#endif							/* QLOG_HANDLER_BATCH_H */
