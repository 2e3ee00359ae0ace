/*
 * new_partitions.h
 *		An index of the partitions that a transaction creates in its own new queues.
 *
 * It maps names to elements of QlogStage.changes. A rollback to a savepoint leaves stale entries
 * behind, so the caller, stage_catalog.c, must check the element that it gets.
 */
#ifndef QLOG_COMMIT_NEW_PARTITIONS_H
#define QLOG_COMMIT_NEW_PARTITIONS_H

#include "pg/base/args.h"

/* The change with this number makes the partition. */
extern void qlog_new_partitions_note(uint64 queue, QlogName name, uint32 change);

/* Find the newest change noted for this name or another with its hash. Returns false if none. */
extern bool qlog_new_partitions_find(uint64 queue, QlogName name, uint32 *change);

/* The transaction has ended; the memory goes with it. */
extern void qlog_new_partitions_reset(void);

#endif							/* QLOG_COMMIT_NEW_PARTITIONS_H */
