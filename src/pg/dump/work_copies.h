/*
 * work_copies.h
 *		Releasing the handlers and schedules that are copies (pg/catalog/work.h).
 */
#ifndef QLOG_DUMP_WORK_COPIES_H
#define QLOG_DUMP_WORK_COPIES_H

#include "postgres.h"

/* Count the copies in this database. */
extern int64 qlog_work_count_copies(void);

/*
 * Make native the copies of roles that the current role may become, and warn of the others. The caller holds
 * qlog_lock_database, and has created all stored queues.
 */
extern void qlog_work_release_copies(void);

#endif							/* QLOG_DUMP_WORK_COPIES_H */
