/*
 * warm.h
 *		Putting the older records of active files back into the memory index after a start.
 *
 * Replay indexes only the records above the checkpoint's mark. An active file has no .qidx, so
 * each process would have to read its headers to find an older message. Instead, a worker reads
 * them once, without a lock, and adds the records from newest to oldest, a few at a time.
 *
 * The memory index must have no hole. So a step proceeds only if the index begins exactly where
 * the previous step left it, and any eviction ends the warming.
 *
 * The only caller is pg/worker/warm.c.
 */
#ifndef QC_READ_WARM_H
#define QC_READ_WARM_H

#include "core/read/read.h"

/* The records of one file below the place where the memory index begins. */
typedef struct QcWarm
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	begin;			/* where the memory index begins now */
	QcReadCache *cache;			/* its allocator owns the entries */
	QcIdxEntry *entries;		/* by position */
	uint32_t	left;			/* the number of entries still to add */
} QcWarm;

/*
 * Initialize *warm, and return true if at least 64 KiB of the log's active file are missing from
 * the memory index. The caller holds the state lock.
 */
extern bool qc_warm_wanted(const QcLog *log, QcWarm *warm);

/*
 * Read the record headers, without a lock. Call qc_warm_end() even after an error; the cache must
 * live until then.
 */
extern QcStatus qc_warm_load(QcWarm *warm, QcReadCache *cache, QcError *err);

/*
 * Add at most n records. Returns false if the warming is over: all are added, memory is short, or
 * the index was changed. The caller holds the state lock exclusively.
 */
extern bool qc_warm_step(QcState *st, QcWarm *warm, uint32_t n);

extern void qc_warm_end(QcWarm *warm);

#endif							/* QC_READ_WARM_H */
