/*
 * timer.h
 *		The parts of the timer duty. They are called with no lock held, and take the state lock.
 */
#ifndef QLOG_WORKER_TIMER_H
#define QLOG_WORKER_TIMER_H

#include "pg/worker/worker.h"

/* The outcome of an attempt to move messages to the dead letters. */
typedef enum QlogMoved
{
	QLOG_MOVED_NOTHING,			/* nothing is left that could be moved now */
	QLOG_MOVED_SOME,			/* there may be more */
	QLOG_MOVED_STUCK			/* no memory even to postpone; retry later */
} QlogMoved;

/* exhausted.c: move one batch of exhausted messages. */
extern QlogMoved qlog_move_exhausted(QlogWorker *worker);

/* delay.c: move one batch of delayed messages that are due. Returns true if more may be due. */
extern bool qlog_move_delayed(QlogWorker *worker);

#endif							/* QLOG_WORKER_TIMER_H */
