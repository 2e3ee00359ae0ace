/*
 * dedup_rebuild.h
 *		Rebuilding the table of dedup ids from the logs.
 *
 * pg/worker/recover.c calls this after qc_recover, before the state is shared.
 */
#ifndef QC_RECOVER_DEDUP_REBUILD_H
#define QC_RECOVER_DEDUP_REBUILD_H

#include "core/read/read.h"

/*
 * Fill the empty table with the dedup ids that were pushed within the window of their queue before
 * now (microseconds since the Unix epoch). Queues with a record that cannot be read go out of
 * service; *damaged counts them. QC_FULL: qlog.dedup_memory is too small.
 */
extern QcStatus qc_dedup_rebuild(QcState *st, QcReadCache *cache, int64_t now, uint32_t *damaged,
								 QcError *err);

/*
 * A follower rebuilds its table at its start, and then enters the ids of each record that it has
 * applied. `frames` is the unpacked payload. Needs the exclusive state lock.
 */
extern QcStatus qc_dedup_follow(QcState *st, const QcRecord *record, QcReader frames, int64_t now, QcError *err);

/*
 * Once all entries are settled, forget a follower's ids of undone messages. Returns false if there
 * was no follower, or its table is incomplete. The table is then empty and must be rebuilt.
 */
extern bool qc_dedup_check(QcState *st);

#endif							/* QC_RECOVER_DEDUP_REBUILD_H */
