/*
 * mark.h
 *		The mark on queues that have a handler or a schedule (work.h).
 *
 * qlog's workers connect to no database, and read the mark instead of the tables. It is an internal option of the
 * queue, so it commits with the row, survives a crash, reaches standbys, and is in no dump. A queue with a native
 * row always has the mark. A queue without one has it until qlog_mark_clear_unused runs.
 *
 * To write a row, call qlog_mark_keep, find the queue, check the privileges, and for a new row call qlog_mark_set.
 */
#ifndef QLOG_CATALOG_MARK_H
#define QLOG_CATALOG_MARK_H

#include "pg/catalog/work.h"
#include "pg/xact/stage.h"

#include "nodes/pg_list.h"

/* Stage a queue with or without the mark. The caller has locked out other changes of the queue. */
extern void qlog_mark_stage(QlogQueue *queue, QlogName name, bool marked);

/*
 * Until the transaction ends, keep the queue of this name from being dropped, renamed or unmarked. Any number of
 * transactions may do so at once. Returns false if it would have to wait, and may not.
 */
extern bool qlog_mark_keep(QlogName name, bool wait);

/* Call qlog_mark_keep, and mark the queue unless it is marked. No privilege is checked. Raises 42704. */
extern void qlog_mark_set(QlogName name);

/*
 * Unmark this database's queues that have no native row, and pass over those that are busy. Returns the number of
 * queues that stay marked. Commit at once, because lookups of the unmarked queues wait meanwhile.
 */
extern uint32 qlog_mark_clear_unused(void);

/*
 * List the committed marks: a palloc'd array with the *n ids of a database's queues, or the OIDs of the databases.
 * Both take the state lock in shared mode, visit every queue of the server, and need no transaction.
 */
extern uint64 *qlog_mark_queues(Oid database, uint32 *n);
extern List *qlog_mark_databases(void);

#endif							/* QLOG_CATALOG_MARK_H */
