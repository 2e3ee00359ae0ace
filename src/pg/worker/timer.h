/*
 * timer.h
 *		The timer worker: what falls due by itself.
 */
#ifndef QLOG_WORKER_TIMER_H
#define QLOG_WORKER_TIMER_H

#include "pg/worker/worker.h"

/* What became of an attempt to move messages to the dead letters. */
typedef enum QlogMoved
{
	QLOG_MOVED_NOTHING,			/* nothing is left that could be moved now */
	QLOG_MOVED_SOME,			/* there may be more */
	QLOG_MOVED_STUCK			/* try again later: there is not even memory to put it off */
} QlogMoved;

/* exhausted.c: move one batch of exhausted messages. */
extern QlogMoved qlog_move_exhausted(QlogWorker *worker);

/* delay.c: move one batch of delayed messages that are due.  true = there may be more. */
extern bool qlog_move_delayed(QlogWorker *worker);

#endif							/* QLOG_WORKER_TIMER_H */
