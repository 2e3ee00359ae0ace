/*
 * lease.c
 *		Copying a lease, selecting among its messages, and staging an ack (lease.h).
 */
#include "pg/answer/lease.h"

#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/answer/lease_capture.h"
#include "pg/base/omitted.h"
#include "pg/base/sqlstates.h"
#include "pg/base/stop.h"
#include "pg/capture/flights.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/lookup.h"
#include "pg/log/carry.h"
#include "pg/answer/members.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"
#include "pg/xact/job.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/xact_leases.h"

#include "core/delivery/lease.h"
#include "core/state/acked.h"
#include "core/state/succession.h"
#include "core/state/walk.h"

#define WALK_SLICE		1000	/* flights that a walk visits in one hold of the state lock */
#define UNMAPPED_SLICE	64		/* the same if each may cost a page fault */
#define PARTITION_COST	32		/* a change of partition counts as this many flights */
#define GAP_COST		7		/* the same for a gap, after which the memory index is searched */

/* The one id in the default of message_ids. No message has it, because it is not a UUID of any version. */
#define ALL_MESSAGES "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"

uint64		qlog_lease_of_handler;

/* The room for the names in the copy of a lease. */
typedef struct CopiedNames
{
	char		queue[QLOG_NAME_MAX];
	uint8		event[QLOG_EVENT_NAMES];
	uint8		partition[QC_PAST_NAME_MAX];
} CopiedNames;

/* A copy of a lease in the making. */
typedef struct Copy
{
	QlogLease  *lease;
	bool		locate;			/* find the records too, which updates hints in the state */
	bool		whole;			/* copy all messages, instead of those in lease->named */
	uint32		nnamed;
	uint32		at;				/* the next named message to look up */
} Copy;

/* The result of the first hold of a copy. */
typedef enum CopyResult
{
	COPY_NO_LEASE,
	COPY_FOREIGN,				/* it belongs to another session's open transaction */
	COPY_OK
} CopyResult;

/*
 * Visit the flights of a lease from `ref` on, counting them in *n. Returns the flight at which the
 * budget ran out, or 0 at the end. The caller holds the state lock exclusively.
 */
static QcRef
lease_walk_slice(QcRef ref, int budget, QlogFlightVisitor visit, void *context, uint32 *n)
{
	QcPartition *partition = NULL;
	QcRef		cursor = 0;
	uint64		expected = 0;

	qc_assert_exclusive(qlog_state);
	for (; ref != 0 && budget > 0; budget--)
	{
		QcFlight   *flight = QC_AT(qlog_state, QcFlight, ref);

		if (flight->cursor != cursor)
		{
			cursor = flight->cursor;
			partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, cursor)->partition);
			budget -= PARTITION_COST;
		}
		else if (flight->position != expected)
			budget -= GAP_COST;
		expected = flight->position + 1;
		visit(context, partition, flight, (*n)++);
		ref = flight->of_lease.next;
	}
	return ref;
}

uint32
qlog_lease_walk_small(const QcLease *lease, QlogFlightVisitor visit, void *context)
{
	uint32		n = 0;

	if (lease->nflights <= QLOG_LEASE_SMALL)
		(void) lease_walk_slice(lease->flights.head, INT_MAX, visit, context, &n);
	return n;
}

/* A complete lease only shrinks, and each new beginning follows the loss of a flight, so the walk ends. */
uint32
qlog_lease_walk(uint64 id, QlogFlightVisitor visit, void *context)
{
	QcRef		next = 0;
	uint32		n = 0;

	for (;;)
	{
		const QcLease *lease;

		qlog_lock_state();
		lease = qc_lease_by_id(qlog_state, id);
		if (lease == NULL || !qc_mem_is(&qlog_state->mem, QC_CLASS_FLIGHT, next) ||
			QC_AT(qlog_state, QcFlight, next)->lease != QC_REF(qlog_state, lease))
		{
			next = lease == NULL ? 0 : lease->flights.head;
			n = 0;
		}
		next = lease_walk_slice(next, qlog_prefault_done(WALK_SLICE) ? WALK_SLICE : UNMAPPED_SLICE, visit, context, &n);
		qlog_unlock_state();
		if (next == 0)
			return n;
		QLOG_STOP("lease-between-slices");
		qlog_yield_state();
		CHECK_FOR_INTERRUPTS();
	}
}

