/*
 * new_partitions.h
 *		Finding partitions that a transaction makes in its own queues, however many.
 *
 * A table from names to their places in QlogStage.changes.	 Rollbacks to savepoints leave entries behind that say nothing any more, so
 * whoever asks looks at the place.	 Callers: stage.c.
 */
#ifndef QLOG_COMMIT_NEW_PARTITIONS_H
#define QLOG_COMMIT_NEW_PARTITIONS_H

#include "pg/base/args.h"

/* The change with this number makes the partition. */
extern void qlog_new_partitions_note(uint64 queue, QlogName name, uint32 change);

/* The newest change noted for it, or for another name with its hash; false = there is none. */
extern bool qlog_new_partitions_find(uint64 queue, QlogName name, uint32 *change);

/* The transaction has ended; the memory goes with it. */
extern void qlog_new_partitions_reset(void);

#endif							/* QLOG_COMMIT_NEW_PARTITIONS_H */
