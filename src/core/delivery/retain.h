/*
 * retain.h
 *		Retention: deciding which messages of a partition may be removed, and removing them.
 *
 * A message is removed once it lies below QcPartition.start or in a range (core/state/range.h).
 * Only logged effects do that, in the same hold of the state lock as the judgement, so nothing can
 * change in between.
 *
 * A message may go if every live group has finished it. Beyond the limit of age or bytes, it may
 * go unread. It never goes while it is undecided, leased, locked, exhausted or paused. Side queues
 * are not affected.
 *
 * A replay may find leases on removed messages, because their acks are decided later in the log.
 * The leases stay until then. This is safe because a settled entry cannot be lost while later
 * entries survive: the caller makes joint commits synchronous, so their commit records are durable
 * before they are settled.
 *
 * All functions need the state lock.
 */
#ifndef QC_DELIVERY_RETAIN_H
#define QC_DELIVERY_RETAIN_H

#include "core/state/state.h"

#define QC_RETAIN_RANGES	16	/* above the start, of one judgement */
#define QC_RETAIN_FLIGHTS	4096	/* that one judgement passes, all groups together */

/* The positions below which the queue's options allow removal. */
typedef struct QcRetainBounds
{
	uint64_t	done_to;		/* for messages that every group has finished */
	uint64_t	any_to;			/* for all messages, even unread ones */
	uint64_t	from;			/* QcRetainVerdict.next of the previous judgement, or 0 */
	uint32_t	budget;			/* 0 for QC_RETAIN_FLIGHTS; tests lower it */
	bool		thorough;		/* small runs behind a lease or a lock become ranges too */
} QcRetainBounds;

/* A run of removable messages above the new start. */
typedef struct QcRetainRange
{
	uint64_t	first;
	uint32_t	count;
	uint32_t	unread;			/* as in the effect */
} QcRetainRange;

/* The removable messages: all below `start`, and these ranges above it. */
typedef struct QcRetainVerdict
{
	uint64_t	start;
	uint64_t	unread;
	uint32_t	nranges;
	uint32_t	cost;			/* of the judgement, in flights; at most QC_RETAIN_FLIGHTS */
	bool		more;			/* the judgement has stopped early ... */
	uint64_t	next;			/* ... and another one must go on from here */
	QcRetainRange ranges[QC_RETAIN_RANGES];
} QcRetainVerdict;

/*
 * Fill *verdict for a partition of a live queue, and return false if it removes nothing. Changes
 * nothing, apart from qc_partition_touch.
 *
 * A run of finished messages behind a waiting one always becomes a range, unless the queue is short
 * of state memory. Behind a lease or a lock, which end soon, it must be as large as a record (64 KiB).
 * Since a lease may also last for days, a thorough judgement treats it like a waiting message.
 */
extern bool qc_retain_judge(QcState *st, QcPartition *partition, const QcRetainBounds *bounds,
							QcRetainVerdict *verdict);

/* The messages that a partition keeps among some positions. */
typedef struct QcRetainKept
{
	uint32_t	finished;		/* by every group */
	uint32_t	unfinished;
} QcRetainKept;

/* Count the messages of one record, at the positions [first, end). The shared lock is enough. */
extern QcRetainKept qc_retain_count_kept(QcState *st, QcPartition *partition, uint64_t first, uint64_t end);

/* Is the group live, and has it yet to finish this kept message? The shared lock is enough. */
extern bool qc_retain_group_needs(QcState *st, const QcPartition *partition, const QcGroup *group, uint64_t position);

/* Remove the messages below `start`, or those in [first, end). Leased flights stay. */
extern void qc_retain_below(QcState *st, QcPartition *partition, uint64_t start);
extern void qc_retain_range(QcState *st, QcPartition *partition, uint64_t first, uint64_t end,
							bool credited);

/* Move retention's walk to the next queue, because the current one is finished or being freed. */
extern void qc_retain_next_queue(QcState *st);

/*
 * Remove one message as if its push had been rolled back, so that a start does not find its dedup
 * id again. The position may lie below the start. Needs one range object.
 */
extern void qc_retain_undo(QcState *st, QcPartition *partition, uint64_t position, bool credited);

/* The same for [first, end), without a credit. Sets QcState.effect_lost if the state memory is full. */
extern void qc_retain_undo_range(QcState *st, QcPartition *partition, uint64_t first, uint64_t end);

/* The same, but positions that are gone become undone too. Two PENDING objects must be available without a credit. */
extern void qc_retain_withdraw(QcState *st, QcPartition *partition, uint64_t first, uint64_t end);

#endif							/* QC_DELIVERY_RETAIN_H */
