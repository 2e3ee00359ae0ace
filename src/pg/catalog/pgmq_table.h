/*
 * pgmq_table.h
 *		Whether a queue belongs to the extension pgmq, whose table pgmq.q_NAME finds it by its name.
 */
#ifndef QLOG_CATALOG_PGMQ_TABLE_H
#define QLOG_CATALOG_PGMQ_TABLE_H

#include "pg/xact/stage.h"

/* Does the queue have such a table? No privilege on the schema is needed. */
extern bool qlog_has_pgmq_table(const QlogQueue *queue, QlogName name);

/* Raise 2BP01 if it has. The action completes "cannot ... queue". */
extern void qlog_refuse_with_pgmq_table(const QlogQueue *queue, QlogName name, const char *action, const char *hint);

/* Can the statement drop such tables along with something else? pgmq.drop_queue() drops a table itself, and then its queue. */
extern bool qlog_pgmq_table_may_cascade(const Node *statement);

/* Have the tables that are dropped from now on added to *drops, or nowhere if that is NULL. Returns the former place. */
extern List **qlog_pgmq_table_collect_drops(List **drops);

/* The object access hook calls this for each relation that is about to be dropped. */
extern void qlog_pgmq_table_note_drop(Oid relation);

/* After the statement, drop the queues of the collected tables, since the original pgmq loses their messages too. */
extern void qlog_pgmq_table_drop_queues(const List *drops);

#endif							/* QLOG_CATALOG_PGMQ_TABLE_H */