/* A QlogFlightVisitor that adds the message to the Copy at context. */
static void
lease_copy_flight(void *context, QcPartition *partition, QcFlight *flight, uint32 n)
{
	const Copy *copy = context;

	Assert(n < copy->lease->held);
	qlog_locate(partition, flight->position, flight->attempt, copy->locate ? &flight->hint : NULL,
				&copy->lease->locs[n]);
}

/*
 * Look up the next slice of the named messages, and keep those that the lease still holds. They
 * are in the order of the lease, so the flight after the previous one is tried before a search.
 * The caller holds the state lock exclusively.
 */
static void
lease_copy_named(Copy *copy, const QcLease *found)
{
	QlogLease  *lease = copy->lease;
	QcRef		guess = found->flights.head;

	qc_assert_exclusive(qlog_state);
	for (uint32 end = Min(copy->nnamed, copy->at + QC_WALK_SLICE); copy->at < end; copy->at++)
	{
		const QlogLeasedId *message = lease->named[copy->at];
		QcPartition *partition = qc_resident_by_id(qlog_state, message->partition);
		QcFlight   *flight = QC_AT(qlog_state, QcFlight, guess);

		if (partition == NULL)
			continue;
		if (flight == NULL || flight->position != message->position ||
			QC_AT(qlog_state, QcCursor, flight->cursor)->partition != QC_REF(qlog_state, partition))
			flight = qc_lease_flight(qlog_state, found, partition, message->position);
		if (flight == NULL)
			continue;
		guess = flight->of_lease.next;
		lease->named[lease->nlocs] = message;
		lease_copy_flight(copy, partition, flight, lease->nlocs++);
	}
}

/*
 * Copy the facts of a lease of this database, with its names going into `names`. A few
 * messages are copied in the same hold. The caller holds the state lock exclusively.
 */
static CopyResult
lease_copy_first(Copy *copy, CopiedNames *names)
{
	QlogLease  *lease = copy->lease;
	QcLease    *found = qc_lease_by_id(qlog_state, lease->id);
	QcQueue    *queue;

	qc_assert_exclusive(qlog_state);
	if (found == NULL || found->nflights == 0 || qc_lease_expiring(found))
		return COPY_NO_LEASE;
	queue = QC_AT(qlog_state, QcQueue, found->queue);
	if (queue->database != MyDatabaseId || queue->state == QC_QUEUE_DEAD)
		return COPY_NO_LEASE;
	lease->queue.id = queue->id;
	memcpy(names->queue, qc_name_at(qlog_state, queue->name), queue->name_len);
	lease->queue_name.len = queue->name_len;
	lease->group = QC_AT(qlog_state, QcGroup, found->group)->id;
	qlog_event_of_lease(&lease->ending, found, names->event);
	lease->taken = found->taken;
	lease->held = found->nflights;
	lease->has_acks = found->acked > 0;
	lease->has_members = qlog_lease_may_have_members(found);
	if (!qlog_lease_mine(found, (uint32) MyProcPid))
		return COPY_FOREIGN;
	if (!copy->whole)
		lease_copy_named(copy, found);
	else if (qlog_prefault_done(found->nflights))
		lease->nlocs = qlog_lease_walk_small(found, lease_copy_flight, copy);
	if (lease->nlocs > 0 && lease->locs[0].partition != queue->default_partition_id)
	{
		lease->known_partition = lease->locs[0].partition;
		lease->known_name = qlog_event_copy_partition(lease->known_partition, names->partition);
	}
	return COPY_OK;
}

/* Allocate the locations of n messages, ready to be filled under the state lock. */
static QlogLocation *
lease_allocate_locations(uint32 n)
{
	QlogLocation *locs = palloc(n * sizeof(QlogLocation));

	if (n > QLOG_LEASE_SMALL)
		qlog_prefault_private(locs, n * sizeof(QlogLocation));
	return locs;
}

/* Copy the messages that the first hold has left, in slices. Returns false if the lease ends. */
static bool
lease_copy_rest(Copy *copy)
{
	QlogLease  *lease = copy->lease;

	if (copy->whole && lease->nlocs == 0)
	{
		qlog_prefault_lease(lease->id, lease->held);
		pfree(lease->locs);
		lease->locs = lease_allocate_locations(lease->held);
		lease->nlocs = qlog_lease_walk(lease->id, lease_copy_flight, copy);
		return lease->nlocs > 0;
	}
	while (copy->at < copy->nnamed)
	{
		const QcLease *found;

		qlog_yield_state();
		qlog_lock_state();
		found = qc_lease_by_id(qlog_state, lease->id);
		if (found != NULL)
			lease_copy_named(copy, found);
		qlog_unlock_state();
		if (found == NULL)
			return false;
	}
	return true;
}

