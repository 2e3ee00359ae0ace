/*
 * sleep.h
 *		The record of the partitions that sleep.
 *
 * A sleeper has no objects in memory, only its rows in the stored checkpoint. It is evicted
 * (core/checkpoint/evict.h) and later roused (core/checkpoint/rouse.h). Neither changes the meaning
 * of the state, so neither is logged, and each server decides for itself.
 *
 * A chunk has one bit for each of QC_CHUNK_IDS consecutive ids, which is set if that partition
 * belongs to the chunk's queue and sleeps. A backlog has the same bits for one group and one rank, set if the
 * sleeper's cursor has messages to deliver and that rank, which cannot change in its sleep. Both are freed with their last bit.
 *
 * Invariants:
 * - A partition is either resident or in a chunk. qc_partition_by_id and qc_partition_after stop the
 *	 server rather than overlook a sleeper.
 * - The counts of a queue and of its groups include the sleepers.
 * - If the scan or the sweep of a group has work in a partition, then that partition is listed at
 *	 or behind QcGroup.scan, or it sleeps and its id is at least QcGroup.scan_asleep.
 * - A purge of the queue reaches a chunk lazily, as it reaches a partition. The backlogs of a stale
 *	 chunk are in no list.
 *
 * The caller holds the state lock, exclusively for changes.
 */
#ifndef QC_STATE_SLEEP_H
#define QC_STATE_SLEEP_H

#include "core/state/ranks.h"

#define QC_ROUSE_MAX	32		/* sleepers that are roused at a time */

/* The ids of some sleepers, of which the first is wanted most. */
typedef struct QcSleepers
{
	uint32_t	n;
	uint64_t	ids[QC_ROUSE_MAX];
} QcSleepers;

/* The sleepers of one chunk that have messages for one group, and one rank in it. */
typedef struct QcSleepBacklog
{
	uint64_t	bits[QC_CHUNK_WORDS];
	QcRef		chunk;
	QcRef		group;
	QcRef		next;			/* of the chunk */
	uint16_t	turn;			/* the bit at which pops go on */
	int8_t		rank;
	QcLink		of_group;		/* in QcGroup.backlogs */
} QcSleepBacklog;

#define QC_BACKLOG_RANKS ((QcRanksKind) {offsetof(QcSleepBacklog, of_group), offsetof(QcSleepBacklog, rank)})

/* Return the highest rank among the sleepers that have messages for the group. Without one, it is below every rank. */
static inline int8_t
qc_sleepers_rank(const QcState *st, const QcGroup *group)
{
	return group->backlogs.head == 0 ? INT8_MIN : QC_AT(st, QcSleepBacklog, group->backlogs.head)->rank;
}

/* Draw the id for a new partition. `queue` may be NULL. */
extern uint64_t qc_sleep_draw_id(QcState *st, QcQueue *queue);

/* Add the id to the list if that partition sleeps and the list has room. */
extern void qc_sleepers_add(QcState *st, QcSleepers *sleepers, uint64_t id);

/* Return the lowest id above `after` among the queue's sleepers, or 0. */
extern uint64_t qc_sleeper_after(QcState *st, const QcQueue *queue, uint64_t after);

/*
 * Search one chunk, from *id on, for a sleeper with messages for the group, or for any sleeper if that is NULL.
 * If there is one, *id is set to it. Otherwise *id is the last id that was passed, and 0 or UINT64_MAX at the end.
 */
extern bool qc_sleeper_seek(QcState *st, const QcQueue *queue, const QcGroup *group, uint64_t *id, bool backward);

/*
 * Pass over the sleepers above `after` whose cursors have nothing to deliver to the group, in at most
 * one chunk. Returns the last id passed, or `after`.
 */
extern uint64_t qc_sleep_pass_finished(QcState *st, const QcGroup *group, uint64_t after);

/* List the queue's first sleepers with ids in [from, end). */
extern void qc_sleepers_between(QcState *st, const QcQueue *queue, uint64_t from, uint64_t end,
								QcSleepers *sleepers);

/* List up to max sleepers that have messages for the group, and this rank. Repeated calls take them all in turn. */
extern void qc_sleepers_ready(QcState *st, QcGroup *group, int8_t rank, uint32_t max, QcSleepers *sleepers);

/* Move group->scan_asleep to the next sleeper that the group must visit. Returns false if none is left. */
extern bool qc_sleep_scan_remains(QcState *st, QcGroup *group);

/* Return the queue's first chunk that has ids at or above `from`, or NULL. */
extern QcSleepChunk *qc_sleep_chunk_from(QcState *st, const QcQueue *queue, uint64_t from);

/* Bring a chunk up to date with the purges of its queue. */
extern void qc_sleep_chunk_touch(QcState *st, QcSleepChunk *chunk);

/* Does the partition sleep, and has it never lost a message? */
extern bool qc_sleeper_is_intact(QcState *st, uint64_t id);

/* Count the groups for which this sleeper has messages. */
extern uint32_t qc_sleeper_backlogs(QcState *st, uint64_t id);

/*
 * Record that a partition sleeps. The caller then frees its objects. `ages` describes it for
 * retention. Returns false, and changes nothing, if there is no memory for the record.
 */
extern bool qc_sleep_enter(QcState *st, const QcPartition *partition, const QcSleepAges *ages);

/* Take a sleeper out of the record. The caller then makes its objects. */
extern void qc_sleep_leave(QcState *st, uint64_t id);

/* Set *id to the i-th existing partition that an effect uses, or return false after the last. It may be 0. */
extern bool qc_effect_partition(const QcEffect *effect, uint32_t i, uint64_t *id);

/* Keep a partition resident, or end that. An id that names no partition is ignored. */
extern void qc_sleep_pin(QcState *st, uint64_t id, bool on);

/* Return the partition that an unsettled item pins until it is settled, or 0. */
extern uint64_t qc_item_partition(const QcUnsettledItem *item);

/* Will the next dump of this live partition add its name row? */
extern bool qc_sleep_wants_name(const QcState *st, const QcPartition *partition);

#endif							/* QC_STATE_SLEEP_H */
