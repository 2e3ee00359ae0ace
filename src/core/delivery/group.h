/*
 * group.h
 *		Consumer groups: how they are made, opened, replaced and dropped.
 *
 * Making, dropping or seeking a group over a million partitions costs the same as over one: the group has a start rule
 * (QC_START_*), and a partition that has no cursor for it stands where the rule says.  The cursor is made
 *
 *	 - by the next push to the partition, before it takes positions (qc_groups_follow), so that "what is pushed from
 *	   now on" stays exact;
 *	 - by pops of the group, which look at QC_POP_UNSCANNED_MAX partitions at a time (qc_group_scan);
 *	 - by whatever else names partition and group (qc_group_cursor).
 *
 * It makes no difference to what is delivered when a cursor is made, so none of this is logged.  The exception is a rule
 * that only the messages can answer (QC_START_TIME): a pop searches them without the lock and logs what it found
 * (QC_SEEK_FOUND).
 *
 * A seek of a whole group replaces it by a new group of the same name without leases, and a drop just kills it: in both
 * cases the old one is DEAD, found by nobody, and its cursors are freed little by little (qc_group_sweep).
 *
 * Group catalog changes of a transaction take effect at the seq of its decision, which its own commit logs: pushes,
 * deliveries and seeks have one order, the same at every replay.
 *
 * All functions: state lock.
 */
#ifndef QC_DELIVERY_GROUP_H
#define QC_DELIVERY_GROUP_H

#include "core/format/effect.h"
#include "core/state/state.h"

/* A group in state CREATING; name NULL: that of the group whose place it will take.  NULL = full. */
extern QcGroup *qc_group_make(QcState *st, QcQueue *queue, uint64_t id, const QcStr *name,
							  uint8_t start, int64_t start_at, bool credited);

/* It is there from now on: its start rule holds as of this moment. */
extern void qc_group_open(QcState *st, QcGroup *group);

/* Nobody finds it any more; its leases are gone. */
extern void qc_group_kill(QcState *st, QcGroup *group);

/* The successor, in state CREATING, takes the place of a live group. */
extern void qc_group_replace(QcState *st, QcGroup *group, QcGroup *successor);

#endif							/* QC_DELIVERY_GROUP_H */