/* A job may have taken a role that cannot pop, so the role that began it counts too. */
void
qlog_lease_check_privilege(const QlogQueue *queue, QlogName name)
{
	Oid			job_role = qlog_job_role();

	if (!OidIsValid(job_role) || !qlog_acl_has(queue, job_role, QLOG_POP, ACLMASK_ANY))
		qlog_acl_check(queue, QLOG_POP, name);
}

/*
 * Like qlog_lease_look(), for the named messages, or for all if `named` is NULL. The array becomes
 * lease->named.
 */
static bool
lease_look_at(uint64 id, bool read, const QlogLeasedId **named, uint32 nnamed, QlogLease *lease)
{
	Copy		copy = {.lease = lease, .locate = read, .whole = named == NULL, .nnamed = nnamed};
	CopiedNames *names = palloc(sizeof(CopiedNames));
	CopyResult	result;

	memset(lease, 0, sizeof(*lease));
	lease->id = id;
	lease->queue_name.text = names->queue;
	lease->named = named;
	lease->locs = lease_allocate_locations(copy.whole ? QLOG_LEASE_SMALL : nnamed);
	if (nnamed > 1)
		qlog_prefault_lease(id, nnamed);
	qlog_lock_state();
	result = lease_copy_first(&copy, names);
	qlog_unlock_state();
	if (result == COPY_NO_LEASE || !qlog_queue_by_id(lease->queue.id, &lease->queue))
		return false;
	qlog_lease_check_privilege(&lease->queue, lease->queue_name);
	if (result == COPY_FOREIGN)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("lease " INT64_FORMAT " belongs to a transaction of another session that is still open",
						(int64) id),
				 errhint("Commit the transaction of its queue_pop() first.")));
	return lease_copy_rest(&copy);
}

bool
qlog_lease_find(uint64 id, QlogLease *lease)
{
	static const QlogLeasedId *none[1];

	return lease_look_at(id, false, none, 0, lease);
}

/* Find another transaction that has locked one of the messages. Returns false if there is none. */
static bool
lease_find_locker(const QlogLease *lease, QcClaimant *locker)
{
	for (uint32 i = 0, n; i < lease->nlocs && qlog_state->claims != 0; i += n)
	{
		const QlogLocation *first = &lease->locs[i];

		for (n = 1; i + n < lease->nlocs && first[n].partition == first->partition && first[n].position == first->position + n;)
			n++;
		if (qlog_claims_find(first->partition, first->position, n, locker))
			return true;
	}
	return false;
}

/* Wait for a locker, and meanwhile keep those of the leases that the current role may answer. */
static void
lease_await_locker(QcClaimant locker, const uint64 *ids, uint32 n)
{
	uint64	   *held = palloc(n * sizeof(uint64));
	uint32		nheld = 0;
	QlogLease	lease;

	for (uint32 i = 0; i < n; i++)
	{
		if (qlog_lease_find(ids[i], &lease))
			held[nheld++] = ids[i];
	}
	qlog_claimant_await_answering(locker, held, nheld);
}

/* Only the first answer by id to a lease that is not cached costs the whole lease. */
bool
qlog_lease_look(uint64 id, bool read, bool by_id, Datum message_ids, QlogLease *lease)
{
	QlogLeaseIds *known;
	const QlogLeasedId **named;
	uint32		nnamed;
	uint8	   *ids;
	uint32		nids;

	if (id == qlog_lease_of_handler && id != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("a handler cannot answer its own lease"),
				 errhint("Return to acknowledge the message, raise an error to retry it, or raise SQLSTATE QL005 to reject it.")));
	if (!by_id)
		return lease_look_at(id, read, NULL, 0, lease);
	ids = qlog_ids_sorted(message_ids, &nids);
	if (nids == 0)
		return qlog_lease_find(id, lease);
	known = qlog_lease_ids_cached(id);
	if (known == NULL)
	{
		if (!lease_look_at(id, true, NULL, 0, lease))
			return false;
		known = qlog_lease_ids_read(id, lease->locs, lease->nlocs);
		pfree(lease->locs);
	}
	named = qlog_lease_ids_match(known, ids, nids, &nnamed);
	pfree(ids);
	return lease_look_at(id, read, named, nnamed, lease);
}

