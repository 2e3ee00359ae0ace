/*
 * call.h
 *		One call of a handler's function: in a subtransaction, within its time limit, and leaving nothing in the session.
 */
#ifndef QLOG_HANDLER_CALL_H
#define QLOG_HANDLER_CALL_H

#include "pg/handler/prepare.h"
#include "pg/message/pop_take.h"
#include "pg/message/run.h"

#include "utils/uuid.h"

/* A leased message, copied out of the read cache. */
typedef struct QlogJob
{
	QlogLocation loc;
	pg_uuid_t	id;
	Datum		value;			/* a qlog_message, or the payload with a zero byte behind it */
	bool		binary;
	bool		has_outcome;	/* the next two are set only then */
	int32		attempt;
	Datum		partition;
} QlogJob;

/* A call for one job, or for all of a batch. */
typedef struct QlogCall
{
	QlogPrepared *prepared;
	const Pop  *pop;
	bool		in_session;		/* the process is a client's, and must survive */
	bool		keeps_locks;	/* that client has advisory locks of its own */
	const QlogJob *jobs;
	uint32		njobs;
	int			synchronous_commit; /* out: the strongest level with which a call has ended */
	QlogJobsRun run;			/* out: what the function has asked of qlog_jobs */
} QlogCall;

/*
 * Call the function, and acknowledge the jobs that have an outcome or steps. Returns NULL, or the error after which all that
 * was rolled back. A client's cancel is raised instead. Everything is allocated in the current memory context.
 *
 * A background process whose function ignores the time limit nacks the jobs and exits.
 */
extern ErrorData *qlog_call(QlogCall *call);

/* Once the transaction of a call has committed, suspend its job in the next one. */
extern void qlog_call_suspend(const QlogCall *call);

/* Return the ids of n jobs as a uuid[]. */
extern Datum qlog_call_ids(const QlogJob *jobs, uint32 n);

/* Give the jobs of a call back as failed. */
extern void qlog_call_nack(const QlogCall *call, const char *reason);

#endif							/* QLOG_HANDLER_CALL_H */
