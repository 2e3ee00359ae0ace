/*
 * finish_dead.h
 *		Making a dead letter of a message without its lease, by an UPDATE of its state (doc/internals/protocol.md, C17).
 *
 * The request is a delete for one group (finish.h). PRE_COMMIT adds a copy of the message to that group's dead letters.
 * No lock may be held.
 */
#ifndef QLOG_CHANGE_FINISH_DEAD_H
#define QLOG_CHANGE_FINISH_DEAD_H

#include "pg/group/copies.h"

/* At the call: give the group a side queue for this locked copy, or raise 55000 if that cannot become a dead letter. */
extern void qlog_finish_dead_prepare(const QlogQueue *queue, QlogName name, const QlogCopy *copy, uint64 group);

/* At PRE_COMMIT, stage the letters of the transaction's requests. Raises 55000 if it also acknowledges such a message. */
extern void qlog_finish_dead_stage(void);

#endif							/* QLOG_CHANGE_FINISH_DEAD_H */
