/*
 * change.h
 *		Deleting and rescheduling messages by their numbers, at COMMIT (pg/message/finish.h).
 *
 * A request is for the default group. A delayed or uncommitted message is shared by all groups, and so
 * changes for all of them.
 */
#ifndef QLOG_PGMQ_CHANGE_H
#define QLOG_PGMQ_CHANGE_H

#include "pg/message/finish.h"
#include "pg/pgmq/record.h"

/* Stage a request for the message with this number, and return false if there is none. */
extern bool qlog_pgmq_change(const PgmqQueue *queue, uint64 number, int64 due);

/* Stage the deletion of all messages that exist now, and return their number. */
extern int64 qlog_pgmq_purge(const PgmqQueue *queue);

#endif							/* QLOG_PGMQ_CHANGE_H */
