/*
 * group.h
 *		Consumer groups by name: finding them, making them, looking at partitions they have not looked at.
 *
 * Names are resolved in the state at every call: a queue has 64 groups at most, and a seek gives a group a new id.  What
 * the transaction itself has done to a group comes first.	Changes of one name are serialized by a heavyweight lock on
 * (queue, name), held to the end of the transaction by queue_subscribe, queue_unsubscribe and queue_seek.
 *
 * Callers: pg/sql/pop.c, pg/sql/wait.c, pg/sql/group.c, fn_seek.c, pg/sql/stat_group.c, pg/worker/estimate.c.
 */
#ifndef QLOG_MESSAGE_GROUP_H
#define QLOG_MESSAGE_GROUP_H

#include "pg/catalog/lookup.h"

typedef enum QlogGroupFound
{
	QLOG_GROUP_MISSING,
	QLOG_GROUP_THERE,
	QLOG_GROUP_OWN				/* made by this transaction: nobody else sees it */
} QlogGroupFound;

/* Find a group as this transaction sees it; *id is the one that effects name. */
extern QlogGroupFound qlog_group_find(const QlogQueue *queue, QlogName name, uint64 *id);

/* 42704 */
extern _Noreturn void qlog_group_missing(QlogName name);

/*
 * For a pop: false = this transaction has made the group, so there is nothing in it yet.  42704 when this transaction has
 * dropped it, or it is missing in a queue of its own.
 */
extern bool qlog_group_may_pop(const QlogQueue *queue, QlogName name);

/*
 * Make a group that a pop names and that does not exist, from the oldest message on; the creation commits at once.	42704
 * unless the option auto_subscribe of the queue is on, 54000 when the queue has as many groups as it can have.
 */
extern void qlog_group_make(const QlogQueue *queue, QlogName queue_name, QlogName name);

/* An id for a new group of the queue, never used again. */
extern uint64 qlog_group_take_id(const QlogQueue *queue);

/* 54000 when the queue, as this transaction sees it, has as many groups as it can have. */
extern void qlog_group_check_room(const QlogQueue *queue, QlogName queue_name);

/*
 * For the worker that makes lags exact: the next partitions of a group that lives.  false = no state memory to spare.
 * What cannot be read or logged raises.
 */
extern bool qlog_group_look_ahead(uint64 queue, uint64 group);

/*
 * Look at the next partitions that the group has not looked at, or (partition not NULL) at that one.  What only messages
 * can tell is read, and logged.  false = state memory is full; the second raises 53200 then.
 */
extern bool qlog_group_try_look(const QlogQueue *queue, QlogName name, const QlogName *partition);
extern void qlog_group_look(const QlogQueue *queue, QlogName name, const QlogName *partition);

#endif							/* QLOG_MESSAGE_GROUP_H */