/* Like qlog_lease_look_unlocked(), for the first of n leases that a call answers. None of them expires during a wait. */
static bool
lease_look_unlocked(const uint64 *ids, uint32 n, bool read, bool by_id, Datum message_ids, QlogLease *lease)
{
	uint32		before = 0;

	for (;;)
	{
		bool		found = qlog_lease_look(ids[0], read, by_id, message_ids, lease);
		QcClaimant	locker;

		if (before > (found ? lease->nlocs : 0))
			qlog_refuse_concurrent_change();
		if (!found || !lease_find_locker(lease, &locker))
			return found;
		before = lease->nlocs;
		lease_await_locker(locker, ids, n);
	}
}

bool
qlog_lease_look_unlocked(uint64 id, bool read, bool by_id, Datum message_ids, QlogLease *lease)
{
	return lease_look_unlocked(&id, 1, read, by_id, message_ids, lease);
}

void
qlog_lease_await_unlocked(const uint64 *ids, uint32 n)
{
	QlogLease	lease;

	if (n > 1 && qlog_state->claims != 0)
		(void) lease_look_unlocked(ids, n, false, false, (Datum) 0, &lease);
}

bool
qlog_ids_given(FunctionCallInfo fcinfo, int n)
{
	if (!qlog_arg_given(fcinfo, n))
		return false;
	if (array_contains_nulls(PG_GETARG_ARRAYTYPE_P(n)))
		qlog_arg_missing("message_ids");
	return true;
}

bool
qlog_ids_or_all(FunctionCallInfo fcinfo, int n, bool allows_null)
{
	ArrayType  *ids;

	if (PG_ARGISNULL(n) && !allows_null)
		qlog_refuse_null_ids();
	if (!qlog_ids_given(fcinfo, n))
		return false;
	ids = PG_GETARG_ARRAYTYPE_P(n);
	return ARR_NDIM(ids) != 1 || ARR_DIMS(ids)[0] != 1 || memcmp(ARR_DATA_PTR(ids), ALL_MESSAGES, UUID_LEN) != 0;
}

/*
 * Return the first of the sorted ids that is not marked in `met`, or NULL. Of repeated ids, only
 * one need be marked.
 */
static const uint8 *
lease_first_missing(const uint8 *ids, uint32 nids, const bool *met)
{
	for (uint32 i = 0; i < nids;)
	{
		uint32		first = i;
		bool		held = false;

		for (; i < nids && qlog_ids_compare(ids + (size_t) first * QC_ID_SIZE,
											ids + (size_t) i * QC_ID_SIZE) == 0; i++)
			held = held || met[i];
		if (!held)
			return ids + (size_t) first * QC_ID_SIZE;
	}
	return NULL;
}

const uint8 *
qlog_lease_select(QlogLease *lease, bool by_id, Datum message_ids)
{
	uint32		nids = 0;
	uint8	   *ids = by_id ? qlog_ids_sorted(message_ids, &nids) : NULL;
	bool	   *met = MemoryContextAllocExtended(CurrentMemoryContext, (Size) nids + 1,
												 MCXT_ALLOC_HUGE | MCXT_ALLOC_ZERO);
	uint32		n = 0;

	if (!by_id && qlog_stage.ndone == 0)
		return NULL;
	for (uint32 i = 0; i < lease->nlocs; i++)
	{
		const QlogLocation *loc = &lease->locs[i];

		CHECK_FOR_INTERRUPTS();
		if (by_id)
			met[qlog_ids_find(lease->named[i]->id, ids, nids)] = true;
		if (qlog_stage_is_done(lease->id, loc->partition, loc->position))
			continue;
		if (n < i && by_id)
			lease->named[n] = lease->named[i];
		lease->locs[n++] = *loc;
	}
	lease->nlocs = n;
	return lease_first_missing(ids, nids, met);
}

const uint8 **
qlog_lease_selected_ids(const QlogLease *lease, uint32 *n)
{
	const QlogLeaseIds *known = qlog_lease_ids_cached(lease->id);
	const uint8 **ids = palloc(lease->nlocs * sizeof(*ids));
	QlogLease	whole;
	uint32		from = 0;

	*n = 0;
	if (known == NULL && lease_look_at(lease->id, true, NULL, 0, &whole))
		known = qlog_lease_ids_read(lease->id, whole.locs, whole.nlocs);

	/* Both lists are in the order of delivery. */
	for (const QlogLocation *loc = lease->locs; known != NULL && loc < lease->locs + lease->nlocs; loc++)
	{
		uint32		at = from;

		while (at < known->n && (known->messages[at].partition != loc->partition || known->messages[at].position != loc->position))
			at++;
		if (at == known->n)
			continue;
		ids[(*n)++] = known->messages[at].id;
		from = at + 1;
	}
	return ids;
}

