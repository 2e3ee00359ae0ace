/*
 * call.h
 *		One call of a handler's function: in a subtransaction, within its time limit, and leaving nothing in the session.
 */
#ifndef QLOG_HANDLER_CALL_H
#define QLOG_HANDLER_CALL_H

#include "pg/handler/prepare.h"
#include "pg/pop/pop_take.h"
#include "pg/answer/run.h"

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
	uint32		ncalls;			/* out: so many have begun in this transaction */
	bool		is_stopped;		/* out: a message was deleted, so the call was undone and has not
								 * failed */
	char	   *why_held;		/* out: the search path is to blame for the error, or NULL */
	QlogJobsRun run;			/* out: what the function has asked of qlog_jobs */
} QlogCall;

/*
 * Call the function, and acknowledge the jobs that have an outcome or steps. Returns NULL, or the error after which all that
 * was rolled back. A client's cancel is raised instead. Everything is allocated in the current memory context.
 *
 * A background process exits if its function ignores the time limit or a delete. The time limit nacks the jobs first, and
 * so does transaction_timeout.
 */
extern ErrorData *qlog_call(QlogCall *call);

/* Should the transaction commit before another call, so that transaction_timeout leaves that call enough time? */
extern bool qlog_call_is_late(void);

/* Report the error of a call as a warning. In a background process, its first line names the queue and the message. */
extern void qlog_call_warn(const QlogCall *call, ErrorData *error);

/* Once the transaction of a call has committed, suspend its job in the next one. */
extern void qlog_call_suspend(const QlogCall *call);

/* Return the ids of n jobs as a uuid[]. */
extern Datum qlog_call_ids(const QlogJob *jobs, uint32 n);

/* Give the jobs of a call back as failed. */
extern void qlog_call_nack(const QlogCall *call, const char *reason);

/* Return why a call has forced this process to exit, or NULL. The error of that exit does not say it. */
extern const char *qlog_call_exit_reason(void);

#endif							/* QLOG_HANDLER_CALL_H */
