/*
 * jobs.h
 *		What the extension qlog_jobs needs and qlog's SQL does not offer.
 *
 * The scripts of qlog_jobs declare these functions themselves, so they work with any version of qlog's own
 * script. None of them waits for a lock on a name or lists the definitions of other queues.
 */
#ifndef QLOG_JOBS_JOBS_H
#define QLOG_JOBS_JOBS_H

#include "postgres.h"

#include "pg/base/row.h"
#include "pg/answer/lease.h"
#include "pg/scan/backlog.h"

/* Find a function of qlog_jobs in its own schema, or return InvalidOid. */
extern Oid	qlog_jobs_function(char *name, int nargs, const Oid *types);

/* The same from the caches alone. It needs no privilege on the schema, and does not check who has made that schema. */
extern Oid	qlog_jobs_cached_function(const char *name, int nargs, const Oid *types);

/* Return the row as the function's result. Columns that it lacks are NULL. */
extern Datum qlog_jobs_result(FunctionCallInfo fcinfo, QlogRow *row);

/* Return a palloc'ed text that names the cluster, qlog's directory and the database. */
extern char *qlog_jobs_home_name(void);

/* Return the value of qlog_messages.place with which a position of a side queue begins. */
extern Datum qlog_jobs_place(uint64 side, uint64 position);

/* Fence the message that the first two arguments name, a lease and an id, or raise QL001. Returns its attempt. */
extern uint32 qlog_jobs_fence_message(FunctionCallInfo fcinfo);

/* After a fence, let one call of a SECURITY DEFINER function rely on it. */
extern void qlog_jobs_offer_hold(void);

/* Was the transaction's last answer or fence for this lease, and no repetition? */
extern bool qlog_jobs_has_answered(uint64 lease);

/* Find the queue of a lease, and the name of its group as a text. Returns false if the lease has ended. */
extern bool qlog_jobs_lease_place(uint64 id, uint64 *queue, Datum *group);

/* If qlog_jobs is installed, let this database take over the flows that were copied into it. */
extern void qlog_jobs_finish_move(void);

/* If qlog_jobs is installed, tell it that this transaction loads a dump's messages into the queue of this name. */
extern void qlog_jobs_note_restore(Datum queue, bool keeps_ids);

/*
 * Return the ids of the jobs that have done a step, or of those that sleep or wait. With `latest` the answer is that of
 * a new snapshot, because messages have no old versions. Without qlog_jobs the choice is empty.
 */
extern QlogChoice qlog_jobs_with_steps(void);
extern QlogChoice qlog_jobs_asleep(bool latest);

/* Warn that the messages which are being read from this queue leave their steps behind. */
extern void qlog_jobs_warn_of_steps(QlogName queue);

#endif							/* QLOG_JOBS_JOBS_H */