QcAckItem *
qlog_lease_ranges(const QlogLease *lease, uint32 *nranges)
{
	QcAckItem  *ranges = MemoryContextAllocHuge(CurrentMemoryContext,
												(Size) lease->nlocs * sizeof(QcAckItem) + 1);
	uint32		n = 0;

	for (uint32 i = 0; i < lease->nlocs; i++)
	{
		const QlogLocation *loc = &lease->locs[i];

		if (n > 0 && ranges[n - 1].partition == loc->partition &&
			ranges[n - 1].first + ranges[n - 1].count == loc->position)
		{
			ranges[n - 1].count++;
			continue;
		}
		ranges[n].partition = loc->partition;
		ranges[n].first = loc->position;
		ranges[n].count = 1;
		n++;
	}
	*nranges = n;
	return ranges;
}

int64
qlog_lease_count_ids(Datum message_ids)
{
	uint32		nids;
	uint8	   *ids = qlog_ids_sorted(message_ids, &nids);
	int64		distinct = 0;

	for (uint32 i = 0; i < nids; i++)
		distinct += i == 0 || qlog_ids_compare(ids + (size_t) (i - 1) * QC_ID_SIZE,
											   ids + (size_t) i * QC_ID_SIZE) != 0;
	return distinct;
}

uint64
qlog_lease_receipt_key(uint64 id, bool by_id, Datum message_ids)
{
	uint32		nids = 0;
	uint8	   *ids = by_id ? qlog_ids_sorted(message_ids, &nids) : NULL;

	return qc_acked_key(id, ids, nids);
}

int64
qlog_lease_remembered_count(uint64 id, bool by_id, Datum message_ids)
{
	uint64		key = qlog_lease_receipt_key(id, by_id, message_ids);
	const QcAckedLease *answer;
	QcQueue    *queue;
	char		name[QLOG_NAME_MAX];
	QlogName	queue_name = {name, 0};
	QlogQueue	asked;
	uint64		queue_id = 0;
	int64		count = 0;

	qlog_lock_state_shared();
	answer = qc_acked_find(qlog_state, key);
	if (answer == NULL)
		answer = qc_acked_find(qlog_state, id);
	queue = answer == NULL ? NULL : qc_queue_by_id(qlog_state, answer->queue);
	if (answer != NULL && (queue == NULL || queue->state == QC_QUEUE_DEAD))
		queue = qc_queue_by_id(qlog_state, qc_successor_of(qlog_state, answer->queue));
	if (queue != NULL && queue->database == MyDatabaseId && queue->state != QC_QUEUE_DEAD)
	{
		qlog_carry_rest_on(queue);
		count = answer->count;
		queue_id = queue->id;
		queue_name.len = queue->name_len;
		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
	if (count == 0 || !qlog_queue_by_id(queue_id, &asked))
		return 0;
	qlog_lease_check_privilege(&asked, queue_name);
	return by_id ? Min(count, qlog_lease_count_ids(message_ids)) : count;
}

int64
qlog_lease_repeat_ack(uint64 id, bool by_id, Datum message_ids)
{
	int64		count = qlog_lease_remembered_count(id, by_id, message_ids);

	if (count > 0)
		qlog_stage_repeated(id);
	return count;
}

void
qlog_lease_stage_ack(const QlogLease *lease)
{
	uint32		first_range = qlog_stage.ndone;
	uint32		nranges;
	QcAckItem  *ranges = qlog_lease_ranges(lease, &nranges);

	Assert(lease->nlocs > 0);
	qlog_stage_ack(lease->id, lease->group, ranges, nranges);
	if (lease->has_members)
		qlog_members_mark_acks(first_range, true);
	qlog_lease_capture(lease, QC_PAST_ACKED, (QcStr) {0});
}

/*
 * Stage the acknowledgement of the selected messages, with a receipt if they are only a part of
 * the delivery.
 */
static int64
lease_stage_ack_with_receipt(const QlogLease *lease, bool by_id, Datum message_ids)
{
	qlog_lease_stage_ack(lease);
	if (lease->nlocs < lease->taken)
	{
		QcReceipt	receipt = {.lease = lease->id, .queue = lease->queue.id,
			.key = qlog_lease_receipt_key(lease->id, by_id, message_ids), .count = lease->nlocs};

		qlog_stage_effect(0, QC_EFFECT_RECEIPT, &receipt);
	}
	return lease->nlocs;
}

int64
qlog_lease_try_ack(uint64 id, bool by_id, Datum message_ids, bool *is_short)
{
	QlogLease	lease;
	int64		count;

	*is_short = true;
	if (qlog_lease_look_unlocked(id, false, by_id, message_ids, &lease))
	{
		*is_short = qlog_lease_select_some(&lease, by_id, message_ids);
		if (lease.nlocs > 0)
			return lease_stage_ack_with_receipt(&lease, by_id, message_ids);
	}
	count = qlog_lease_repeat_ack(id, by_id, message_ids);
	*is_short &= count == 0;
	return count;
}

int64
qlog_lease_ack(uint64 id, bool by_id, Datum message_ids)
{
	bool		is_short;

	return qlog_lease_try_ack(id, by_id, message_ids, &is_short);
}

/* Raise QL001 if the lease is known to have ended with the rollback of its pop. A pool without autocommit does that unnoticed. */
static void
lease_refuse_rolled_back(uint64 lease)
{
	if (qlog_xact_leases_was_rolled_back(lease))
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_LEASE_LOST),
				 errmsg("lease " INT64_FORMAT " does not hold the messages any more, because its pop was rolled back", (int64) lease),
				 errdetail("The rollback has returned the messages to their queue."),
				 errhint("Is autocommit off? Commit the pop before the work begins, or acknowledge in the transaction of the pop.")));
}

