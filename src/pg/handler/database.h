/*
 * database.h
 *		The work of a database's process, which connects as the bootstrap superuser and runs no code of a user.
 *
 * Call these functions outside a transaction. After an error the process ends, and the launcher starts another.
 */
#ifndef QLOG_HANDLER_DATABASE_H
#define QLOG_HANDLER_DATABASE_H

#include "pg/shared/registry.h"

/* Undo the settings of the database that could mislead or stop the process. Call this once it has connected. */
extern void qlog_database_begin(void);

/* Load the handlers if they have changed, do what is due, and plan the next pass. */
extern void qlog_database_pass(QlogPool *database);

/* Clear the task flags that are not needed any more. Call this before the process leaves. */
extern void qlog_database_end(const QlogPool *database);

#endif							/* QLOG_HANDLER_DATABASE_H */
