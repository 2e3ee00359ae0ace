/*
 * lease.h
 *		Answering a lease: which of its messages are meant, and where they are.
 *
 * The SQL functions that answer leases call in without the state lock. pg/sql/pop.c remembers the
 * ids of the messages that it returns.
 */
#ifndef QLOG_ANSWER_LEASE_H
#define QLOG_ANSWER_LEASE_H

#include "pg/capture/capture.h"
#include "pg/xact/stage.h"
#include "pg/answer/lease_ids.h"

#include "core/delivery/lease.h"


/* A private copy of a lease, palloc'ed in the caller's memory context. */
typedef struct QlogLease
{
	uint64		id;
	uint64		group;
	QlogQueue	queue;
	QlogName	queue_name;
	uint32		taken;			/* messages that were delivered under it */
	uint32		held;			/* messages that it still holds */
	bool		has_acks;		/* an earlier transaction has acknowledged a part of it */
	bool		has_members;	/* it may have members of flows (members.h) */
	uint32		nlocs;
	QlogLocation *locs;			/* its messages in the order of their delivery */
	const QlogLeasedId **named; /* their ids, after a look by id */
	QlogEvent	ending;			/* what the history says of its delivery, apart from the kind */
	uint64		known_partition;	/* one whose name needs no further hold of the state lock, or 0 */
	QcStr		known_name;
} QlogLease;

/* The lease whose handler is being called, or 0. Any look at its messages raises 55006, so that the function cannot answer it. */
extern uint64 qlog_lease_of_handler;

/* A lease of up to this many messages is copied in the hold of the state lock that finds it. */
#define QLOG_LEASE_SMALL 128

/* Called under the exclusive state lock for the n-th flight of a lease, counted from 0. */
typedef void (*QlogFlightVisitor) (void *context, QcPartition *partition, QcFlight *flight, uint32 n);

/*
 * Visit the flights of a small lease and return their number. Returns 0 for a larger lease. The
 * caller holds the state lock exclusively.
 */
extern uint32 qlog_lease_walk_small(const QcLease *lease, QlogFlightVisitor visit, void *context);

/*
 * Visit the flights of any lease in short holds of the state lock, and return their number, or 0
 * if the lease is gone. If the lease loses flights meanwhile, the visits may begin again at 0.
 */
extern uint32 qlog_lease_walk(uint64 id, QlogFlightVisitor visit, void *context);

/*
 * Copy a lease of this database, or return false if there is none. Set `read` if its messages will
 * be read. Takes the state lock. Raises 42501 if the current role may not pop from its queue, and
 * 55006 if it belongs to another session's open transaction. With by_id, only the messages in
 * message_ids (a uuid[] without NULLs) are copied. That may read the log (lease_ids.h).
 */
extern bool qlog_lease_look(uint64 id, bool read, bool by_id, Datum message_ids, QlogLease *lease);

/*
 * Like qlog_lease_look(), but first wait for the transactions that have locked these messages. If the
 * transaction has one snapshot, the loss of a message during that wait raises 40001.
 */
extern bool qlog_lease_look_unlocked(uint64 id, bool read, bool by_id, Datum message_ids, QlogLease *lease);

/* Wait in the same way for the first of n leases that a call answers, and keep all of them from expiring meanwhile. */
extern void qlog_lease_await_unlocked(const uint64 *ids, uint32 n);

/* Like qlog_lease_look(), but copy none of the messages. */
extern bool qlog_lease_find(uint64 id, QlogLease *lease);

/* Is argument n, message_ids, given? Raises 22004 if it contains a NULL. */
extern bool qlog_ids_given(FunctionCallInfo fcinfo, int n);

/*
 * The same for a call that removes messages, in which a reserved default stands for all of them. Raises 22004 for NULL,
 * unless that is allowed to mean all too.
 */
extern bool qlog_ids_or_all(FunctionCallInfo fcinfo, int n, bool allows_null);

/* How many different ids are in a uuid[]? */
extern int64 qlog_lease_count_ids(Datum message_ids);

/* Raise 42501 unless the current role may answer the leases of this queue. */
extern void qlog_lease_check_privilege(const QlogQueue *queue, QlogName name);

/*
 * Narrow the copy to the messages that this transaction has not answered yet. The arguments must
 * be those of qlog_lease_look(). Returns an id that the lease does not hold, or NULL if it holds
 * all.
 */
extern const uint8 *qlog_lease_select(QlogLease *lease, bool by_id, Datum message_ids);

/* The same, but return whether the lease lacks a message that the answer may mean. */
static inline bool
qlog_lease_select_some(QlogLease *lease, bool by_id, Datum message_ids)
{
	bool		has_shrunk = lease->nlocs < lease->taken;

	return qlog_lease_select(lease, by_id, message_ids) != NULL || (!by_id && has_shrunk);
}

/*
 * Return the *n ids of the selected messages as a palloc'ed array, without those that cannot be read. The ids are valid as
 * long as a QlogLeaseIds is. This may read the log.
 */
extern const uint8 **qlog_lease_selected_ids(const QlogLease *lease, uint32 *n);

/* Return the messages as at most lease->nlocs palloc'ed ranges, for use in effects. */
extern QcAckItem *qlog_lease_ranges(const QlogLease *lease, uint32 *nranges);

/* Stage and record the ack of the selected messages, which must be at least one. */
extern void qlog_lease_stage_ack(const QlogLease *lease);

/*
 * Stage an ack of the lease, or of the messages with these ids, and return their number. If the
 * lease holds none of them, return the count of an earlier ack that is remembered, or else 0. Such
 * a repeat stages only the condition that the transaction has no other work.
 */
extern int64 qlog_lease_ack(uint64 id, bool by_id, Datum message_ids);

/* The same. *is_short tells whether the lease is gone or lacks a message that may be meant, and the ack is no repeat. */
extern int64 qlog_lease_try_ack(uint64 id, bool by_id, Datum message_ids, bool *is_short);

/*
 * If an ack with these arguments has committed before, or the whole lease was acknowledged, return
 * the earlier count, but at most the number of ids given. Otherwise return 0. Takes the state lock,
 * shared, and checks the privilege to pop.
 */
extern int64 qlog_lease_remembered_count(uint64 id, bool by_id, Datum message_ids);

/* Answer an ack of messages that the lease does not hold with that count, and stage the repeat. */
extern int64 qlog_lease_repeat_ack(uint64 id, bool by_id, Datum message_ids);

/* The key under which an ack with these arguments is remembered. */
extern uint64 qlog_lease_receipt_key(uint64 id, bool by_id, Datum message_ids);

/*
 * Like qlog_lease_ack(), but all or nothing: unless the call is a repeat, it raises QL001 if the
 * lease lacks a named message or holds none. `who` names the caller in the DETAIL.
 */
extern int64 qlog_lease_ack_all(uint64 id, bool by_id, Datum message_ids, const char *who);

/*
 * Let the transaction commit only while the lease holds the one message in message_ids, and return the message's attempt.
 * Raises QL001 if the lease does not hold it now.
 */
extern uint32 qlog_lease_fence(uint64 id, Datum message_ids);

/* Lease id out of an argument; 0 is none. */
static inline uint64
qlog_lease_id(Datum value)
{
	return (uint64) DatumGetInt64(value);
}

/* May this backend answer the lease? The caller holds the state lock. */
static inline bool
qlog_lease_mine(const QcLease *lease, uint32 pid)
{
	return lease->owner == 0 || lease->owner == pid;
}

#endif							/* QLOG_ANSWER_LEASE_H */
