/*
 * retain_pass.h
 *		Retention for a whole server: a walk over all partitions, with one entry per step.
 *
 * A step examines a bounded number of partitions, and notes the ones that may lose messages. If
 * age decides, the caller searches without the lock for the position where the younger messages
 * begin. Each noted partition is then judged again in the hold that logs the entry. If a judgement
 * stops early, the next steps go on with that partition, until they have reached its end.
 *
 * The age of a message is that of its record. To avoid a search in every walk, a partition
 * remembers how old its oldest message can be (done_low_water, any_low_water). The next search
 * waits until that message is overdue by 1/32 of the retention time, or is older than the cut of
 * retention_bytes. That cut stands still, so a wait for it would never end.
 *
 * A partition that has been empty for its queue's partition_idle is dropped, unless a lease, a
 * delayed message, a dead letter or a dedup id within its window refers to it. Replay must find
 * all of its entries decided. So the drop waits until each entry from before the partition was
 * seen idle (idle_seq) has its decision in the log. A partition that has never had a message is
 * left from a failed transaction, and is idle at once.
 *
 * After a queue's resident partitions come its chunks of sleepers. If the ages of a chunk show that
 * there may be work, its sleepers are roused, and the walk meets them at the end of the list.
 *
 * The retention worker calls these functions, holding the state lock exclusively.
 */
#ifndef QC_SPACE_RETAIN_PASS_H
#define QC_SPACE_RETAIN_PASS_H

#include "core/delivery/retain.h"
#include "core/format/effect.h"
#include "core/state/sleep.h"

#define QC_RETAIN_LOOK		64	/* partitions that a step looks at */
#define QC_RETAIN_STEP		16	/* ... and notes */
#define QC_RETAIN_SLACK		32
#define QC_RETAIN_FULL		16	/* queues above their retention_bytes that a step notes */

/* The place in a partition where the messages pushed at a given time or later begin. */
typedef struct QcRetainEdge
{
	int64_t		before;			/* that time, microseconds since the Unix epoch; INT64_MIN: none
								 * asked for */
	int64_t		cut;			/* of retention_bytes, or 0 */
	bool		search;			/* it must be looked for among [low, high) */
	bool		found;			/* set by the caller, with: */
	uint64_t	position;		/* the first such position, high when there is none */
	int64_t		at;				/* when its message was pushed; `before` when there is none */
} QcRetainEdge;

/* A partition that may lose messages or be dropped. */
typedef struct QcRetainNote
{
	uint64_t	partition;		/* id; the caller sets 0 to withdraw the note */
	uint64_t	low;			/* its start and stable end when it was noted */
	uint64_t	high;
	QcRetainEdge done;
	QcRetainEdge any;
	uint64_t	from;			/* where its judgement goes on, 0 at first */
	bool		is_rest;		/* of an earlier step, which has made the searches */
	bool		drop;			/* it is empty and idle: it goes as a whole */
} QcRetainNote;

/* One step of the walk, from qc_retain_look() to qc_retain_put(). All steps of a walk use the same one. */
typedef struct QcRetainStep
{
	int64_t		now;			/* wall clock, microseconds since the Unix epoch */
	uint32_t	budget;			/* as in QcRetainBounds */
	bool		thorough;		/* as in QcRetainBounds */
	bool		spares_new;		/* a large transaction is open, so partitions that have never had a
								 * message stay */
	uint32_t	looked;
	uint32_t	n;
	uint32_t	nranges;		/* upper bound of the ranges that this step removes */
	bool		aged;			/* time alone may soon make something go */
	uint32_t	nfull;
	uint64_t	full[QC_RETAIN_FULL];	/* ids of queues that may hold more than their
										 * retention_bytes */
	QcRetainNote notes[QC_RETAIN_STEP];
	uint32_t	nrest;			/* the caller begins a walk with 0 */
	QcRetainNote rest[QC_RETAIN_STEP];	/* notes whose judgement has stopped early */
	QcSleepers	sleepers;		/* the walk goes on once qc_retain_rouse has roused these */

	/* Results of qc_retain_put(): dropped partitions, and unread messages lost per queue. */
	uint32_t	ndropped;
	uint32_t	nreports;
	struct
	{
		uint64_t	queue;
		uint64_t	unread;
	}			reports[QC_RETAIN_STEP];
	QcRetainVerdict verdicts[QC_RETAIN_STEP];
} QcRetainStep;

/* Bytes of effects that one step puts at most. */
#define QC_RETAIN_EFFECTS \
	((size_t) QC_RETAIN_STEP * (3 * (QC_EFFECT_HEAD_SIZE + 8 + 4) + 24 + QC_RETAIN_RANGES * 24))

/* Begin the walk anew. */
extern void qc_retain_begin(QcState *st);

/*
 * Continue the walk and fill in the notes. The caller sets step->now. Returns false at the end, unless
 * qc_retain_put then leaves a rest (step->nrest).
 */
extern bool qc_retain_look(QcState *st, QcRetainStep *step);

/*
 * Judge the notes again and encode the effects. Returns their number, which is 0 if nothing is
 * removed. The caller has credit for step->nranges objects (QcPlan.needs.npending).
 */
extern uint32_t qc_retain_put(QcState *st, QcRetainStep *step, QcWriter *w);

/* The result of counting a queue's records without the state lock. */
typedef struct QcRetainCount
{
	int64_t		last_push;		/* of the queue, before the count began */
	uint64_t	messages;		/* that were counted */
	uint64_t	removed;		/* about so many of them are to go */
	int64_t		before;			/* ... those pushed before this time; 0 if none */
	int64_t		done_before;	/* ... and the finished ones pushed before this time; 0 if none */
	uint64_t	bytes;			/* of the others */
} QcRetainCount;

/* Store a count. Later walks remove the messages, and count again if a push came in between. */
extern void qc_retain_bytes(QcState *st, QcQueue *queue, const QcRetainCount *count);

/* Rouse step->sleepers, if there are any. This pauses and fails as qc_rouse does. */
extern QcStatus qc_retain_rouse(QcState *st, QcRetainStep *step, QcError *err);

#endif							/* QC_SPACE_RETAIN_PASS_H */
