/*
 * dormant.c
 *		Counting and sifting dormant flights (dormant.h).
 */
#include "core/delivery/dormant.h"

#include "core/delivery/flight.h"
#include "core/delivery/ready.h"
#include "core/state/block.h"
#include "core/state/steps.h"
#include "core/state/timer.h"

QcDormantCount
qc_dormant_count(const QcState *st, const QcCursor *cursor, int64_t time)
{
	QcDormantCount count = {0};

	if (!cursor->untried || cursor->nflights == cursor->nleased)
		return count;
	for (const QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL; flight = QC_AT(st, QcFlight, flight->of_cursor.next))
	{
		bool		kept = qc_flight_postponed(flight, time);

		qc_step(st);
		count.dormant += flight->dormant;
		count.kept += kept;
		count.misfits += kept != flight->dormant;
	}
	return count;
}

/* The row is stored again, because a start may have corrected the due time by which the flight is judged here. */
static void
dormant_end_if_overdue(QcState *st, QcCursor *cursor, QcFlight *flight, int64_t time)
{
	if (!flight->dormant || qc_flight_postponed(flight, time))
		return;
	qc_flight_set_dormant(st, flight, false);
	qc_dirty_flight(st, cursor, flight);
}

void
qc_dormant_end_overdue(QcState *st, QcCursor *cursor, int64_t time)
{
	qc_assert_exclusive(st);
	for (QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL; flight = QC_AT(st, QcFlight, flight->of_cursor.next))
		dormant_end_if_overdue(st, cursor, flight, time);
}

void
qc_dormant_begin_sift(QcState *st, const QcQueue *queue, int64_t time)
{
	qc_assert_exclusive(st);
	for (QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
		group->sifts_for = time;
}

void
qc_dormant_sift(QcState *st, QcCursor *cursor, QcFlight *flight)
{
	QcGroup    *group = QC_AT(st, QcGroup, cursor->group);
	int64_t		now = (int64_t) st->wheel_tick * QC_TICK_US;

	qc_assert_exclusive(st);
	if (group->sifts_for == 0 || group->state == QC_GROUP_DEAD)
		return;
	dormant_end_if_overdue(st, cursor, flight, group->sifts_for);
	if (flight->dormant || !qc_flight_postponed(flight, group->sifts_for))
		return;

	/*
	 * It has fallen due since the purge's time, and must wait once more. If it cannot, the
	 * decision searches for it.
	 */
	if (flight->state != QC_FLIGHT_RETRY || !qc_timer_arm_flight(st, flight, now, now, false))
	{
		group->sifts_for = 0;
		return;
	}
	qc_list_remove(st, &cursor->retry, QC_REF(st, flight), offsetof(QcFlight, of_lease));
	qc_cursor_add_ready(st, cursor, -1);
	qc_flight_wait(st, cursor, flight, flight->due);
}
