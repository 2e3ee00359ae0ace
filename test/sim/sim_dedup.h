/*
 * sim_dedup.h
 *		What single servers and clusters share about dedup ids: how a message has one, and the start.
 */
#ifndef SIM_DEDUP_H
#define SIM_DEDUP_H

#include "core/dedup/lookup.h"
#include "core/read/read.h"
#include "core/recover/recover.h"

/* Give a message the dedup id *id, which it borrows, and a message id that tells the time of its push and its number. */
extern void sim_dedup_put(QcMessage *message, const uint32_t *id, int64_t pushed_at, uint32_t number);

/* That number, of the message that a lookup has found. */
extern uint32_t sim_dedup_number(const QcDedupTwin *twin);

extern QcDedupKey sim_dedup_key(const QcState *st, uint64_t partition, uint32_t id);

/* After recovery: open the runs, and read the ids that they lack from the logs.  *damaged counts queues that go out of service. */
extern QcStatus sim_dedup_start(QcState *st, QcReadCache *cache, uint64_t node_id, const QcRecover *start, uint32_t *damaged,
								QcError *err);

#endif							/* SIM_DEDUP_H */
