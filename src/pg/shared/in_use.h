/*
 * in_use.h
 *		Partitions that open transactions have pushed to, which retention must keep.
 *
 * A staged push names its partition by id, so the partition must still exist at COMMIT. Each
 * process has a small filter in shared memory and sets one bit for each name that its transaction
 * pushes to. Retention keeps an idle partition if its bit is set in any filter. If two names share
 * a bit, an extra partition stays until that transaction ends.
 *
 * A filter is written only by its process, without a lock. A push first sets the bit and then
 * reads QlogShared.catalog_generation. Retention first increments the generation and then reads
 * the bits. So either retention sees the push, or the push distrusts its cached id and looks the
 * name up in the state, after retention has released the state lock.
 */
#ifndef QLOG_SHARED_IN_USE_H
#define QLOG_SHARED_IN_USE_H

#include "pg/base/args.h"

#define QLOG_IN_USE_WORDS	16

/* The union of the filters of all processes. */
typedef struct QlogInUse
{
	uint64		bits[QLOG_IN_USE_WORDS];
} QlogInUse;

/* Size and attach the filters in shared memory. If `fresh` is set, initialize them. */
extern Size qlog_in_use_size(void);
extern void qlog_in_use_init(void *block, bool fresh);

/* Keep this partition until the transaction ends.  Called before its name is looked up. */
extern void qlog_in_use_add(uint64 queue, QlogName name);

/* Clear this process's filter at the end of its transaction. Never raises. */
extern void qlog_in_use_end(void);

/*
 * Combine all filters. The caller holds the state lock. Before it drops a partition, it must have
 * incremented the catalog generation.
 */
extern void qlog_in_use_gather(QlogInUse *all);

/* Might this partition be in use? False positives are possible. */
extern bool qlog_in_use_has(const QlogInUse *all, uint64 queue, QlogName name);

/* Would nearly every partition seem to be in use? */
extern bool qlog_in_use_is_crowded(const QlogInUse *all);

#endif							/* QLOG_SHARED_IN_USE_H */
