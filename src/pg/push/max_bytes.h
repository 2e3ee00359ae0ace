/*
 * max_bytes.h
 *		Refusing the push that takes its queue beyond max_bytes, at the call.
 *
 * The limit counts compressed records, which only COMMIT builds. So a push is first counted at the
 * most that it can take. Only if that is too much are the transaction's pushes to the queue compressed
 * on trial. COMMIT counts no more than the calls have (QcPlanEstimate), so it fails only if other
 * transactions have taken the room or lowered the limit.
 */
#ifndef QLOG_PUSH_MAX_BYTES_H
#define QLOG_PUSH_MAX_BYTES_H

#include "pg/xact/stage.h"

/*
 * Count the message that has just been staged for a target whose limit applies, and raise 53400 if it does not
 * fit. Near the limit, this takes the state lock in shared mode.
 */
extern void qlog_max_bytes_check(const QlogTarget *target, const QcMessage *message);

#endif							/* QLOG_PUSH_MAX_BYTES_H */
