/*
 * repair.h
 *		The effects of a repair: unreadable messages are removed, and the queue serves again.
 *
 * Both effects are immediate. They record the findings of the server that logged them, so every
 * replay and every copy forgets the same messages, even if it could read them. All functions need
 * the state lock exclusively.
 */
#ifndef QC_APPLY_REPAIR_H
#define QC_APPLY_REPAIR_H

#include "core/apply/apply.h"

/* Apply a lost effect. Returns QC_DAMAGED if it names positions that the partition never had. */
extern QcStatus qc_repair_lost(QcState *st, const QcApply *apply, const QcEffect *effect, QcError *err);

/* Apply a repair effect: put a damaged queue back into service. */
extern void qc_repair_done(QcState *st, const QcRepair *repair);

/*
 * Take a queue out of service, recording the damaged place in its log. Returns false if the queue
 * was already damaged or dead.
 */
extern bool qc_queue_damage(QcState *st, QcQueue *queue, uint64_t file, uint64_t position);

#endif							/* QC_APPLY_REPAIR_H */
