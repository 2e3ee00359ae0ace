/*
 * lease.c
 *		Copying a lease, selecting among its messages, and staging an ack (lease.h).
 */
#include "pg/message/lease.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/base/report.h"
#include "pg/base/sqlstates.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/lookup.h"
#include "pg/shared/shmem.h"

#include "core/state/acked.h"

#define LOCS_FIRST		128
#define REMEMBER_MAX	10000
#define NAMED_MAX		LOCS_FIRST	/* messages that are looked up one by one */

/* A message of this session's last delivery. */
typedef struct Remembered
{
	uint64		partition;
	uint64		position;
	uint8		id[QC_ID_SIZE];
} Remembered;

static uint64 remembered_lease;
static Remembered *remembered;
static uint32 nremembered;
static uint32 maxremembered;
static uint16 remembered_by_id[REMEMBER_MAX];	/* indexes into `remembered`, in the order of the
												 * ids */
static bool remembered_sorted;	/* ... which is made at first use */

/* Some messages of the remembered delivery. */
typedef struct Named
{
	uint32		n;
	uint16		indexes[NAMED_MAX]; /* into `remembered`, ascending */
} Named;

/* The result of copying a lease from the state. */
typedef enum CopyResult
{
	COPY_NO_LEASE,
	COPY_FOREIGN,				/* it belongs to another session's open transaction */
	COPY_NO_ROOM,				/* more messages than there is room for */
	COPY_OK
} CopyResult;

/* Note each named message that the lease still holds. For `find` and the lock see lease_copy(). */
static void
lease_note_named(const QcLease *found, const Named *named, bool find, QlogLease *lease)
{
	qc_assert_exclusive(qlog_state);
	lease->nlocs = 0;
	for (uint32 i = 0; i < named->n; i++)
	{
		const Remembered *message = &remembered[named->indexes[i]];
		QcPartition *partition = qc_partition_by_id(qlog_state, message->partition);
		QcFlight   *flight = partition == NULL ? NULL :
			qc_lease_flight(qlog_state, found, partition, message->position);

		if (flight != NULL)
			qlog_locate(partition, flight->position, flight->attempt, find ? &flight->hint : NULL,
						&lease->locs[lease->nlocs++]);
	}
}

/*
 * Copy a lease of this database, with the named messages or with all if `named` is NULL. The
 * queue's name goes into `name`. lease->locs has room for `max` messages; after COPY_NO_ROOM,
 * lease->nlocs is the number needed.
 *
 * With `find`, the records are located too. That updates hints in the state, so the caller holds
 * the state lock exclusively.
 */
static CopyResult
lease_copy(uint64 id, bool find, const Named *named, QlogLease *lease, char *name, uint32 max)
{
	QcLease    *found = qc_lease_by_id(qlog_state, id);
	QcQueue    *queue;

	qc_assert_exclusive(qlog_state);
	Assert(named == NULL || named->n <= max);
	if (found == NULL || found->nflights == 0)
		return COPY_NO_LEASE;
	queue = QC_AT(qlog_state, QcQueue, found->queue);
	if (queue->database != MyDatabaseId || queue->state == QC_QUEUE_DEAD)
		return COPY_NO_LEASE;
	lease->queue.id = queue->id;
	memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
	lease->queue_name.len = queue->name_len;
	lease->group = QC_AT(qlog_state, QcGroup, found->group)->id;
	lease->taken = found->taken;
	lease->held = lease->nlocs = found->nflights;
	if (!qlog_lease_mine(found, (uint32) MyProcPid))
		return COPY_FOREIGN;
	if (named != NULL)
	{
		lease_note_named(found, named, find, lease);
		return COPY_OK;
	}
	if (found->nflights > max)
		return COPY_NO_ROOM;
	lease->nlocs = 0;
	for (QcFlight *flight = QC_AT(qlog_state, QcFlight, found->flights.head); flight != NULL;
		 flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next))
	{
		QcCursor   *cursor = QC_AT(qlog_state, QcCursor, flight->cursor);

		qlog_locate(QC_AT(qlog_state, QcPartition, cursor->partition), flight->position,
					flight->attempt, find ? &flight->hint : NULL, &lease->locs[lease->nlocs++]);
	}
	return COPY_OK;
}

