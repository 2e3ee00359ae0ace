/*
 * strays.h
 *		The messages that an ack names although its lease does not hold them (doc/internals/protocol.md, C13).
 *
 * Such a message may be finished, so the transaction's work for it must not commit. It is harmless if the worker has given it
 * back or rejected it (excused.h), or if the transaction answers it under another lease: a worker may pass the ids of all
 * its batches to the ack of each. That answer may come later, so PRE_COMMIT judges.
 */
#ifndef QLOG_ANSWER_STRAYS_H
#define QLOG_ANSWER_STRAYS_H

#include "pg/shared/shared_ids.h"

/*
 * Note the ids of a uuid[] that are not among the n messages which the lease holds, or held at its end. With has_acks, a part
 * of the lease had been acknowledged. A rollback to an earlier savepoint takes the note back. No lock may be held.
 */
extern void qlog_strays_note(uint64 lease, bool has_acks, Datum message_ids, const QlogLeasedId **held, uint32 n);

#endif							/* QLOG_ANSWER_STRAYS_H */
