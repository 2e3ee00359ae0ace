/*
 * at_work.h
 *		The messages that the transaction deletes while a handler may be at work on them.
 *
 * These are the messages that the open transaction of another backend has leased. No pop can take a message later,
 * because the deleting transaction has locked it.
 */
#ifndef QLOG_CHANGE_AT_WORK_H
#define QLOG_CHANGE_AT_WORK_H

#include "pg/xact/stage_finish.h"

/* Make room for the notes on one message, in all its groups. No lock may be held. */
extern void qlog_at_work_reserve(void);

/* Note a request for one group's flight, if it is such a delete. Both may be NULL. The caller holds the state lock. */
extern void qlog_at_work_note(const QlogFinish *request, const QcFlight *flight);

/* At the end of the transaction, stop the calls for the noted messages and the dropped queues if it has committed. Never raises. */
extern void qlog_at_work_end(bool committed);

#endif							/* QLOG_CHANGE_AT_WORK_H */
