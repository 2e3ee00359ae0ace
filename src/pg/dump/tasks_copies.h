/*
 * tasks_copies.h
 *		Releasing the handlers and schedules that are copies (pg/catalog/tasks.h).
 */
#ifndef QLOG_DUMP_TASKS_COPIES_H
#define QLOG_DUMP_TASKS_COPIES_H

#include "postgres.h"

/* Count the copies in this database. */
extern int64 qlog_tasks_count_copies(void);

/*
 * Make local the copies of roles that the current role may become, and warn of the others. The caller holds
 * qlog_lock_database, and has created all stored queues.
 */
extern void qlog_tasks_release_copies(void);

#endif							/* QLOG_DUMP_TASKS_COPIES_H */
