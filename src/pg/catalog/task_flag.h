/*
 * task_flag.h
 *		The task flag on queues that have a handler or a schedule (tasks.h).
 *
 * qlog's workers connect to no database, and read the task flag instead of the tables. It is an internal option of the
 * queue, so it commits with the row, survives a crash, reaches standbys, and is in no dump. A queue with a local
 * row always has the task flag. A queue without one has it until qlog_task_flag_clear_unused runs.
 *
 * To write a row, call qlog_task_flag_keep, find the queue, check the privileges, and for a new row call qlog_task_flag_set.
 */
#ifndef QLOG_CATALOG_TASK_FLAG_H
#define QLOG_CATALOG_TASK_FLAG_H

#include "pg/catalog/tasks.h"
#include "pg/xact/stage.h"

#include "nodes/pg_list.h"

/* Stage a queue with or without the task flag. The caller has locked out other changes of the queue. */
extern void qlog_task_flag_stage(QlogQueue *queue, QlogName name, bool flagged);

/*
 * Until the transaction ends, keep the queue of this name from being dropped, renamed or unflagged. Any number of
 * transactions may do so at once. Returns false if it would have to wait, and may not.
 */
extern bool qlog_task_flag_keep(QlogName name, bool wait);

/* Call qlog_task_flag_keep, and flag the queue unless it is flagged. No privilege is checked. Raises 42704. */
extern void qlog_task_flag_set(QlogName name);

/*
 * Unflag this database's queues that have no local row, and pass over those that are busy. Returns the number of
 * queues that stay flagged. Commit at once, because lookups of the unflagged queues wait meanwhile.
 */
extern uint32 qlog_task_flag_clear_unused(void);

/*
 * List the committed task flags: a palloc'd array with the *n ids of a database's queues, or the OIDs of the databases.
 * Both take the state lock in shared mode, visit every queue of the server, and need no transaction.
 */
extern uint64 *qlog_task_flag_queues(Oid database, uint32 *n);
extern List *qlog_task_flag_databases(void);

#endif							/* QLOG_CATALOG_TASK_FLAG_H */
