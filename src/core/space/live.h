/*
 * live.h
 *		Is a record still needed? The state alone decides.
 *
 * A message is gone if it lies below its partition's start and is not in flight, if it lies in an
 * aborted range, if its side queue has no item for it, or if its partition was dropped. A record
 * may leave the disk only after a stored checkpoint (qc_rows_stored) says that its messages are
 * gone, so no reader ever needs a deleted record.
 *
 * In doubt, a record is needed. That covers positions that the state has not assigned, unknown
 * partitions that were not dropped, and queues that are out of service.
 *
 * A dedup id within its queue's window outlives its message, because a start reads the ids from
 * the records again (core/recover/dedup_rebuild.h). A file's index does not hold the ids, so the
 * answer for such a record is QC_LIVE_ASK.
 *
 * The caller holds the state lock, at least shared. This room and pg/read/fetch.c call in.
 */
#ifndef QC_SPACE_LIVE_H
#define QC_SPACE_LIVE_H

#include "core/state/state.h"

typedef enum QcLive
{
	QC_LIVE_NOT,				/* nobody needs it any more */
	QC_LIVE_ASK,				/* it is needed only if it has a dedup id */
	QC_LIVE_DEDUP,				/* a dedup id is within the window */
	QC_LIVE_MESSAGE,			/* a message that is not gone, or not settled */
	QC_LIVE_HELD,				/* purged while somebody held it */
	QC_LIVE_DELAYED,
	QC_LIVE_DEAD_LETTER,
	QC_LIVE_DAMAGED,			/* its queue is out of service */
	QC_LIVE_UNKNOWN,			/* the state knows nothing of it */
	QC_LIVE_COUNT
} QcLive;

/*
 * Judge the records of n encoded .qidx entries, sorted by partition and position, and store a
 * QcLive for each. Stops after about `budget` steps and returns the number judged, at least one.
 * `now` is the wall clock in microseconds. It may pause to rouse sleepers
 * (core/checkpoint/rouse.h). If that fails, their records are needed.
 */
extern uint32_t qc_live_judge(QcState *st, const uint8_t *entries, uint32_t n, int64_t now,
							  uint8_t *answers, uint32_t budget);

/* Is the message at this position needed, as far as the state says? For a sleeper the answer is yes. */
extern bool qc_live_position(QcState *st, uint64_t partition, uint64_t position);

#endif							/* QC_SPACE_LIVE_H */
