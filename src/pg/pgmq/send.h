/*
 * send.h
 *		Sending one message, for the functions and for INSERT into a queue's table.
 */
#ifndef QLOG_PGMQ_SEND_H
#define QLOG_PGMQ_SEND_H

#include "pg/pgmq/record.h"

/*
 * Stage a row and fill in its defaults. A given msg_id is kept with the row's history, and raises the
 * counter. That needs the owner of table and queue, keeps other transactions out of the queue, and raises
 * 23505 if a message has the id.
 */
extern void qlog_pgmq_insert(const PgmqQueue *queue, PgmqRecord *row);

#endif							/* QLOG_PGMQ_SEND_H */
