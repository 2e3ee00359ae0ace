/*
 * succession.h
 *		Holding a queue still while it is copied, and remembering the queue that replaced it.
 *
 * A queue that was not replicated begins to travel as a new queue with the same name, its
 * successor (pg/replace/replace.h). Nothing here is logged or stored: a crash ends the transaction
 * that copies, and every session that knew the old id. The caller holds the state lock,
 * exclusively for a change.
 */
#ifndef QC_STATE_SUCCESSION_H
#define QC_STATE_SUCCESSION_H

#include "core/state/state.h"

/* How far a queue has been brought to rest for its replacement. Each stage adds to the last. */
typedef enum QcHandover
{
	QC_HANDOVER_NONE,
	QC_HANDOVER_DRAINING,		/* pops find nothing */
	QC_HANDOVER_CLOSING,		/* lookups of its name wait */
	QC_HANDOVER_FROZEN			/* no message is added, moved or cancelled */
} QcHandover;

/* Set the stage of a queue's handover. Returning to QC_HANDOVER_NONE wakes its waiters. */
extern void qc_handover_set(QcState *st, QcQueue *queue, QcHandover stage);

/* Remember a queue's successor, or forget it if that is 0. Only the newest QC_SUCCESSIONS are kept. */
extern void qc_succession_note(QcState *st, uint64_t queue, uint64_t successor);

/* Return the id of the queue that has replaced this one, or 0 if none is known. */
extern uint64_t qc_successor_of(QcState *st, uint64_t queue);

/* Return QC_RETRY if the queue is frozen or has been replaced, and otherwise QC_OK. */
extern QcStatus qc_succession_check(QcState *st, uint64_t queue, QcError *err);

#endif							/* QC_STATE_SUCCESSION_H */
