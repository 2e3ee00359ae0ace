/*
 * dropped_groups.h
 *		Refusing the drop of a consumer group that has got work since the call (doc/internals/protocol.md, C28).
 *
 * The call has found nothing unfinished. Producers go on until COMMIT, so PRE_COMMIT looks again if a message has arrived.
 * The functions take the state lock, shared.
 */
#ifndef QLOG_XACT_DROPPED_GROUPS_H
#define QLOG_XACT_DROPPED_GROUPS_H

#include "pg/xact/stage.h"

/* Return a number that grows whenever a message is pushed to the queue or enters one of its partitions. */
extern uint64 qlog_dropped_group_arrivals(uint64 queue);

/* Raise 55000 for a group that has work. */
extern _Noreturn void qlog_dropped_group_refuse(QlogName queue, QlogName group);

/* Does the transaction drop a group of this queue that must have no work? This takes no lock. */
extern bool qlog_dropped_groups_has(uint64 queue);

/* At PRE_COMMIT, after the new groups have their starts (new_groups.h). */
extern void qlog_dropped_groups_check(void);

#endif							/* QLOG_XACT_DROPPED_GROUPS_H */
