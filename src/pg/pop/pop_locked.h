/*
 * pop_locked.h
 *		Getting a pop past locked messages (core/delivery/locked.h).
 *
 * A pop may take what its own transaction has locked, unless the transaction has deleted it or set it for later.
 * One with QcPopRequest.in_order takes the deleted messages too.
 */
#ifndef QLOG_POP_POP_LOCKED_H
#define QLOG_POP_POP_LOCKED_H

#include "postgres.h"

#include "core/delivery/locked.h"

/* What one pop does about locks. It begins as zeros. */
typedef struct QlogPassing
{
	QcObstacle	obstacle;
	QcOffer		offer;			/* to be logged, unless its count is 0 */
	bool		no_memory;		/* an offer has failed */
} QlogPassing;

/* Begin a pop, without a lock. */
extern void qlog_passing_begin(QlogPassing *passing);

/*
 * Choose messages as qc_pop_choose does. If *again is set, a locked message was in the way: release the state
 * lock, call qlog_passing_log, and choose again. The caller holds the state lock exclusively.
 */
extern uint32 qlog_passing_choose(QlogPassing *passing, QcPopRequest *request, QcRun *runs, uint32 max_runs, uint32 *nruns, bool *again);

/* Log the offer, if there is one. No lock may be held. */
extern void qlog_passing_log(QlogPassing *passing);

#endif							/* QLOG_POP_POP_LOCKED_H */
