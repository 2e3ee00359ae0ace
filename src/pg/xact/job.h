/*
 * job.h
 *		A job's transaction, which a worker marks with SET LOCAL qlog.job_transaction.
 *
 * The mark is a SET, because a function call would take the snapshot before the job could choose its isolation
 * level. It is kept here and not among PostgreSQL's settings, so neither RESET nor a savepoint removes it.
 *
 * The job's settings and its role lie in a nest level of their own. That level is taken back after the commit, as
 * a rollback would take it back. Whatever was set before the mark stays.
 *
 * A job may send a COMMIT or a ROLLBACK of its own, with more statements behind it. So the mark lasts until a request
 * of the client ends outside any transaction block, and each transaction until then is the job's.
 *
 * The client learns where the transaction runs, and what has become of it, from ParameterStatus messages.
 *
 * A job without a transaction leaves its settings in the session. SET qlog.watch_session spares most such jobs the
 * reset: the client is told of the first statement or function that could make one necessary.
 *
 * No rollback frees the advisory locks of a session. With "unlock" in the mark, those of an aborted transaction are
 * released before a pooler can give the session to others. A job with several transactions or none needs a session of
 * its own, and ends with SET qlog.job_locks = keep or release. The client is told whether that is necessary.
 */
#ifndef QLOG_XACT_JOB_H
#define QLOG_XACT_JOB_H

#include "postgres.h"

/* Define the setting and install the hooks, while the library is being preloaded. */
extern void qlog_job_init(void);

/* The role that began the job, with whose privileges a lease may be answered too. Else InvalidOid. */
extern Oid	qlog_job_role(void);

/* Before an ack or a step: undo a SET TRANSACTION READ ONLY of the job. */
extern void qlog_job_make_writable(void);

#endif							/* QLOG_XACT_JOB_H */
