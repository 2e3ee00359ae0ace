/*
 * last_tick.h
 *		What has become of the message of a tick.
 *
 * Nothing is stored for this. The message is looked up by its id, so the answer holds for any consumer, and on a standby.
 */
#ifndef QLOG_HEALTH_LAST_TICK_H
#define QLOG_HEALTH_LAST_TICK_H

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

#endif							/* QLOG_HEALTH_LAST_TICK_H */
