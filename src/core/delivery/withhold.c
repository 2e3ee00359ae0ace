/*
 * withhold.c
 *		Keeping a message from pops by its timer (withhold.h).
 */
#include "core/delivery/withhold.h"

#include <stddef.h>

#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/alarm.h"
#include "core/state/timer.h"

#define RECHECK_US INT64_C(100000)	/* for a lease that is past its time, but has not ended */

/* Return the message's flight if it is due or waits for its timer, and otherwise NULL. */
static QcFlight *
withhold_find_flight(QcState *st, const QcWithheld *message)
{
	QcPartition *partition = qc_resident_by_id(st, message->partition);
	const QcQueue *queue = partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
	const QcGroup *group = queue == NULL || queue->state == QC_QUEUE_DEAD ? NULL : qc_group_by_id(st, queue, message->group);
	const QcCursor *cursor;
	QcFlight   *flight;

	if (group == NULL || group->state != QC_GROUP_LIVE)
		return NULL;
	qc_partition_touch(st, partition);
	cursor = qc_cursor_of(st, partition, group);
	flight = cursor == NULL ? NULL : qc_cursor_flight(st, cursor, message->position);
	if (flight == NULL)
		return NULL;
	return flight->state == QC_FLIGHT_RETRY || (flight->state == QC_FLIGHT_WAITING && flight->timer != 0) ? flight : NULL;
}

/* Let a due flight wait for a timer. It stays due for checkpoints and purges. Returns false if there is no memory. */
static bool
withhold_due_flight(QcState *st, QcFlight *flight, int64_t until, int64_t monotonic)
{
	QcCursor   *cursor = QC_AT(st, QcCursor, flight->cursor);

	/* As for a delay, the timer comes from the room that the pop has left for the answer. */
	if (!qc_mem_credit(&st->mem, QC_CLASS_TIMER, 1, QC_URGENCY_LAST_RESORT))
		return false;
	(void) qc_timer_arm_flight(st, flight, until, monotonic, true);
	qc_list_remove(st, &cursor->retry, QC_REF(st, flight), offsetof(QcFlight, of_lease));
	qc_cursor_add_ready(st, cursor, -1);
	qc_flight_wait(st, cursor, flight, 0);
	qc_cursor_refresh(st, cursor);
	return true;
}

bool
qc_withhold(QcState *st, QcWithheld *message, int64_t until, int64_t monotonic)
{
	QcFlight   *flight;
	QcTimer    *timer;

	qc_assert_exclusive(st);
	flight = withhold_find_flight(st, message);
	if (flight == NULL)
		return false;
	timer = QC_AT(st, QcTimer, flight->timer);
	message->own_tick = timer == NULL ? 0 : timer->tick;
	if (timer == NULL)
	{
		if (!withhold_due_flight(st, flight, until, monotonic))
			return false;
		timer = QC_AT(st, QcTimer, flight->timer);
	}
	else
	{
		/* If it is withheld or in its group's line, another session has given it back just before. */
		if (timer->withholds || timer->in_line)
			return false;
		if (timer->tick <= (uint64_t) until / QC_TICK_US)
			qc_timer_postpone(st, timer, until);
	}
	timer->withholds = 1;
	flight->given_back_by = message->lease;
	message->due = flight->due;
	return true;
}

void
qc_withhold_reschedule(QcState *st, QcFlight *flight, int64_t due, int64_t monotonic)
{
	const QcTimer *timer = flight->state == QC_FLIGHT_WAITING ? QC_AT(st, QcTimer, flight->timer) : NULL;
	const QcCursor *cursor = QC_AT(st, QcCursor, flight->cursor);
	const QcGroup *group = QC_AT(st, QcGroup, cursor->group);
	QcWithheld	message = {.partition = QC_AT(st, QcPartition, cursor->partition)->id, .position = flight->position, .group = group->id};
	int64_t		until = monotonic + QC_AT(st, QcQueue, group->queue)->options.value[QC_OPT_LEASE];

	/* The timer shows the end of the withholding, unless the message's own delay is longer. */
	if (timer != NULL && timer->withholds)
	{
		message.lease = flight->given_back_by;
		if (timer->tick < (uint64_t) until / QC_TICK_US)
			until = (int64_t) timer->tick * QC_TICK_US;
	}
	qc_flight_reschedule(st, flight, due, monotonic);
	if (message.lease != 0)
		(void) qc_withhold(st, &message, until, monotonic);
}

/* Return the message's flight if it is still withheld. By now another transaction may withhold it, for a later lease. */
static QcFlight *
withhold_find_own(QcState *st, const QcWithheld *message)
{
	QcFlight   *flight = withhold_find_flight(st, message);

	if (flight == NULL || flight->state != QC_FLIGHT_WAITING)
		return NULL;
	return QC_AT(st, QcTimer, flight->timer)->withholds && flight->given_back_by == message->lease ? flight : NULL;
}

bool
qc_withhold_lasts(QcState *st, const QcWithheld *message)
{
	qc_assert_exclusive(st);
	return withhold_find_own(st, message) != NULL;
}

void
qc_withhold_end(QcState *st, const QcWithheld *message)
{
	int64_t		own_time = (int64_t) message->own_tick * QC_TICK_US;
	QcFlight   *flight;
	QcTimer    *timer;

	qc_assert_exclusive(st);
	flight = withhold_find_own(st, message);
	if (flight == NULL)
		return;
	timer = QC_AT(st, QcTimer, flight->timer);
	timer->withholds = 0;
	if (flight->due == message->due ? message->own_tick == 0 : flight->due == 0)
	{
		qc_timer_disarm(st, &flight->timer);
		qc_flight_due(st, flight);
		return;
	}

	/* After a reschedule, the timer is right unless the withholding has set it later. */
	if (flight->due != message->due)
	{
		if (flight->due >= (int64_t) timer->tick * QC_TICK_US + st->wall_offset)
			return;
		own_time = flight->due > st->wall_offset ? flight->due - st->wall_offset : 0;
	}
	qc_timer_postpone(st, timer, own_time);
	qc_timers_call(st, own_time);
}

bool
qc_withhold_goes_on(QcState *st, QcFlight *flight, int64_t monotonic)
{
	QcTimer    *timer = QC_AT(st, QcTimer, flight->timer);
	const QcLease *lease = timer->withholds ? qc_lease_by_id(st, flight->given_back_by) : NULL;

	qc_assert_exclusive(st);
	timer->withholds = lease != NULL;
	if (lease != NULL)
		qc_timer_postpone(st, timer, lease->deadline > monotonic ? lease->deadline : monotonic + RECHECK_US);
	return lease != NULL;
}
