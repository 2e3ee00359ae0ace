/*
 * group.h
 *		Consumer groups: how they are made, opened, replaced and dropped.
 *
 * Making, dropping or seeking a group costs the same for a million partitions as for one. The
 * group has a start rule (QC_START_*), which gives its position in each partition that has no
 * cursor for it.
 *
 * Cursors are made lazily, in three ways. A push makes them before it takes positions
 * (qc_groups_follow), so that a start at the next push stays exact. A pop scans
 * QC_POP_UNSCANNED_MAX partitions at a time (qc_group_scan). Any other operation on a partition
 * and a group calls qc_group_cursor. The moment does not affect which messages are delivered, so
 * none of this is logged. The exception is QC_START_TIME: a pop searches the messages without the
 * lock and logs the result (QC_SEEK_FOUND).
 *
 * A seek of a whole group replaces it by a new group with the same name and no leases. After a
 * seek or a drop the old group is DEAD: lookups miss it, and qc_group_sweep frees its cursors a
 * few at a time. A transaction's changes to groups take effect at the seq of its decision, which
 * its own commit logs. Pushes, deliveries and seeks thus have the same order in every replay.
 *
 * All functions need the state lock exclusively.
 */
#ifndef QC_DELIVERY_GROUP_H
#define QC_DELIVERY_GROUP_H

#include "core/format/effect.h"
#include "core/state/state.h"

/*
 * Make a group in state CREATING. `name` is NULL for a successor, which inherits its name in
 * qc_group_replace. Returns NULL if the state memory is full.
 */
extern QcGroup *qc_group_make(QcState *st, QcQueue *queue, uint64_t id, const QcStr *name,
							  uint8_t start, int64_t start_at, bool credited);

/* Make a CREATING group live. Its start rule applies as of this moment. */
extern void qc_group_open(QcState *st, QcGroup *group);

/* Mark a group as dead, wake its waiters and hand it to the sweep. Its leases become invalid. */
extern void qc_group_kill(QcState *st, QcGroup *group);

/* Kill a live group and open its successor, which inherits the name, counters and dead letters. */
extern void qc_group_replace(QcState *st, QcGroup *group, QcGroup *successor, int64_t monotonic);

#endif							/* QC_DELIVERY_GROUP_H */
