/*
 * change.h
 *		Deleting and rescheduling messages by their numbers (pg/change/finish.h).
 *
 * A request is for the default group. A delayed or uncommitted message is shared by all groups, and so
 * changes for all of them.
 */
#ifndef QLOG_PGMQ_CHANGE_H
#define QLOG_PGMQ_CHANGE_H

#include "pg/change/finish.h"
#include "pg/pgmq/record.h"

/*
 * Stage the deletion of all messages that exist now, and return their number. A long queue is purged as a whole, if its
 * other users can be kept out. Only with `wait` does the call wait for them.
 */
extern int64 qlog_pgmq_purge(const PgmqQueue *queue, bool wait);

#endif							/* QLOG_PGMQ_CHANGE_H */