/*
 * Like qlog_lease_look(), but only for the named messages unless `named` is NULL. Memory cannot be
 * allocated under the state lock, so the copy is retried if the array is too small.
 */
static bool
lease_look_at(uint64 id, bool read, const Named *named, QlogLease *lease)
{
	char	   *name = palloc(QLOG_NAME_MAX);
	uint32		max = LOCS_FIRST;
	CopyResult	result;

	memset(lease, 0, sizeof(*lease));
	lease->id = id;
	lease->queue_name.text = name;
	do
	{
		lease->locs = MemoryContextAllocHuge(CurrentMemoryContext, (Size) max * sizeof(QlogLocation));
		qlog_lock_state();
		result = lease_copy(id, read, named, lease, name, max);
		qlog_unlock_state();
		if (result == COPY_NO_ROOM)
		{
			pfree(lease->locs);
			max = lease->nlocs + LOCS_FIRST;
		}
	} while (result == COPY_NO_ROOM);
	if (result == COPY_NO_LEASE || !qlog_queue_by_id(lease->queue.id, &lease->queue))
		return false;
	qlog_acl_check(&lease->queue, QLOG_POP, lease->queue_name);
	if (result == COPY_FOREIGN)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("lease " INT64_FORMAT " belongs to a transaction of another session that is still open",
						(int64) id),
				 errhint("Commit the transaction of its queue_pop() first.")));
	return true;
}

bool
qlog_lease_find(uint64 id, QlogLease *lease)
{
	static const Named none;

	return lease_look_at(id, false, &none, lease);
}

void
qlog_lease_remember(uint64 lease, const QlogLocation *locs, const uint8 *ids, uint32 n)
{
	remembered_lease = 0;
	remembered_sorted = false;
	if (n > REMEMBER_MAX)
		return;
	if (n > maxremembered)
	{
		if (remembered != NULL)
			pfree(remembered);
		remembered = NULL;
		maxremembered = 0;
		remembered = MemoryContextAlloc(TopMemoryContext, n * sizeof(Remembered));
		maxremembered = n;
	}
	for (uint32 i = 0; i < n; i++)
	{
		remembered[i].partition = locs[i].partition;
		remembered[i].position = locs[i].position;
		memcpy(remembered[i].id, ids + (size_t) i * QC_ID_SIZE, QC_ID_SIZE);
	}
	nremembered = n;
	remembered_lease = lease;
}

/*
 * Return the id of a message, from the remembered delivery or else from its record. Returns NULL
 * if the message is gone or lost. *at is the place reached in the remembered delivery; callers ask
 * in the order of delivery, so one walk suffices. No lock may be held.
 */
static const uint8 *
lease_message_id(uint64 lease, const QlogLocation *loc, uint32 *at, QcMessage *message)
{
	int64_t		created_at;
	QcError		err;

	if (lease == remembered_lease)
	{
		while (*at < nremembered)
		{
			const Remembered *r = &remembered[(*at)++];

			if (r->partition == loc->partition && r->position == loc->position)
				return r->id;
		}
	}
	if (qlog_fetch_try(loc, message, &created_at, &err) == QC_OK)
		return message->id;
	if (err.code != QC_NOTFOUND && !qlog_fetch_lost(err.code))
		qlog_report(ERROR, &err, "could not read a message");
	return NULL;
}

static int
lease_compare_ids(const void *a, const void *b)
{
	return memcmp(a, b, QC_ID_SIZE);
}

bool
qlog_ids_given(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
		return false;
	if (array_contains_nulls(PG_GETARG_ARRAYTYPE_P(n)))
		qlog_arg_missing("message_ids");
	return true;
}

