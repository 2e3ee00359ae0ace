/*
 * partition_entry.h
 *		A partition, the items of a side queue and the cursors, as the objects of the state name them (state.h).
 */
#ifndef QC_STATE_PARTITION_ENTRY_H
#define QC_STATE_PARTITION_ENTRY_H

#include "core/state/links.h"

/* bits of QcPartition.flags */
#define QC_PARTITION_NAMED	1	/* the checkpoint has its name row */
#define QC_PARTITION_TWIN	2	/* another partition has had its name at the same time, so it never
								 * sleeps */
#define QC_PARTITION_SLEPT	4	/* the memory index may lack even its newest records */
#define QC_PARTITION_BY_NOTES 128	/* dead letters as version 1.0 stored them, until all rows are
									 * loaded */
#define QC_PARTITION_STORED_FLAGS	(QC_PARTITION_NAMED | QC_PARTITION_TWIN)

/*
 * A partition or a side queue. Call qc_partition_touch before using its start or its cursors,
 * because a purge of the queue reaches it lazily (core/delivery/purge.h).
 */
typedef struct QcPartition
{
	uint64_t	id;
	QcRef		queue;
	QcRef		name;
	uint16_t	name_len;
	uint8_t		side;			/* QC_SIDE_* */
	uint8_t		flags;			/* QC_PARTITION_* */
	QcRef		name_next;		/* chain in (queue, name) table */
	QcRef		id_next;
	QcLink		of_queue;
	QcTreeLink	by_id;			/* in QcQueue.partition_tree */
	QcRef		cursors;		/* through QcCursor.next */
	uint32_t	group_changes;	/* if behind the queue's, some groups may lack a cursor here */
	uint32_t	purges;			/* if behind the queue's, the partition is empty up to next */
	uint64_t	start;			/* lowest position kept; leases from before a purge may lie below */

	/* A push changes only the second cache line. */
	uint64_t	next;			/* position that the next message gets */
	uint64_t	visible;		/* messages in [start, stable); of a dead side queue: its letters */
	uint64_t	bytes;			/* of its message records; deleted: the id of its queue */
	int64_t		last_push;		/* created_at of the last entry that pushed to it, 0 = none */
	QcList		pending;		/* entries with positions at or above stable, by seq */
	QcList		index;			/* QcIndexEntry chain, by position */
	uint64_t	idle_seq;		/* no entry after this one has touched it, 0 = not known; never
								 * stored */
	QcDirty		dirty;

	QcRef		index_tree;		/* some entries of `index`, to find one */
	uint32_t	pins;			/* credits and unsettled items that keep it from sleeping */
	uint64_t	stable;			/* below it everything is settled */
	QcList		aborted;		/* ranges without messages, by position */
	QcRef		aborted_tree;	/* the same, to find one */
	union
	{
		uint32_t	group;		/* QC_SIDE_DEAD: the group whose dead letters these are */
		QcRef		raises;		/* QC_SIDE_NONE: the newest one (raise.h) */
	};
	uint32_t	nitems;			/* of a side queue: its live items */
	QcList		items;			/* of a side queue: QcSideItem, by position */
	uint32_t	used;			/* since the hand of eviction last came by */

	/*
	 * Retention by age has nothing left to remove among the messages pushed before these times:
	 * the first is for finished messages, the second for all. They are microseconds since the Unix
	 * epoch, or 0 if unknown. They are stored only with a name row, and changing them need not
	 * make the row dirty.
	 */
	int64_t		done_low_water;
	int64_t		any_low_water;
} QcPartition;

typedef enum QcSideState
{
	QC_SIDE_ITEM_UNSETTLED = 1, /* of an entry that is not settled: nobody sees it */
	QC_SIDE_ITEM_LIVE,
	QC_SIDE_ITEM_GONE			/* removed by a later entry before its own was settled (recovery) */
} QcSideState;

/*
 * A delayed message, or the note of a dead letter (core/delivery/letters.h). Its record is at
 * `position` of the side queue. The first field tells a live object from a freed one, whose first
 * bytes never name a partition.
 */
typedef struct QcSideItem
{
	QcRef		side;
	uint8_t		state;			/* QcSideState */
	uint8_t		reason;			/* dead: QC_DEAD_* */
	uint16_t	unused;
	uint64_t	position;
	uint64_t	target;			/* partition id: dead, where it comes from; delayed, where it goes;
								 * deleted: the side queue's id */
	uint64_t	origin;			/* dead: position there; delayed: due, wall clock microseconds */
	union
	{
		uint32_t	attempt;	/* dead: deliveries */
		QcRef		hash_next;	/* delayed: in its bucket of QcState.delayed_ids */
	};
	uint32_t	hash;			/* delayed: of the message id */
	QcRef		timer;			/* delayed */
	QcDirty		dirty;
	QcLink		of_side;
	QcRef		next;			/* in its bucket, by side queue and position */
} QcSideItem;

/* The progress of one group in one partition. For its invariants see core/delivery/cursor.c. */
typedef struct QcCursor
{
	QcRef		partition;
	QcRef		group;
	QcRef		next;			/* cursor of the partition's next group */
	uint32_t	nflights;		/* deleted: group id */
	uint32_t	nleased;		/* flights under a lease */
	uint32_t	nwaiting;		/* flights that wait for a retry time, or are exhausted */
	uint64_t	fetch;			/* next position never delivered; deleted: partition id */
	uint64_t	nready;			/* its share of QcGroup.nready */
	QcList		flights;		/* by position */
	QcRef		flight_tree;	/* the same, to find one */
	QcList		retry;			/* flights that can be taken again, FIFO */
	union
	{
		QcLink		ready;		/* in the group's ready list (ranks.h) */
		QcTreeLink	by_token;	/* while it is throttled: in QcState.throttled_cursors */
	};

	/* The fields from here to `owed` are never stored. */
	bool		is_ready:1;
	bool		offers_retry:1; /* it is ready, and its next message has a flight already */
	bool		throttled:1;	/* it has no token (core/delivery/partition_rate.h) */
	bool		stopped:1;		/* pops cannot get past the lock on the message at `fetch` */
	bool		seeking:1;		/* a committed seek is freeing its flights, so a message without a
								 * flight need not be done (qc_order_ahead) */
	bool		purging:1;		/* a committed purge is freeing them, so a message that is put back
								 * is freed at once */
	bool		sifted:1;		/* that purge keeps all flights that it has not freed ahead */
	bool		untried:1;		/* some flight without a lease may be no retry */
	bool		has_served:1;	/* a job has ended since a refusal has last held the key */
	uint32_t	nblocks:23;		/* further rows that hold its flights (block.h) */
	uint16_t	nholding;		/* flights that hold the key (core/delivery/flight.h) */
	uint16_t	owed;			/* fresh messages that may go before the retries */

	QcRef		hint;			/* index entry of `fetch`, may be stale: checked on use */
	uint64_t	sought;			/* seq that set the position; deliveries before it are void */
	QcDirty		dirty;
	QcTreeLink	busy;			/* in QcGroup.busy, while it has flights or is throttled */
	int64_t		next_ns;		/* monotonic: from when it holds a token, 0 = unknown; never stored */
} QcCursor;

#endif							/* QC_STATE_PARTITION_ENTRY_H */
