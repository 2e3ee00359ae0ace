/*
 * pop_take.h
 *		One attempt to take a lease on messages of one queue.
 *
 * The lease is an entry of its own, in force at once. It is written out before any row is
 * returned, and synced if a message has failed before (doc/internals/protocol.md, A1 and A2). An error, a
 * rollback or a rolled back savepoint releases the lease (pg/xact/xact_leases.h).
 *
 * A pop that finds nothing and may wait is listed in the same hold of the state lock
 * (pg/shared/wait.h), so that no message can come in between unnoticed.
 */
#ifndef QLOG_POP_POP_TAKE_H
#define QLOG_POP_POP_TAKE_H

#include "pg/xact/stage.h"
#include "pg/read/fetch.h"
#include "pg/pop/pop_locked.h"

#define POP_RUNS_MAX 1000		/* runs per delivery; may shorten a batch */

/* The name of a partition, copied under the state lock. */
typedef struct PopName
{
	uint64		partition;
	uint16		len;
	char		text[QLOG_NAME_MAX];
} PopName;

/* The tokens that a lease has last taken from the bucket of one partition. */
typedef struct PopTokens
{
	uint64		partition;
	int64		left_at;		/* QcCursor.next_ns afterwards */
	uint32		refundable;
	uint32		unseen;			/* of these, so many go back with the next refund */
} PopTokens;

/* A pop. If the call names several queues, the same struct serves each in turn. */
typedef struct Pop
{
	/* The queue that is tried now. */
	QlogName	name;
	const QlogQueue *queue;
	uint32		waiter;			/* this process's waiter for it */
	int64		lease_us;

	/* The arguments. */
	QlogName	group;
	bool		by_partition;
	QlogName	partition;
	const uint64_t *positions;	/* see QcPopRequest */
	uint32		npositions;
	uint32		batch;
	uint32		max_partitions;
	uint32		per_partition;	/* messages; at most `batch` */
	bool		in_order;		/* see QcPopRequest */
	bool		undivided;		/* likewise */
	uint64		max_bytes;		/* of payloads and headers; 0 = no limit */
	uint32		returning;		/* see qc_pop_allowance */
	QcSight    *sight;			/* NULL if no snapshot matters (pop_sight.h) */

	/* Progress. */
	bool		may_wait;		/* join the waiters if nothing is found */
	bool		may_defer;		/* other queues may go before retries that only conflict again */
	bool		has_deferred;	/* they have, so the pop is not listed as a waiter there */
	uint32		roused_at;		/* 1 + the messages that it had found when it last roused sleepers,
								 * or 0 */
	uint64		absent_in;		/* 1 + the checkpoint in which no sleeper had the name, or 0 */
	bool		roused;			/* it has roused sleepers for this slice */
	bool		scanned;		/* this attempt has helped its group to scan partitions */
	bool		has_heartbeat;	/* it has waited for a heartbeat (pg/log/heartbeat.h) */
	uint32		races;			/* how often this attempt has been in POP_RACED */
	uint32		limit;			/* messages that this slice takes at most */
	bool		measured;		/* only the messages in locs may be taken */

	/* Only under a limit (pop_limits.h). */
	int64		limits_at;		/* the monotonic time of the first slice */
	uint32		allowed;		/* the group's allowance then */
	uint32		refundable;		/* tokens that the last slice has taken */
	int64		left_at;		/* QcAllowance.next_ns after it */
	PopTokens  *tokens;			/* in the order of the lease; room for max_partitions */
	uint32		ntokens;

	/* A large lease is taken in slices. These fields describe the slices so far. */
	bool		unmapped;		/* they are small, because the state is not mapped (prefault.h) */
	uint32		taken;			/* messages */
	uint32		taken_runs;
	uint32		taken_partitions;
	QcPopTaken	earlier;		/* all but the last one */
	uint64		taken_bytes;	/* only if max_bytes is set */
	uint64		measured_bytes; /* the same, including the slice that was measured last */

	/* The findings, noted under the state lock. */
	uint64		lease;
	uint64		seq;			/* of its last slice */
	uint64		noted_seq;		/* the newest entry when `locs` was noted for weighing */
	bool		travels;
	bool		must_log_pause; /* it is the first to find that its group has stopped dealing */
	uint64		group_id;
	uint64		damage_file;
	uint64		damage_position;
	int64		created_at;
	QcRun	   *runs;
	uint32		max_runs;
	uint32		nruns;
	QlogLocation *locs;			/* room for `batch` messages */
	uint32		nlocs;
	PopName    *names;			/* partition names, in the order of locs */
	uint32		nnames;

	/* Memory for the log entry. */
	QcSmallPlan *small;
	uint8	   *buffer;
	size_t		effect_max;
	bool		redelivers;		/* it has taken a message that has failed before */
	bool		has_members;	/* it has read a message that may belong to a flow (members.h) */
	QlogPassing passing;
} Pop;

/* Allocate room for the largest delivery, since nothing can be allocated under the state lock. */
extern void qlog_pop_allocate(Pop *pop);

/*
 * Try once to take a lease, and note its messages in pop->locs. Returns false if there is nothing
 * to deliver; a pop that may wait is then listed as a waiter. The state lock must not be held.
 */
extern bool qlog_pop_take(Pop *pop);

#endif							/* QLOG_POP_POP_TAKE_H */
