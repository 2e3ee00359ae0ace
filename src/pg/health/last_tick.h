/*
 * last_tick.h
 *		What has become of the message of a tick.
 *
 * Nothing is stored for this. The message is looked up by its id, so the answer holds for any consumer, and on a standby.
 */
#ifndef QLOG_HEALTH_LAST_TICK_H
#define QLOG_HEALTH_LAST_TICK_H

#include "postgres.h"

#include "utils/uuid.h"

#include "pg/base/row.h"
#include "pg/catalog/list.h"

/* The states of a tick, from the best to the worst. */
typedef enum QlogTickState
{
	QLOG_TICK_DONE,
	QLOG_TICK_RUNNING,
	QLOG_TICK_WAITING,
	QLOG_TICK_DEAD
} QlogTickState;

/* A consumer group that has not finished a tick. */
typedef struct QlogTickRest
{
	pg_uuid_t	id;				/* of the message */
	QlogTickState state;
	const char *group;			/* NULL if the queue has no group */
	int32		attempt;
	const char *error;			/* NULL if there is none, or it was not asked for */
} QlogTickRest;

/*
 * Return a palloc'd list of QlogTickRest for a message, which is empty if the tick is done. The caller checks privileges.
 * Raises XX001 if the queue is damaged.
 */
extern List *qlog_tick_rests(const QlogListed *queue, const uint8 *id, bool with_errors);

/* The same for the message that has a dedup id. */
extern List *qlog_tick_rests_by_dedup_id(const QlogListed *queue, QlogName dedup_id, bool with_errors);

/* Look up a committed queue. Returns false if the current role cannot be shown its messages. */
extern bool qlog_tick_find_queue(QlogName name, QlogListed *listed);

/* May the current role see the errors of this queue's ticks? */
extern bool qlog_tick_shows_errors(const QlogQueue *queue);

/* Add the columns state, consumer_group, attempt and error, for the group in which the state is worst. */
extern void qlog_tick_add_state(QlogRow *row, const List *rests);

/* Was the latest tick among those that a schedule has missed? `last` is the last one that it pushed, or DT_NOBEGIN. */
extern bool qlog_tick_is_missed(Datum schedule, Datum time_zone, TimestampTz last, TimestampTz next);

#endif							/* QLOG_HEALTH_LAST_TICK_H */
