/*
 * share.h
 *		The state memory that each queue holds, and how much more it may take.
 *
 * A queue may grow while it holds less than the share. The share is the same for all queues, and falls
 * with the square of the free room. So the queue that holds most stops first, and always leaves room
 * for smaller ones: one queue alone stops at 80%, a second at 12% more, and twenty at once leave 5%.
 *
 * A queue beyond the share must still be able to empty itself. It may therefore hold a sixteenth of the
 * share in each kind, whatever else it holds. For flights and leases that goes for each of its groups.
 * Partitions that can sleep count only against further partitions, and those have a larger share. So
 * they have room to come and go beside the objects that stay.
 *
 * Only work that makes lasting objects is judged. Plain pushes, answers, purges, seeks and drops are
 * not, and neither is a replay. Objects are counted where they are made and freed, so every start and
 * every standby has the same counts, and none is stored.
 *
 * The caller holds the state lock, exclusively unless a function says otherwise.
 */
#ifndef QC_STATE_SHARE_H
#define QC_STATE_SHARE_H

#include "core/state/state.h"

/* The bytes that are charged for one of each. The last is for a short name and one group. */
#define QC_SHARE_FLIGHT		(QC_BYTES_FLIGHT + QC_ANSWER_BYTES)
#define QC_SHARE_LEASE		(QC_BYTES_LEASE + QC_BYTES_TIMER)
#define QC_SHARE_PARTITION	(QC_BYTES_PARTITION + QC_BYTES_NAME32 + QC_BYTES_CURSOR)

/* The bytes of a partition without its cursors. */
static inline int64_t
qc_share_partition_bytes(size_t name_len)
{
	return QC_BYTES_PARTITION + qc_mem_name_bytes(name_len);
}

/* The bytes of a message in a side queue of this kind. */
static inline int64_t
qc_share_item_bytes(uint8_t side)
{
	return QC_BYTES_SIDE_ITEM + (side == QC_SIDE_DELAY ? QC_BYTES_TIMER : 0);
}

/* The queue holds so many bytes more, or fewer if they are negative. */
static inline void
qc_share_add(QcQueue *queue, QcHolding kind, int64_t bytes)
{
	qc_assert(kind < QC_HOLDS_FLIGHTS && bytes % QC_REF_UNIT == 0 && queue->held[kind] + bytes / QC_REF_UNIT >= 0);
	queue->held[kind] += (uint32_t) (bytes / QC_REF_UNIT);
}

/* The same for the queue of a partition. */
static inline void
qc_share_charge(QcState *st, const QcPartition *partition, QcHolding kind, int64_t bytes)
{
	qc_share_add(QC_AT(st, QcQueue, partition->queue), kind, bytes);
}

/* A wish for more memory. */
typedef struct QcDemand
{
	const QcQueue *queue;
	const QcGroup *group;		/* needed for flights and leases */
	QcHolding	kind;
	int64_t		bytes;
} QcDemand;

/* May the queue take these bytes? It is not looked at while a fifth of the memory is free. */
extern bool qc_share_admits(QcState *st, const QcDemand *demand);

/* The same, as if so many bytes more were free, or fewer if they are negative. */
extern bool qc_share_would_admit(QcState *st, const QcDemand *demand, int64_t more_free);

/* Say why it may not, and which queue holds most. Returns QC_FULL. */
extern QcStatus qc_share_refuse(QcState *st, const QcDemand *demand, QcError *err);

/* The remaining functions only need the shared lock. */

/* Could any queue take these bytes, whatever it holds? It may be asked without the lock, for an answer that may be out of date. */
extern bool qc_share_admits_anyone(const QcState *st, int64_t bytes);

/* Return how many of the bytes it may take. */
extern int64_t qc_share_room(QcState *st, const QcDemand *demand);

/* Is it worth evicting partitions and waiting for a checkpoint, after the demand was refused? */
extern bool qc_share_eviction_helps(QcState *st, const QcDemand *demand);

/*
 * New queues and groups belong to no share. They must leave as much free as all queues and groups take
 * themselves, up to a twentieth. So a flood of them cannot bring the shares down to nothing, and a few
 * full queues do not keep out a new one. Returns QC_FULL, and sets *eviction_helps, if less is free.
 */
extern QcStatus qc_share_check_create(const QcState *st, bool *eviction_helps, QcError *err);

/* Estimate the state budget at which the queue could take all the bytes. */
extern uint64_t qc_share_needed(QcState *st, const QcDemand *demand);

/* Write a sentence without a period that says that the queue has reached its share, and which queue holds more. */
extern void qc_share_explain(QcState *st, const QcQueue *queue, char *text, size_t size);

/* The memory of one queue, in bytes. */
typedef struct QcShareUse
{
	int64_t		held[QC_HOLDS_COUNT];
	int64_t		total;
	int64_t		firm;			/* of the total, what cannot go to sleep */
	int64_t		other;			/* of that, what does not make the budget grow */
	int64_t		room;			/* it may take so much more, as the other queues are now */
	int64_t		ceiling_room;	/* ... and so much once the budget has reached its ceiling */
	double		full;			/* firm / (firm + room); at 1 it is slowed and refused */
} QcShareUse;

extern void qc_share_use(QcState *st, const QcQueue *queue, QcShareUse *use);

/*
 * Return the part of the memory, from 0 to 1, that is not free for new objects. It includes the room
 * for answers, and all of each page that an object pins. At 1 no queue can grow.
 */
extern double qc_share_taken(const QcState *st);

/* Deleted objects keep their memory until a checkpoint. Could they be crowding out live ones? */
extern bool qc_share_wants_checkpoint(const QcState *st);

/*
 * Could a new queue take `bytes`, after other new queues have taken `others`? The budget may grow to its ceiling for
 * that, and idle partitions may go to sleep.
 */
extern bool qc_share_admits_new(const QcState *st, int64_t bytes, int64_t others);

#endif							/* QC_STATE_SHARE_H */
