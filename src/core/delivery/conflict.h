/*
 * conflict.h
 *		What a consumer group does when its jobs meet conflicts.
 *
 * A conflict is a failure whose cause lies outside the message, such as a lock or a full queue. One message may meet
 * it, or all of them, and a single failure does not tell which. So the group looks at its conflicts together:
 *
 * - The message waits, at first without losing an attempt. Its delay doubles with each conflict (attempt.h).
 * - The next pop prefers a message that has met no conflict, so that those which wait hold up no others.
 * - Each conflict adds to the group's strain, and each ack takes more away. Under high strain a conflict pauses the group.
 * - Of the messages that have used up their spared failures, only one in QC_CONFLICT_REPRIEVE_MS begins to lose attempts.
 *	 So a job that always conflicts ends, but a backlog does not die together.
 *
 * This is for handlers and for queue_fail(). The rollback of any other pop is only spared (attempt.h).
 * None of this state is logged or stored, and a replay makes no decision. The caller holds the state lock exclusively.
 */
#ifndef QC_DELIVERY_CONFLICT_H
#define QC_DELIVERY_CONFLICT_H

#include "core/state/state.h"

/* After so many spared failures a message has had a long wait. Conflicts that do not count use up no more. */
#define QC_SPARED_EARLY 8

/* The value of QcFlight.spared once a conflict has cost the message an attempt. */
#define QC_SPARED_CHARGED (QC_SPARED_MAX + 1)

/* The other messages are safe for so long after one has begun to lose attempts, or has got through after a long wait. */
#define QC_CONFLICT_REPRIEVE_MS 20000

#define QC_STRAIN_HIGH		400 /* above this strain, a conflict pauses the group */
#define QC_STRAIN_OF_ACK	16	/* is taken away for each acknowledged message */

/* Of so many pops after a conflict, one takes the messages in their usual order. */
#define QC_CONFLICT_TURNS	8	/* a power of two */

/*
 * Note that a leased message has met a conflict, before it is given back. Returns true if the conflict counts, and so
 * uses up one of the message's spared failures or else an attempt. That is never so unless `may_count` is set.
 * `now` is the wall clock.
 */
extern bool qc_conflict_note(QcState *st, const QcFlight *flight, bool may_count, int64_t now, int64_t monotonic);

/* Note that a leased message has got through. */
extern void qc_conflict_note_end(QcGroup *group, const QcFlight *flight);

/* Lower the strain for n acknowledged messages. A group without strain keeps its cache line clean. */
static inline void
qc_conflict_note_acks(QcGroup *group, uint32_t n)
{
	uint64_t	relief = (uint64_t) n * QC_STRAIN_OF_ACK;

	if (group->strain > 0)
		group->strain = relief < group->strain ? (uint16_t) (group->strain - relief) : 0;
}

#endif							/* QC_DELIVERY_CONFLICT_H */
