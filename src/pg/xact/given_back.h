/*
 * given_back.h
 *		The leases of which this transaction gives messages back, and the messages that it withholds (doc/internals/protocol.md, C13).
 *
 * A nack or a release is logged at once. If the transaction has changed rows, the next worker must find them, so the
 * messages are withheld from pops (core/delivery/withhold.h) until the transaction ends or is prepared. That lasts at most
 * as long as their lease does, or would have. If one is delivered all the same (watches.h), the rows do not commit. Savepoints change none of this, since they do not undo a nack either.
 *
 * What a handler gives back is not withheld, because the rows of a failed job have been rolled back.
 */
#ifndef QLOG_XACT_GIVEN_BACK_H
#define QLOG_XACT_GIVEN_BACK_H

#include "postgres.h"

#include "core/delivery/withhold.h"

/* An SQL function is about to give back messages of this lease. */
extern void qlog_given_back_begin(uint64 lease);

/* That call is late, and has found its messages for this heir (pg/answer/late_answer.h), from which it gives them back. */
extern void qlog_given_back_pass_on(uint64 heir);

/* Has such a call of this transaction found messages of the lease? */
extern bool qlog_given_back_has(uint64 lease);

/* Does the newest such call concern this lease, and does its transaction have rows? */
extern bool qlog_given_back_guards(uint64 lease);

/* If so, watch the n messages with these ids, before they leave the lease. Takes the state lock. */
extern void qlog_given_back_watch(uint64 lease, const uint8 **ids, uint32 n);

/* Note that n messages are about to leave this lease. If they must be withheld, make room for them and return true. */
extern bool qlog_given_back_make_room(uint64 lease, uint32 n);

/* Withhold one of these, as qc_withhold() does. The caller holds the state lock exclusively. Never raises. */
extern void qlog_given_back_withhold(QcWithheld message, int64 until, int64 monotonic);

/* The transaction has ended, and its rows are visible, or it is prepared. Takes the state lock, and never raises. */
extern void qlog_given_back_end(void);

#endif							/* QLOG_XACT_GIVEN_BACK_H */
