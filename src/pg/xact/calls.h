/*
 * calls.h
 *		The transaction's purges and seeks to the end, from their calls to its end (core/state/call.h, and C29 of the protocol).
 *
 * A subscription to new messages is such a seek, of a group that does not exist yet.
 */
#ifndef QLOG_XACT_CALLS_H
#define QLOG_XACT_CALLS_H

#include "pg/xact/stage.h"

#include "core/state/call.h"

/* Make the transaction joint, and make room to remember one more call. No lock may be held. */
extern void qlog_call_prepare(void);

/*
 * Open a call for the operation that is staged next, and return the model with its time and its seq. The caller has called
 * qlog_call_prepare, and holds the state lock exclusively. If the memory is full, this releases the lock and raises 53200.
 */
extern QcCall qlog_call_open(QcCall model);

/*
 * Return the transaction's last call if it is like the model and nothing has happened to its messages since, or else NULL. Each
 * push visits all calls of its partition, so repeating one should add none. The caller holds the state lock.
 */
extern const QcCall *qlog_call_unchanged(QcCall model);

/*
 * Return the position below which the transaction's purges take the partition's messages, or 0. The second function tells
 * whether they take a group's message. The caller holds the state lock.
 */
extern uint64 qlog_open_calls_purge_below(const QcPartition *partition);
extern bool qlog_open_calls_purge_takes(const QcPartition *partition, uint32 group, uint64 position);

/* Has another transaction an open purge in the queue that includes this partition, or any if that is 0? Takes the state lock, shared. */
extern bool qlog_open_calls_other_purges(uint64 queue, uint64 partition);

/* At PRE_COMMIT, after all entries of the transaction: log the exemptions of its open calls. May raise 53200. */
extern void qlog_open_calls_log(void);

/* End the open calls whose operations a rollback has cut off. The second function ends all, after the transaction. Neither raises. */
extern void qlog_open_calls_subabort(void);
extern void qlog_open_calls_end(void);

#endif							/* QLOG_XACT_CALLS_H */
