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

#endif							/* QLOG_CATALOG_PGMQ_TABLE_H */
