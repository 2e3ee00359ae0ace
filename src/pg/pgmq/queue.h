/*
 * queue.h
 *		From the name of a pgmq queue to its table and its qlog queue, with the checks of privileges.
 *
 * The queue "Jobs" is the foreign table pgmq.q_jobs and the numbered queue "jobs". As with a view, the
 * caller needs privileges on the table, and the table's owner needs them on the queue.
 *
 * A lock on the table would make each commit follow the WAL (doc/internals/protocol.md, C16). So the functions hold
 * pg_advisory_xact_lock_shared(1259, oid of the table) in its place, which a drop takes exclusively.
 */
#ifndef QLOG_PGMQ_QUEUE_H
#define QLOG_PGMQ_QUEUE_H

#include "pg/base/acting.h"
#include "pg/catalog/lookup.h"

#include "utils/relcache.h"

#define PGMQ_SCHEMA "pgmq"

/* A queue, in the current memory context. */
typedef struct PgmqQueue
{
	Oid			table;
	Oid			owner;			/* of the table */
	bool		has_triggers;
	QlogName	name;			/* terminated */
	QlogQueue	queue;
} PgmqQueue;

/*
 * Find the queue that a function's first argument names. The caller needs all of `on_table`. Raises 42P01
 * if there is none. The caller has passed the gate.
 */
extern void qlog_pgmq_open(FunctionCallInfo fcinfo, AclMode on_table, PgmqQueue *queue);

/* The same for figures that show no payload. SELECT on the columns vt and enqueued_at is enough. */
extern void qlog_pgmq_open_for_figures(FunctionCallInfo fcinfo, PgmqQueue *queue);

/* The same for a table whose privileges the executor has checked. Raises 42P16 if it has other columns. */
extern void qlog_pgmq_open_table(Relation table, AclMode on_table, PgmqQueue *queue);

/* Take the shared lock for a statement that changes the table. */
extern void qlog_pgmq_share(Oid table);

/*
 * Wait for the transactions that have called functions on the queue or changed its table, and keep others out until
 * this one ends. Returns false if it would have to wait, and may not.
 */
extern bool qlog_pgmq_exclude_others(const PgmqQueue *queue, bool wait);

/* Return the id of the default group, for which all calls act. Raises 42704 if it has been dropped. */
extern uint64 qlog_pgmq_group(const PgmqQueue *queue);

#endif							/* QLOG_PGMQ_QUEUE_H */
