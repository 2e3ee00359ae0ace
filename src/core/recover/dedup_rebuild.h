/*
 * dedup_rebuild.h
 *		Entering the dedup ids of the logs that the runs do not cover (core/dedup/runs.h).
 *
 * pg/worker/recover.c calls this after qc_recover, before the state is shared.
 */
#ifndef QC_RECOVER_DEDUP_REBUILD_H
#define QC_RECOVER_DEDUP_REBUILD_H

#include "core/dedup/runs.h"
#include "core/read/read.h"

/*
 * Enter the dedup ids that count now (microseconds since the Unix epoch). `dedups` takes no lock. Queues
 * with a record within their window that cannot be read go out of service; *damaged counts them.
 */
extern QcStatus qc_dedup_rebuild(QcDedupFiles *dedups, QcReadCache *cache, int64_t now, uint32_t *damaged,
								 QcError *err);

/* Spill until the ring has room for n cells. Only for a start or a follower, which has the runs to itself. */
extern QcStatus qc_dedup_rebuild_room(QcDedupFiles *dedups, uint32_t n, int64_t now, QcError *err);

/*
 * A follower rebuilds at its start, and then enters the ids of each record that it has applied.
 * `frames` is the unpacked payload. Takes the state lock.
 */
extern QcStatus qc_dedup_follow(QcDedupFiles *dedups, const QcRecord *record, QcReader frames, int64_t now, QcError *err);

#endif							/* QC_RECOVER_DEDUP_REBUILD_H */
