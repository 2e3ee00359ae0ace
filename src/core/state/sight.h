/*
 * sight.h
 *		Which messages a snapshot of PostgreSQL sees, as far as the memory index can tell.
 *
 * Each index entry has the seq of the entry that wrote its record, and a *bound*: no message in it was pushed by a later
 * entry. They differ for messages that have fallen due, which are as old as their delayed push. Of the records that
 * have left the index, the queue keeps only the highest bound. The caller holds the state lock.
 */
#ifndef QC_STATE_SIGHT_H
#define QC_STATE_SIGHT_H

#include "core/state/index.h"

typedef enum QcVerdict
{
	QC_VERDICT_SEEN,
	QC_VERDICT_UNSEEN,
	QC_VERDICT_IN_DOUBT			/* counts as unseen */
} QcVerdict;

#define QC_UNSEEN_WALKS 16

/* How far a snapshot has come in a group's ready list without seeing a message (core/delivery/unseen.h). */
typedef struct QcUnseenWalk
{
	uint64_t	queue;			/* the ids of the queue and the group */
	uint64_t	group;
	uint32_t	watch;			/* QcState.watches */
	QcRef		first;			/* the cursor at which it began, or 0 if there is no walk */
	QcRef		next;			/* the cursor at which it goes on */
	bool		is_complete;
} QcUnseenWalk;

/* One snapshot, and what the choices of a pop have met with it. */
typedef struct QcSight
{
	uint64_t	all_seen;		/* it sees every committed entry up to this seq */
	QcVerdict	(*judge) (void *context, uint64_t seq); /* for a later one */
	QcVerdict	(*judge_place) (void *context, uint64_t partition, uint64_t position);	/* for its reschedules */
	void	   *context;
	bool		takes_unseen;	/* a miss is only noted */
	QcUnseenWalk *walks;		/* QC_UNSEEN_WALKS; NULL while its verdicts may change */

	/* Out. The caller clears them. */
	bool		has_missed;
	bool		is_in_doubt;
	bool		has_more;		/* an empty choice has not looked at all ready partitions */
	uint64_t	passed;			/* partitions that the empty choices have passed over */

	/* With ranks, the next choice goes on at this cursor, or else at the first of its rank. */
	QcRef		resume;			/* 0 = at the head */
	int8_t		resume_rank;
} QcSight;

/* Of `count` committed positions from `first` on, return how many come before the first one that the snapshot misses. */
extern uint64_t qc_sight_count(QcState *st, QcSight *sight, const QcPartition *partition, uint64_t first, uint64_t count, QcRef hint);

/* Does the snapshot see the push of a message that is in flight, and each reschedule since? */
extern bool qc_sight_sees_flight(QcState *st, QcSight *sight, const QcPartition *partition, uint64_t position, QcRef hint);

#endif							/* QC_STATE_SIGHT_H */
