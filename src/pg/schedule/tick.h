/*
 * tick.h
 *		The row of one schedule, and the message of one tick.
 *
 * Call these functions in a transaction, after qlog_enter.
 */
#ifndef QLOG_SCHEDULE_TICK_H
#define QLOG_SCHEDULE_TICK_H

#include "pg/catalog/lookup.h"
#include "pg/timetable/timetable.h"

/* The columns of qlog_stored_schedules, first those that ticks change. */
typedef enum QlogScheduleColumn
{
	QLOG_SCHEDULE_QUEUE,
	QLOG_SCHEDULE_NAME,
	QLOG_SCHEDULE_NEXT_AT,		/* the first tick that is neither pushed nor counted as missed */
	QLOG_SCHEDULE_DUE_AT,		/* that time, or the next try if the schedule is held */
	QLOG_SCHEDULE_LAST_AT,
	QLOG_SCHEDULE_LAST_MESSAGE_ID,
	QLOG_SCHEDULE_MISSED,
	QLOG_SCHEDULE_HELD,
	QLOG_SCHEDULE_PAUSED,
	QLOG_SCHEDULE_SCHEDULE,
	QLOG_SCHEDULE_TIME_ZONE,
	QLOG_SCHEDULE_CATCH_UP,
	QLOG_SCHEDULE_SKIP_UNFINISHED,
	QLOG_SCHEDULE_PARTITION,
	QLOG_SCHEDULE_PAYLOAD,
	QLOG_SCHEDULE_PAYLOAD_BYTES,
	QLOG_SCHEDULE_HEADERS,
	QLOG_SCHEDULE_OWNER,
	QLOG_SCHEDULE_ORIGIN,
	QLOG_SCHEDULE_COLUMNS
} QlogScheduleColumn;

/* One row. */
typedef struct QlogSchedule
{
	Datum		values[QLOG_SCHEDULE_COLUMNS];
	bool		nulls[QLOG_SCHEDULE_COLUMNS];
} QlogSchedule;

static inline void
qlog_schedule_put(QlogSchedule *schedule, QlogScheduleColumn column, Datum value)
{
	schedule->values[column] = value;
	schedule->nulls[column] = false;
}

/* Lock and read the row of a queue and a name, both text datums. Returns false if there is none. */
extern bool qlog_schedule_lock(Datum queue, Datum name, QlogSchedule *schedule);

/* Add a row. Returns false if it exists, after waiting for a transaction that is adding it. */
extern bool qlog_schedule_insert(const QlogSchedule *schedule);

/* Write a locked row: all of it, or only its columns up to `paused`. */
extern void qlog_schedule_update(const QlogSchedule *schedule);
extern void qlog_schedule_update_state(const QlogSchedule *schedule);

/* Add to the count of missed ticks, and log them with the earliest and the reason. */
extern void qlog_schedule_miss(QlogSchedule *schedule, TimestampTz first, int64 ticks, const char *why);

/* Raise the error that a push would raise for the schedule's partition, payload or headers. */
extern void qlog_tick_check(const QlogSchedule *schedule);

/* Push a tick as the current role, and note it in *schedule. Raises the errors of queue_push, and creates no queue. */
extern void qlog_tick_push(QlogSchedule *schedule, TimestampTz tick);

/* Has some consumer group yet to finish the last tick's message? A dead letter counts as finished. */
extern bool qlog_tick_is_unfinished(const QlogSchedule *schedule, const QlogQueue *queue);

#endif							/* QLOG_SCHEDULE_TICK_H */
