/*
 * purge.h
 *		Purging the waiting messages of a partition or of a whole queue.
 *
 * Uncommitted pushes survive a purge, and so do leased and postponed messages. These can still be acknowledged
 * or put back, although their positions now lie below the partition's start.
 *
 * A purge of a whole queue increments QcQueue.purges and empties the counts and ready lists of the
 * queue and its groups, without visiting the partitions. A partition whose own `purges` lags
 * behind is stale. It appears unchanged but is empty up to `stable`, which has not moved since.
 * Call qc_partition_touch before using its cursors, flights or start.
 *
 * The unsettled messages of a stale partition survive. If the purge takes some of those too, it
 * updates their partition at once. Its dormant flights survive too, and stay in the counts of their
 * groups (dormant.h). They are exactly those that are postponed beyond QcQueue.purge_time, which
 * is how a start finds them.
 *
 * What is exempt from the purge's call (core/state/call.h) survives as well. It is counted and offered again when its partition
 * is touched, so qc_purge_sweep follows the decision at once. The caller holds the state lock.
 */
#ifndef QC_DELIVERY_PURGE_H
#define QC_DELIVERY_PURGE_H

#include "core/format/effect.h"
#include "core/state/call.h"

/*
 * A purge of a queue reaches its partitions lazily, and one hold may touch hundreds of them. So if
 * the queue has many flights, the purge visits all partitions, and leaves only a few to free in each cursor.
 */
#define QC_PURGE_MANY_FLIGHTS	2000
#define QC_PURGE_LAZY_FLIGHTS	8

/* Has the partition not seen a purge of its queue yet? */
static inline bool
qc_partition_stale(const QcState *st, const QcPartition *partition)
{
	return partition->side == 0 &&
		partition->purges != QC_AT(st, QcQueue, partition->queue)->purges;
}

/*
 * Empty a stale partition up to partition->stable. This is the slow path of qc_partition_touch. Both
 * need the exclusive state lock.
 */
extern void qc_partition_follow_purge(QcState *st, QcPartition *partition);

/* Bring the partition up to date; frees the flights that the purge has taken. */
static inline void
qc_partition_touch(QcState *st, QcPartition *partition)
{
	if (qc_partition_stale(st, partition))
		qc_partition_follow_purge(st, partition);
}

/* Is it known that a cursor of a stale partition loses no flight? */
extern bool qc_purge_keeps_all(const QcState *st, const QcCursor *cursor);

/* Is the partition stale, with a few dormant flights and nothing to free? Touching it would only cause a row to be stored. */
extern bool qc_purge_may_stay_stale(const QcState *st, const QcPartition *partition);

/* The ids of the last queue that qc_purge_follow_slice has finished, and of the last partition of the next; zero at first. */
typedef struct QcPurgeWalk
{
	uint64_t	queue;
	uint64_t	partition;
} QcPurgeWalk;

/*
 * Touch a slice of the stale partitions that have flights to lose, and return true if there are more. This is
 * for a standby, where neither pops nor retention reach them. Needs the exclusive state lock.
 */
extern bool qc_purge_follow_slice(QcState *st, QcPurgeWalk *walk);

/* Sift the flights of those cursors of the partition in which the purge under way frees nothing ahead (dormant.h). */
extern void qc_purge_sift(QcState *st, QcPartition *partition);

/* Return the lowest position kept without touching the partition. The shared lock is enough. */
static inline uint64_t
qc_partition_start(const QcState *st, const QcPartition *partition)
{
	uint64_t	bound;

	if (!qc_partition_stale(st, partition))
		return partition->start;
	bound = qc_call_bound(st, QC_AT(st, QcCall, QC_AT(st, QcQueue, partition->queue)->purge_call), partition->id);
	bound = bound < partition->stable ? bound : partition->stable;
	return bound > partition->start ? bound : partition->start;
}

/* Count the messages of [start, stable) from the ranges, without relying on `visible`. */
extern uint64_t qc_partition_all(const QcState *st, const QcPartition *partition);

/* Count the visible messages at or above `from`. The partition must not be stale. */
extern uint64_t qc_partition_count(const QcState *st, const QcPartition *partition, uint64_t from);

/* The entries whose messages survive a purge. */
typedef struct QcPurgeKept
{
	const QcEffect *list;		/* the purge effect that lists them, or NULL */
	uint64_t	from;			/* without a list: the undecided joint entries from this seq on */
	uint64_t	xid;			/* with a list: the purging transaction, or 0 if it is unknown */
	int64_t		time;			/* messages that are postponed beyond it survive too; 0 = none */
	QcCall	   *call;			/* so do its exemptions; the purge ends it. May be NULL */
} QcPurgeKept;

/* Purge a queue or a partition, stopping at the messages of the kept entries. */
extern void qc_purge_queue(QcState *st, QcQueue *queue, QcPurgeKept kept);
extern void qc_purge_partition(QcState *st, QcPartition *partition, QcPurgeKept kept);

/*
 * Free up to `budget` exemptions of ended calls, and bring the partitions up to date in which a purge has kept them.
 * Returns true if more are left.
 */
extern bool qc_purge_sweep(QcState *st, uint32_t budget);

/* Has a committed purge, whose decision is not logged yet, begun to free the partition's flights? */
extern bool qc_purge_under_way(const QcState *st, const QcPartition *partition);

/*
 * Encode the effect for a purge that happens now: it lists the joint entries with messages in the
 * queue that are not decided, at most two for each transaction that is committing.
 */
extern void qc_purge_put(QcState *st, const QcQueue *queue, const QcPurge *purge, QcWriter *w);

/* Count the messages that a purge would now take from the group that would lose most. */
extern uint64_t qc_purge_count_queue(QcState *st, const QcQueue *queue, int64_t now);

/* The same count for one partition, and how far it has come; all zero at first. */
typedef struct QcPurgeCount
{
	uint64_t	most;			/* the result, among the groups with an id below `group` */
	uint64_t	group;
	uint64_t	flights;		/* of that group, below `position` */
	uint64_t	position;
} QcPurgeCount;

/* Count a slice, and return true if there is more. */
extern bool qc_purge_count_partition(QcState *st, QcPartition *partition, int64_t now, QcPurgeCount *count);

#endif							/* QC_DELIVERY_PURGE_H */
