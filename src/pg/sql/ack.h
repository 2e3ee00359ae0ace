/*
 * ack.h
 *		The reject that queue_reject, queue_fail and handlers share.
 */
#ifndef QLOG_SQL_ACK_H
#define QLOG_SQL_ACK_H

#include "pg/base/args.h"

/*
 * Stage the rejection of the messages that the lease still holds, and return their number. *is_short tells whether the
 * lease is gone or lacks a message that may be meant. No lock may be held.
 */
extern int64 qlog_reject(uint64 lease, bool by_id, Datum message_ids, QcStr reason, bool *is_short);

#endif							/* QLOG_SQL_ACK_H */
