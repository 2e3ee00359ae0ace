/*
 * follow.h
 *		Letting the rows of qlog_jobs follow a rename, a drop or a new owner of their queue, in the same transaction.
 *
 * They cannot follow a backlog to another consumer group.
 */
#ifndef QLOG_JOBS_FOLLOW_H
#define QLOG_JOBS_FOLLOW_H

#include "pg/xact/stage.h"

/*
 * Call this with the queue's old name, before and after the change is staged. The first call ties the rows that a restore
 * has left with only that name to the queue. Neither waits for a row lock, and upkeep makes up for what they skip.
 * A new owner needs only the second call.
 */
extern void qlog_jobs_follow_queue(uint64 queue, QlogName name);

/* Does qlog_jobs have steps, events or members of open flows for the queue's default group? */
extern bool qlog_jobs_default_group_has_rows(uint64 queue);

#endif							/* QLOG_JOBS_FOLLOW_H */
