/*
 * unsettled_entry.h
 *		An entry that is applied but not settled, and the changes that wait for its outcome (state.h).
 */
#ifndef QC_STATE_UNSETTLED_ENTRY_H
#define QC_STATE_UNSETTLED_ENTRY_H

#include "core/state/links.h"

typedef enum QcUnsettledItemKind
{
	QC_UNSETTLED_ACK,			/* positions of a lease become done */
	QC_UNSETTLED_DEAD,			/* one position becomes done; its copy is in the dead side queue */
	QC_UNSETTLED_QUEUE_CREATE,
	QC_UNSETTLED_QUEUE_DROP,
	QC_UNSETTLED_QUEUE_ALTER,	/* alter: the new definition */
	QC_UNSETTLED_GROUP_CREATE,	/* partition: queue id */
	QC_UNSETTLED_GROUP_DROP,	/* partition: queue id */
	QC_UNSETTLED_GROUP_SEEK,	/* partition: queue id, first: id of the group that takes its place */
	QC_UNSETTLED_SEEK,			/* partition, first: position */
	QC_UNSETTLED_PURGE,			/* partition: id or 0, first: queue id, count: 1 or QC_ITEM_CALLED
								 * if it has `due` */
	QC_UNSETTLED_NOTHING,		/* done already */
	QC_UNSETTLED_DROP,			/* as QC_UNSETTLED_DEAD, without a copy: dead_letters is off */
	QC_UNSETTLED_DELAY,			/* partition, first, count: of a delay side queue, whose messages
								 * begin to wait */
	QC_UNSETTLED_SIDE_LEAVE,	/* messages of a side queue, which partition names, leave it */
	QC_UNSETTLED_REDRIVE,		/* the same, and their copies return to the same queue */
	QC_UNSETTLED_RECEIPT,		/* partition: key (no partition has such an id), first: queue id */
	QC_UNSETTLED_FINISH,		/* positions are deleted or rescheduled (core/delivery/finish.h) */
	QC_UNSETTLED_FINISH_COPIED, /* the same, and their copies return to the same queue */
	QC_UNSETTLED_WITHDRAW,		/* positions become undone (core/delivery/withdraw.h) */
	QC_UNSETTLED_GROUP_ALTER,	/* partition: queue id, alter: the new definition */
	QC_UNSETTLED_SKIP			/* a seek to the end of a partition; first: queue id */
} QcUnsettledItemKind;

/*
 * One change that takes effect when its entry is settled. The meaning of the fields depends on the
 * kind; see QcUnsettledItemKind.
 */
typedef struct QcUnsettledItem
{
	QcRef		next;
	uint32_t	kind;			/* QcUnsettledItemKind */
	union
	{
		uint64_t	lease;		/* id */
		uint64_t	replaced;	/* FINISH: 0, or a QC_ITEM_* value */
		uint64_t	called_after;	/* PURGE: the newest seq at its call */
		int64_t		called_at;	/* SKIP, GROUP_SEEK, GROUP_CREATE: the time of a call, or 0 */
	};
	uint64_t	partition;		/* id; for queue items the queue's id */
	uint64_t	first;
	uint32_t	count;
	union
	{
		uint32_t	group;		/* id */
		QcRef		spare;		/* SIDE_LEAVE, REDRIVE: a PENDING object, for the range; WITHDRAW:
								 * two */
		QcRef		alter;		/* QUEUE_ALTER, GROUP_ALTER: QcAlter */
	};
	union
	{
		uint64_t	delivered;	/* ACK, DEAD: as in the lease, or else the answer's own seq */
		int64_t		due;		/* FINISH: as in the effect; PURGE: the time of its request */
	};
} QcUnsettledItem;

/* Of the count of a purge: `due` is the time of its call (call.h). */
#define QC_ITEM_CALLED 2

/* Pushes replace the messages of the item. No lease has this id. */
#define QC_ITEM_REPLACED UINT64_MAX

/* The messages are deleted, but keep their dedup ids. No lease has this id either. */
#define QC_ITEM_KEEPS_IDS (UINT64_MAX - 1)

/* The messages become dead letters, so they count neither as deleted nor as acknowledged. */
#define QC_ITEM_DEAD (UINT64_MAX - 2)

_Static_assert(sizeof(QcUnsettledItem) <= QC_BYTES_PENDING, "an item may be of the class PENDING");

/* The item of a delete or a reschedule has the class of ranges, because it gives its memory to one when it is settled. */
static inline QcClass
qc_item_class(uint32_t kind)
{
	return kind == QC_UNSETTLED_FINISH || kind == QC_UNSETTLED_FINISH_COPIED ? QC_CLASS_PENDING : QC_CLASS_UNSETTLED_ITEM;
}

static inline bool
qc_item_has_spare(const QcUnsettledItem *item)
{
	return item->kind == QC_UNSETTLED_SIDE_LEAVE || item->kind == QC_UNSETTLED_REDRIVE || item->kind == QC_UNSETTLED_WITHDRAW;
}

static inline bool
qc_item_finishes(const QcUnsettledItem *item)
{
	return item->kind == QC_UNSETTLED_FINISH || item->kind == QC_UNSETTLED_FINISH_COPIED || item->kind == QC_UNSETTLED_WITHDRAW;
}

static inline bool
qc_item_seeks_partition(const QcUnsettledItem *item)
{
	return item->kind == QC_UNSETTLED_SEEK || item->kind == QC_UNSETTLED_SKIP;
}

/* Return the time beyond which a message must be postponed to survive this purge, or 0 if none does. */
static inline int64_t
qc_item_purge_time(const QcUnsettledItem *item)
{
	return item->count == 0 ? 0 : item->due;
}

/* An entry that is applied but not settled. It fills one cache line. */
typedef struct QcUnsettled
{
	uint64_t	seq;
	uint64_t	xid;			/* 0 = queue-only: settled by durability */
	union
	{
		int64_t		since;		/* undecided: created_at, for views; 0 after recovery */
		uint64_t	lsn;		/* decided: end of the commit record, 0 = aborted */
	};
	QcRef		pendings;		/* through QcPending.of_unsettled */
	QcRef		items;
	QcLink		all;			/* by seq: in QcState.unsettled, or decided */
	uint8_t		decided;		/* 0 unsettled, 1 committed, 2 aborted; kept until the decision is
								 * logged */
	uint8_t		carried;
	uint8_t		moved;			/* its messages come from delay side queues */
	uint32_t	pid;			/* of its backend, for views; 0 after recovery */
	QcDirty		dirty;
} QcUnsettled;

#endif							/* QC_STATE_UNSETTLED_ENTRY_H */
