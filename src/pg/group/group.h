/*
 * group.h
 *		Consumer groups by name: finding them, creating them, and giving them cursors.
 *
 * Names are resolved at every call, because a queue has at most 64 groups and a seek gives a group
 * a new id. The transaction's own changes to a group take precedence over the state. Changes of
 * one name are serialized by a heavyweight lock on (queue, name), which queue_subscribe,
 * queue_unsubscribe, queue_seek, a change of its definition and a new handler hold to the end of the transaction.
 *
 * The callers, in pg/sql, pg/handler and pg/worker/estimate.c, do not hold the state lock.
 */
#ifndef QLOG_GROUP_GROUP_H
#define QLOG_GROUP_GROUP_H

#include "pg/catalog/lookup.h"

#include "core/state/state.h"

typedef enum QlogGroupFound
{
	QLOG_GROUP_MISSING,
	QLOG_GROUP_THERE,
	QLOG_GROUP_OWN				/* made by this transaction: nobody else sees it */
} QlogGroupFound;

/* Find a group as this transaction sees it; *id is the one that effects name. */
extern QlogGroupFound qlog_group_find(const QlogQueue *queue, QlogName name, uint64 *id);

/* Raise 42704 for a group that does not exist. */
extern _Noreturn void qlog_group_missing(QlogName queue, QlogName name);

/*
 * Can a pop find anything? Returns false if this transaction has created the group or its queue.
 * Raises 42704 if it has dropped the group. A group that is missing from a queue that it has created
 * is made by qlog_group_make.
 */
extern bool qlog_group_may_pop(const QlogQueue *queue, QlogName queue_name, QlogName name);

/* May the current role create a missing group of this queue by setting a handler? */
extern bool qlog_group_may_make(const QlogQueue *queue);

/*
 * Create the missing group that a pop names, starting at the oldest message. The creation commits
 * at once, or else together with a queue that this transaction has created. Raises 42704 unless
 * the queue has auto_subscribe, and 54000 if the queue has too many groups.
 */
extern void qlog_group_make(const QlogQueue *queue, QlogName queue_name, QlogName name);

/* The same for a handler's group, unless it exists. Raises 42704 unless qlog_group_may_make. */
extern void qlog_group_ensure(const QlogQueue *queue, QlogName queue_name, QlogName name);

/* Stage the creation of a group, which starts at QC_START_*. Makes the transaction joint. Raises 54000. */
extern void qlog_group_stage(const QlogQueue *queue, QlogName queue_name, QlogName name, uint8 start, int64 start_at);

/* Assign the id for a new group of the queue. Ids are never reused. */
extern uint64 qlog_group_take_id(const QlogQueue *queue);

/*
 * Visit the next partitions of a group, for the worker that makes lags exact. Returns false if
 * there is no state memory to spare. Raises if reading or logging fails.
 */
extern bool qlog_group_look_ahead(uint64 queue, uint64 group);

/*
 * Find where the group starts in the given partition, or in its next unvisited ones if that is
 * NULL. A start by time is searched in the log files and logged. If the state memory is full, the
 * group gets QC_LACKS_CURSOR instead (core/delivery/shortage.h).
 */
extern void qlog_group_look(const QlogQueue *queue, QlogName name, const QlogName *partition);

/* Return the live group of this name, or NULL. The caller holds the state lock. */
extern QcGroup *qlog_group_in_state(uint64 queue, QlogName name);

#endif							/* QLOG_GROUP_GROUP_H */
