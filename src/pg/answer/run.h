/*
 * run.h
 *		What the function of a handler has done with its one job, and what it asks of qlog_jobs.
 *
 * The function cannot answer its lease, so the handler does that afterwards. The rollback of a subtransaction takes
 * back what was asked or written in it.
 */
#ifndef QLOG_ANSWER_RUN_H
#define QLOG_ANSWER_RUN_H

#include "postgres.h"

#include "fmgr.h"
#include "nodes/pg_list.h"

#include "pg/answer/lease.h"

/* The part of a run that follows subtransactions. */
typedef struct QlogJobsRunState
{
	SubTransactionId subxact;	/* in which it has last changed */
	bool		has_written;	/* data or messages, since the last step */
	bool		keeps_steps;
	bool		is_rejected;
	bool		is_suspended;
} QlogJobsRunState;

/* One call of a function that takes one qlog_message. */
typedef struct QlogJobsRun
{
	Datum		id;
	const QlogLocation *loc;
	MemoryContext memory;
	QlogJobsRunState now;
	List	   *earlier;		/* of QlogJobsRunState, for rollbacks; the newest is last */
	bool		is_long;		/* the function has fenced the job */
	char		text[QC_REASON_MAX + 1];	/* the reason, or the name for job_suspend */
} QlogJobsRun;

/* The run of qlog_lease_of_handler. NULL if there is none, or if that handler takes no single qlog_message. */
extern QlogJobsRun *qlog_jobs_run;

/* Make a zeroed run the present one, until qlog_jobs_run is set to NULL. The current memory context must last so long. */
extern void qlog_jobs_run_begin(QlogJobsRun *run, Datum id, const QlogLocation *loc);

/* Return the handler's run if the first two arguments name its job. Raises QL005 if that is rejected or suspended. */
extern QlogJobsRun *qlog_jobs_run_find(FunctionCallInfo fcinfo);

/* Return the state of the present run, for a change that belongs to the current subtransaction. */
extern QlogJobsRunState *qlog_jobs_run_change(void);

/* If there is a run, note that its function writes something. */
extern void qlog_jobs_run_note_write(void);

#endif							/* QLOG_ANSWER_RUN_H */
