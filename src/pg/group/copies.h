/*
 * copies.h
 *		The copies of a message, and the consumer groups that have not finished each.
 *
 * A message keeps its id when it falls due, dies, is redriven or is rescheduled. Each such move writes a
 * new copy to another place, and ends the old one for some or all groups. Only this module follows moves.
 * No lock may be held, unless a function says otherwise.
 */
#ifndef QLOG_GROUP_COPIES_H
#define QLOG_GROUP_COPIES_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "pg/group/failure.h"
#include "pg/read/fetch.h"
#include "pg/xact/stage_finish.h"

#define QLOG_NO_SUCH_GROUP	PG_UINT64_MAX
#define QLOG_SINCE_PUSH		(-1)

typedef enum QlogState
{
	QLOG_STATE_READY,
	QLOG_STATE_LEASED,
	QLOG_STATE_RETRYING,
	QLOG_STATE_DELAYED,
	QLOG_STATE_DEAD,
	QLOG_STATE_UNCOMMITTED,
	QLOG_STATE_PAUSED,			/* it is due never, and holds its key */
	QLOG_STATES
} QlogState;

#define QLOG_STATE_BIT(state)	(1U << (state))
#define QLOG_ALL_STATES			(QLOG_STATE_BIT(QLOG_STATES) - 1)

/* A group that has not finished a copy. A queue without groups keeps its messages for those to come, as QC_NO_GROUP. */
typedef struct QlogHolder
{
	uint64		group;
	QlogState	state;
	uint32		attempt;
	uint32		version;		/* differs if the state has changed for this group */
	uint32		lease_owner;	/* the process whose open transaction has popped it, or 0 */
	uint32		pinner;			/* as in its flight, or 0 */
	bool		withdrawn;		/* it was replaced while leased, and ends with its lease */
	uint64		lease;			/* or 0 */
	int64		leased_at;		/* with a lease: when it was taken, and for how long */
	int64		lease_us;
	int64		visible_at;		/* microseconds since the Unix epoch, QLOG_SINCE_PUSH, or 0 for no
								 * time */
	int64		not_before;		/* the group began at this time, so older messages are not its own */
	QlogFailure failure;
} QlogHolder;

/* How far the entry that wrote a copy has come. */
typedef enum QlogArrival
{
	QLOG_ABSENT,				/* it was rolled back, or the copy has been removed for all groups */
	QLOG_UNDECIDED,
	QLOG_BEHIND,				/* it is settled, but an earlier entry in the partition is not */
	QLOG_ARRIVED
} QlogArrival;

/* One copy. */
typedef struct QlogCopy
{
	uint64		queue;
	QlogLocation loc;
	uint8		id[QC_ID_SIZE];

	/* From its record. */
	uint64		seq;
	int64		created_at;
	uint64		only;			/* the one group that gets it, QLOG_ALL_GROUPS, or
								 * QLOG_NO_SUCH_GROUP */
	bool		expired;		/* its time to live is over */
	bool		imported;		/* it may have come with the progress of its groups, by a restore */
	bool		dedup;			/* it has a dedup id, with this hash: */
	uint8		hash[QC_HASH_SIZE];

	/* From the state, as of the last look. */
	QlogArrival arrival;
	uint8		side;			/* QC_SIDE_* of its partition */
	bool		falls_due;		/* QLOG_UNDECIDED: the entry has ended its delayed copy already */
	TransactionId xid;			/* QLOG_UNDECIDED: the entry's transaction, if it is joint */
	uint64		target;			/* the partition that it belongs to; 0 for a dead letter */
	bool		delivered;		/* some holder has a flight */
	uint32		ngroups;		/* of the queue */
	uint32		n;				/* 0 if it is finished */
	QlogHolder	holders[QC_GROUPS_MAX];
} QlogCopy;

/* Describe a message in an ordinary partition, whose flight may be NULL. The caller holds the state lock. */
extern void qlog_holder_describe(QlogHolder *holder, uint64 group, const QcFlight *flight, int64 wall_offset);

/* Begin a copy of which only the place is known. It counts as one for all groups, without a dedup id. */
extern void qlog_copy_init(QlogCopy *copy, uint64 queue, uint64 partition, uint64 position, const uint8 *id);

/* Fill in what the record says, from the message that was read last. */
extern void qlog_copy_describe(QlogCopy *copy, const QcMessage *message);

/* The same by reading the record, unless the copy is finished. */
extern void qlog_copy_read(QlogCopy *copy);

/*
 * Fill in what the state says. Returns false or NULL if the queue has no such partition. The second form needs
 * the state lock, which it may release meanwhile.
 */
extern bool qlog_copy_look(QlogCopy *copy);
extern QcPartition *qlog_copy_look_locked(QlogCopy *copy);

/* Return a group's holder, the first one for QLOG_ALL_GROUPS, or NULL. */
extern const QlogHolder *qlog_copy_holder(const QlogCopy *copy, uint64 group);

/* Is the copy about to be settled, while the one before it may be gone already? */
extern bool qlog_copy_is_in_transit(const QlogCopy *copy);

/*
 * Return the QlogCopy of each record with this id or number that the queue's log still has, oldest first.
 * A message that stays unfinished is unfinished in one of them, however it moves meanwhile. Raises XX001 if a
 * file is damaged.
 */
extern List *qlog_copies(uint64 queue, uint64 log, const uint8 *id);
extern List *qlog_copies_numbered(uint64 queue, uint64 log, uint64 number);

/* Has the queue a place that messages could move to or from? Takes the state lock, shared. */
extern bool qlog_copies_may_move(uint64 queue);

/* What the current transaction will have done to a copy for one group, once it commits. */
typedef enum QlogFate
{
	QLOG_UNTOUCHED,
	QLOG_RESCHEDULED,
	QLOG_REJECTED,				/* it becomes a dead letter */
	QLOG_KILLED,				/* the same by an UPDATE, which keeps its last error */
	QLOG_ENDED					/* it is acknowledged, deleted, or rejected without a letter */
} QlogFate;

/* Apply the staged answers, and the first `before` requests. *due is set for QLOG_RESCHEDULED. */
extern QlogFate qlog_copy_fate(uint64 queue, const uint8 *id, const QlogLocation *loc, const QlogHolder *holder, uint32 before, int64 *due);

/* Will the holder still wait for this copy, which is no dead letter, once the transaction has committed? */
extern bool qlog_copy_stays(const QlogCopy *copy, const QlogHolder *holder);

#endif							/* QLOG_GROUP_COPIES_H */