/* Raise QL001: the lease does not hold this message, or any message if id is NULL. */
static void
lease_raise_lost(uint64 lease, const uint8 *id, const char *who)
{
	lease_refuse_rolled_back(lease);
	if (id == NULL)
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_LEASE_LOST),
				 errmsg("lease " INT64_FORMAT " does not hold the messages any more", (int64) lease),
				 errdetail("%s would acknowledge nothing, so nothing was done.", who),
				 errhint("Roll back the work for these messages. A message that left the lease was answered before or will be delivered again.")));
	ereport(ERROR,
			(errcode(QLOG_ERRCODE_LEASE_LOST),
			 errmsg("lease " INT64_FORMAT " does not hold message %s", (int64) lease,
					DatumGetCString(DirectFunctionCall1(uuid_out, PointerGetDatum(id)))),
			 errdetail("%s would acknowledge a part of what it names, so nothing was done.", who),
			 errhint("Roll back the work for these messages. A message that left the lease was answered before or will be delivered again.")));
}

int64
qlog_lease_ack_all(uint64 id, bool by_id, Datum message_ids, const char *who)
{
	QlogLease	lease;
	const uint8 *missing = NULL;
	int64		count;

	if (qlog_lease_look_unlocked(id, false, by_id, message_ids, &lease))
	{
		missing = qlog_lease_select(&lease, by_id, message_ids);
		if (missing == NULL && lease.nlocs > 0)
			return lease_stage_ack_with_receipt(&lease, by_id, message_ids);

		/*
		 * A job has answered all these messages itself. An error would cost its worker a savepoint
		 * in each job.
		 */
		if (missing == NULL && by_id && qlog_stage.ndone > 0 && OidIsValid(qlog_job_role()))
			return 0;
	}
	count = qlog_lease_repeat_ack(id, by_id, message_ids);
	if (count == 0 || (by_id && count < qlog_lease_count_ids(message_ids)))
		lease_raise_lost(id, missing, who);
	return count;
}

uint32
qlog_lease_fence(uint64 id, Datum message_ids)
{
	QlogLease	lease;

	if (!qlog_lease_look_unlocked(id, false, true, message_ids, &lease) ||
		qlog_lease_select(&lease, true, message_ids) != NULL || lease.nlocs == 0)
	{
		lease_refuse_rolled_back(id);
		ereport(ERROR,
				(errcode(QLOG_ERRCODE_LEASE_LOST),
				 errmsg("lease " INT64_FORMAT " does not hold the job any more", (int64) id),
				 errhint("Roll back, and stop working on the job. It has ended, or another attempt goes on with it.")));
	}
	qlog_stage_fence(id, lease.locs[0].partition, lease.locs[0].position);
	return lease.locs[0].attempt;
}
