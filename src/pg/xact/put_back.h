/*
 * put_back.h
 *		Shrinking a large lease in slices, so that its release or nack is a short hold of the state lock.
 *
 * Each slice is an entry and needs room in the log. A caller that must not stop halfway adds that
 * room to the credit of a small plan beforehand, and the slices borrow from this plan.
 */
#ifndef QLOG_XACT_PUT_BACK_H
#define QLOG_XACT_PUT_BACK_H

#include "postgres.h"

#include "core/commit/plan.h"
#include "core/delivery/lease.h"

/* Choose the next slice as qc_lease_slice does, or return 0 to stop. It runs under the state lock. */
typedef uint32 (*QlogSliceChooser) (const QcLease *lease, const void *context, QcPutBackItem *items);

/* The slices of one lease. */
typedef struct QlogPutBack
{
	QcPutBack	effect;
	QlogSliceChooser choose;
	const void *context;
	QcSmallPlan *lender;		/* has the credit for all slices; NULL if each takes its own */
	uint32		messages;		/* counts the messages that were put back */
} QlogPutBack;

/* Set up a plan that is never logged. Its credit covers all slices of so many messages. */
extern void qlog_put_back_plan_room(QcSmallPlan *room, uint32 messages);

/*
 * Log put_back effects until `choose` stops, or the lease is gone. Takes the state lock.
 * With a lender the caller must hold interrupts. It then never fails or raises, and err may be NULL.
 * Otherwise it waits and fails like qlog_append_try_begin.
 */
extern QcStatus qlog_put_back(QlogPutBack *work, QcError *err);

/*
 * Prepare a nack of the lease's messages from `position` on, in an ordered partition. This puts back
 * all but the first one and the last slice without charging them, and returns their number. Takes
 * the state lock. If the log has no room, it raises 53100 and has changed nothing.
 */
extern uint32 qlog_put_back_behind(const QcPutBack *effect, uint64 partition, uint64 position);

#endif							/* QLOG_XACT_PUT_BACK_H */
