/*
 * pop_limits.h
 *		Keeping a pop within the limits of its queue, and returning the tokens of messages that no consumer sees.
 */
#ifndef QLOG_POP_POP_LIMITS_H
#define QLOG_POP_POP_LIMITS_H

#include "pg/pop/pop_take.h"

/* Cut the request down to what the limits allow, and return false if that is nothing. Needs the exclusive state lock. */
extern bool qlog_pop_fit_limits(Pop *pop, QcPopRequest *request);

/* Note the tokens that a slice of `added` messages in pop->runs has taken, in the same hold of the state lock. */
extern void qlog_pop_note_tokens(Pop *pop, const QcGroup *group, uint32 added);

/* Tell the next qlog_pop_refund that n of its messages are from this partition. */
extern void qlog_pop_note_unseen(Pop *pop, uint64 partition, uint32 n);

/* Do not count n messages of the last lease against the rate limits, because no consumer will see them. Takes the state lock. */
extern void qlog_pop_refund(Pop *pop, uint32 n);

/* Return how many messages the limits of the whole group allow now, or PG_UINT32_MAX if there are none. Takes the state lock. */
extern uint32 qlog_pop_allowance(const QlogQueue *queue, QlogName group_name);

#endif							/* QLOG_POP_POP_LIMITS_H */
