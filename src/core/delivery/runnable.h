/*
 * runnable.h
 *		Counting the jobs of a consumer group that run, or that pops of one message could take now.
 *
 * The sums that a group keeps say nothing of the limits of each partition, and one more sum would cost every push and pop.
 * So the count walks over the partitions that have messages to offer, in slices. It may miss some that change meanwhile.
 * The caller holds the state lock, and may release it between the slices.
 */
#ifndef QC_DELIVERY_RUNNABLE_H
#define QC_DELIVERY_RUNNABLE_H

#include "core/state/state.h"

/* No walk visits more partitions. An autoscaler that gets too low a number asks again, when those jobs count as running. */
#define QC_RUNNABLE_PARTITIONS 100000

/* A count in the making. Set the first two fields, and zero the rest. */
typedef struct QcRunnable
{
	uint64_t	queue;			/* id */
	uint64_t	group;			/* id */
	uint64_t	count;			/* the result; 0 if the group is gone */

	uint8_t		walk;			/* the number of the present one */
	uint32_t	visited;		/* its partitions so far */
	uint64_t	seen;			/* their messages, of the group's sum that this walk breaks down */
	uint64_t	partition;		/* the id of the last one */
	QcRef		next;			/* or the cursor at which it goes on */

	uint64_t	startable;		/* messages that the limits of their partitions let go */
	uint64_t	behind;			/* leased messages that must wait for another one */
} QcRunnable;

/* Count a slice, and return true if there is more. */
extern bool qc_runnable_count(QcState *st, QcRunnable *runnable, int64_t monotonic);

#endif							/* QC_DELIVERY_RUNNABLE_H */