uint8 *
qlog_ids_sorted(Datum message_ids, uint32 *n)
{
	ArrayType  *array = DatumGetArrayTypeP(message_ids);
	Datum	   *values;
	int			count;
	uint8	   *ids;

	deconstruct_array(array, UUIDOID, UUID_LEN, false, TYPALIGN_CHAR, &values, NULL, &count);
	ids = MemoryContextAllocHuge(CurrentMemoryContext, (Size) count * QC_ID_SIZE + 1);
	for (int i = 0; i < count; i++)
		memcpy(ids + (size_t) i * QC_ID_SIZE, DatumGetUUIDP(values[i])->data, QC_ID_SIZE);
	qsort(ids, count, QC_ID_SIZE, lease_compare_ids);
	*n = (uint32) count;
	return ids;
}

int64
qlog_ids_find(const uint8 *id, const uint8 *ids, uint32 nids)
{
	const uint8 *found = id == NULL ? NULL : bsearch(id, ids, nids, QC_ID_SIZE, lease_compare_ids);

	return found == NULL ? -1 : (found - ids) / QC_ID_SIZE;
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

		for (; i < nids && lease_compare_ids(ids + (size_t) first * QC_ID_SIZE,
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
	uint32		at = 0;
	uint32		n = 0;

	for (uint32 i = 0; i < lease->nlocs; i++)
	{
		const QlogLocation *loc = &lease->locs[i];
		QcMessage	message;

		if (by_id)
		{
			int64		which;

			CHECK_FOR_INTERRUPTS();
			which = qlog_ids_find(nids == 0 ? NULL : lease_message_id(lease->id, loc, &at, &message), ids, nids);
			if (which < 0)
				continue;
			met[which] = true;
		}
		if (qlog_stage_is_done(lease->id, loc->partition, loc->position))
			continue;
		lease->locs[n++] = *loc;
	}
	lease->nlocs = n;
	return lease_first_missing(ids, nids, met);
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

/* How many different ids are in a uuid[]? */
static int64
lease_count_ids(Datum message_ids)
{
	uint32		nids;
	uint8	   *ids = qlog_ids_sorted(message_ids, &nids);
	int64		distinct = 0;

	for (uint32 i = 0; i < nids; i++)
		distinct += i == 0 || lease_compare_ids(ids + (size_t) (i - 1) * QC_ID_SIZE,
												ids + (size_t) i * QC_ID_SIZE) != 0;
	return distinct;
}

/* The key under which an ack with these arguments is remembered. */
static uint64
lease_receipt_key(uint64 id, bool by_id, Datum message_ids)
{
	uint32		nids = 0;
	uint8	   *ids = by_id ? qlog_ids_sorted(message_ids, &nids) : NULL;

	return qc_acked_key(id, ids, nids);
}

/*
 * Answer an ack of messages that the lease does not hold. If the same call has committed before,
 * or the whole lease was acknowledged, return the earlier count, but at most the number of ids
 * given. Otherwise return 0. Takes the state lock, shared, and checks the privilege to pop.
 */
static int64
lease_repeat_ack(uint64 id, bool by_id, Datum message_ids)
{
	uint64		key = lease_receipt_key(id, by_id, message_ids);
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
	if (queue != NULL && queue->database == MyDatabaseId && queue->state != QC_QUEUE_DEAD)
	{
		count = answer->count;
		queue_id = queue->id;
		queue_name.len = queue->name_len;
		memcpy(name, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
	if (count == 0 || !qlog_queue_by_id(queue_id, &asked))
		return 0;
	qlog_acl_check(&asked, QLOG_POP, queue_name);
	if (by_id)
		count = Min(count, lease_count_ids(message_ids));
	if (count > 0)
		qlog_stage_repeated(id);
	return count;
}

static int
lease_compare_remembered(const void *a, const void *b)
{
	return lease_compare_ids(remembered[*(const uint16 *) a].id, remembered[*(const uint16 *) b].id);
}

static int
lease_compare_indexes(const void *a, const void *b)
{
	return *(const uint16 *) a - *(const uint16 *) b;
}

/*
 * Add the remembered messages with this id; redriven copies share one. False if there is none, or
 * no room.
 */
static bool
lease_add_named(const uint8 *id, Named *named)
{
	uint32		before = named->n;
	uint32		low = 0;
	uint32		high = nremembered;

	Assert(remembered_sorted);
	while (low < high)
	{
		uint32		middle = (low + high) / 2;

		if (lease_compare_ids(remembered[remembered_by_id[middle]].id, id) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	for (; low < nremembered && lease_compare_ids(remembered[remembered_by_id[low]].id, id) == 0; low++)
	{
		if (named->n == NAMED_MAX)
			return false;
		named->indexes[named->n++] = remembered_by_id[low];
	}
	return named->n > before;
}

/*
 * Find the messages with these ids in the remembered delivery. False if they are many, or an id is
 * not among them.
 */
static bool
lease_find_named(Datum message_ids, Named *named)
{
	uint32		nids;
	uint8	   *ids = qlog_ids_sorted(message_ids, &nids);

	if (nids > NAMED_MAX)
		return false;
	if (!remembered_sorted)
	{
		for (uint32 i = 0; i < nremembered; i++)
			remembered_by_id[i] = (uint16) i;
		qsort(remembered_by_id, nremembered, sizeof(uint16), lease_compare_remembered);
		remembered_sorted = true;
	}
	named->n = 0;
	for (const uint8 *id = ids; id < ids + nids * QC_ID_SIZE; id += QC_ID_SIZE)
	{
		if ((id == ids || lease_compare_ids(id - QC_ID_SIZE, id) != 0) && !lease_add_named(id, named))
			return false;
	}
	qsort(named->indexes, named->n, sizeof(uint16), lease_compare_indexes);
	return true;
}

bool
qlog_lease_look(uint64 id, bool read, bool by_id, Datum message_ids, QlogLease *lease)
{
	Named		named;
	bool		known = id == remembered_lease;

	/* A consumer that answers its batch one by one must not copy the whole lease each time. */
	bool		few = by_id && known && lease_find_named(message_ids, &named);

	return lease_look_at(id, read || (by_id && !known), few ? &named : NULL, lease);
}

/*
 * Stage the acknowledgement of the selected messages, with a receipt if they are only a part of
 * the delivery.
 */
static int64
lease_stage_ack(const QlogLease *lease, bool by_id, Datum message_ids)
{
	uint32		nranges;
	QcAckItem  *ranges = qlog_lease_ranges(lease, &nranges);

	Assert(lease->nlocs > 0);
	qlog_stage_ack(lease->id, lease->group, ranges, nranges);
	if (lease->nlocs < lease->taken)
	{
		QcReceipt	receipt = {.lease = lease->id, .queue = lease->queue.id,
			.key = lease_receipt_key(lease->id, by_id, message_ids), .count = lease->nlocs};

		qlog_stage_effect(0, QC_EFFECT_RECEIPT, &receipt);
	}
	return lease->nlocs;
}

int64
qlog_lease_ack(uint64 id, bool by_id, Datum message_ids)
{
	QlogLease	lease;

	if (!qlog_lease_look(id, false, by_id, message_ids, &lease))
		return lease_repeat_ack(id, by_id, message_ids);
	(void) qlog_lease_select(&lease, by_id, message_ids);
	return lease.nlocs == 0 ? lease_repeat_ack(id, by_id, message_ids) :
		lease_stage_ack(&lease, by_id, message_ids);
}

/* Raise QL001: the lease does not hold this message, or any message if id is NULL. */
static void
lease_raise_lost(uint64 lease, const uint8 *id, const char *who)
{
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

	if (qlog_lease_look(id, false, by_id, message_ids, &lease))
	{
		missing = qlog_lease_select(&lease, by_id, message_ids);
		if (missing == NULL && lease.nlocs > 0)
			return lease_stage_ack(&lease, by_id, message_ids);
	}
	count = lease_repeat_ack(id, by_id, message_ids);
	if (count == 0 || (by_id && count < lease_count_ids(message_ids)))
		lease_raise_lost(id, missing, who);
	return count;
}
