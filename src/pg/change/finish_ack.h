/*
 * finish_ack.h
 *		Committing deletes as an ack, which needs no transaction id (doc/internals/protocol.md, C17).
 */
#ifndef QLOG_CHANGE_FINISH_ACK_H
#define QLOG_CHANGE_FINISH_ACK_H

#include "postgres.h"

/*
 * At PRE_COMMIT: if all that the transaction does to queues is to delete the messages of one lease in a
 * numbered queue, stage their ack, pin them, and return true. Otherwise nothing has changed. Never
 * waits for a pin, so a lease that ends first only means that the messages are deleted in the usual way.
 */
extern bool qlog_finish_as_ack(void);

#endif							/* QLOG_CHANGE_FINISH_ACK_H */
