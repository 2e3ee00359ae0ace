/*
 * partition.h
 *		From names to partitions, and the hidden side queues of a queue; what is missing is made.
 */
#ifndef QLOG_CATALOG_PARTITION_H
#define QLOG_CATALOG_PARTITION_H

#include "pg/catalog/lookup.h"

/* The partition to push to, made when it is missing (at once, or with the queue when that is not committed). */
extern void qlog_partition_for_push(const QlogQueue *queue, QlogName queue_name, QlogName name,
									QlogTarget *target);

/*
 * The dead side queue of a group, made at once when it is missing; its id.  false = the queue or the group is gone, or, unless
 * wait is set, somebody is changing it.	Inside a transaction; may raise what a creation raises.
 */
extern bool qlog_dead_side(Oid database, uint64 queue, QlogName name, uint64 group, bool wait,
						   uint64 *side);

/* Id of the queue's side queue for delayed messages, made when it is missing, as a partition is. */
extern uint64 qlog_delay_side(const QlogQueue *queue, QlogName queue_name);

#endif							/* QLOG_CATALOG_PARTITION_H */
