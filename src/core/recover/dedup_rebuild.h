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

#endif							/* QC_RECOVER_DEDUP_REBUILD_H */
