/*
 * conflict.c
 *		What a consumer group does when its jobs meet conflicts (conflict.h).
 */
#include "core/delivery/conflict.h"

#include "core/delivery/flight.h"
#include "core/delivery/rate.h"

#define PAUSE_MIN_US	INT64_C(1000)
#define PAUSE_DOUBLINGS 8		/* so that the longest pause is about a quarter of a second */

/* Convert a time of the wall clock to the unit of QcGroup.counts_from, which wraps around. */
static uint32_t
conflict_ms(int64_t time)
{
	return (uint32_t) (time / 1000);
}

/* Raise the group's strain, and pause the group if the strain is high. The pause doubles with each further conflict. */
static void
conflict_add_strain(QcState *st, QcGroup *group, int64_t monotonic)
{
	if (group->strain < QC_STRAIN_HIGH + PAUSE_DOUBLINGS)
		group->strain++;
	if (group->strain > QC_STRAIN_HIGH)
		qc_rate_pause(st, group, PAUSE_MIN_US << (group->strain - QC_STRAIN_HIGH), monotonic);
}

/* Return true if a message of the group may now begin to lose attempts, and then give the others a reprieve. */
static bool
conflict_may_charge(QcGroup *group, int64_t now)
{
	uint32_t	ahead = group->counts_from - conflict_ms(now);

	/*
	 * No time is set further ahead than a reprieve. Any other one has passed, or the clock was put
	 * back.
	 */
	if (ahead > 0 && ahead <= QC_CONFLICT_REPRIEVE_MS)
		return false;
	group->counts_from = conflict_ms(now) + QC_CONFLICT_REPRIEVE_MS;
	return true;
}

bool
qc_conflict_note(QcState *st, const QcFlight *flight, bool may_count, int64_t now, int64_t monotonic)
{
	QcGroup    *group = QC_AT(st, QcGroup, QC_AT(st, QcCursor, flight->cursor)->group);
	const QcQueue *queue = QC_AT(st, QcQueue, group->queue);

	qc_assert_exclusive(st);
	conflict_add_strain(st, group, monotonic);
	group->conflict_turn = (group->conflict_turn + 1u) & (QC_CONFLICT_TURNS - 1u);
	group->prefers_new = group->conflict_turn != 0;

	/*
	 * Without a limit to enforce, a numbered queue does not count a delivery that has not
	 * committed.
	 */
	if (qc_queue_numbered(queue) && queue->options.value[QC_OPT_RETRY_LIMIT] < 0)
		return false;

	/*
	 * Only the first attempt that a message loses needs the group's consent. With fewer spared
	 * failures the conflict is free, and with QC_SPARED_CHARGED it has lost that attempt before.
	 */
	return may_count && (flight->spared != QC_SPARED_MAX || conflict_may_charge(group, now));
}

/* If a message gets through after a long wait, the cause of the conflicts is only slow to pass, as with back-pressure. */
void
qc_conflict_note_end(QcGroup *group, const QcFlight *flight)
{
	if (flight->cause == QC_DEAD_LASTING && flight->spared >= QC_SPARED_EARLY)
		group->counts_from = conflict_ms(group->last_failure) + QC_CONFLICT_REPRIEVE_MS;
}
