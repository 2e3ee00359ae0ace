/*
 * lease_ids.c
 *		Caching the message ids of leases, and searching them (lease_ids.h).
 */
#include "pg/answer/lease_ids.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/uuid.h"

#include "pg/base/report.h"

#define SCAN_RATIO 8			/* with fewer messages than this for each id, a scan beats sorting */

/* The last delivery. Its memory is reused, so that a pop rarely allocates. */
static QlogLeaseIds last;
static uint32 last_room;

/* The leases of earlier pops and of other sessions, by lease id. */
static MemoryContext others_context;
static HTAB *others;

int
qlog_ids_compare(const void *a, const void *b)
{
	return memcmp(a, b, QC_ID_SIZE);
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
	qsort(ids, count, QC_ID_SIZE, qlog_ids_compare);
	*n = (uint32) count;
	return ids;
}

int64
qlog_ids_find(const uint8 *id, const uint8 *ids, uint32 nids)
{
	const uint8 *found = id == NULL ? NULL : bsearch(id, ids, nids, QC_ID_SIZE, qlog_ids_compare);

	return found == NULL ? -1 : (found - ids) / QC_ID_SIZE;
}

/* Return an empty entry with room for n messages. Both arrays are in the chunk of `messages`. */
static QlogLeaseIds
ids_allocate(MemoryContext context, uint32 n)
{
	QlogLeasedId *messages = MemoryContextAlloc(context, n * (sizeof(QlogLeasedId) + sizeof(QlogLeasedId *)));
	QlogLeaseIds known = {.messages = messages, .by_id = (const QlogLeasedId **) (messages + n)};

	return known;
}

QlogLeasedId *
qlog_lease_ids_begin(uint32 n)
{
	if (n > last_room)
	{
		QlogLeaseIds larger = ids_allocate(TopMemoryContext, n);

		if (last.messages != NULL)
			pfree(last.messages);
		last = larger;
		last_room = n;
	}
	last.lease = last.n = 0;
	return last.messages;
}

void
qlog_lease_remember(uint64 lease, uint32 n)
{
	Assert(n <= last_room);
	last.lease = lease;
	last.n = n;
	last.sorted = false;
}

void
qlog_lease_ids_share(void)
{
	qlog_shared_ids_note(last.messages, last.n);
}

/*
 * Make sure that the table of other leases exists. If it has outgrown work_mem, begin a new one:
 * most of its leases have ended by then.
 */
static void
ids_prepare_table(void)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(QlogLeaseIds)};

	if (others_context == NULL)
		others_context = AllocSetContextCreate(TopMemoryContext, "qlog message ids", ALLOCSET_DEFAULT_SIZES);
	if (others != NULL && MemoryContextMemAllocated(others_context, true) <= (Size) work_mem * 1024)
		return;
	others = NULL;
	MemoryContextReset(others_context);
	control.hcxt = others_context;
	others = hash_create("qlog message ids", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

bool
qlog_id_at(const QlogLocation *loc, QlogLeasedId *found)
{
	QcMessage	message;
	int64_t		created_at;
	QcError		err;

	if (qlog_shared_ids_find(loc->partition, loc->position, found))
		return true;
	if (qlog_fetch_try(loc, &message, &created_at, &err) == QC_OK)
	{
		*found = qlog_leased_id(loc->partition, loc->position, &message);
		return true;
	}
	if (err.code != QC_NOTFOUND && !qlog_fetch_lost(err.code))
		qlog_report(ERROR, &err, "could not read a message");
	return false;
}

/* The lease enters the table last, so an error leaves no incomplete entry. */
QlogLeaseIds *
qlog_lease_ids_read(uint64 lease, const QlogLocation *locs, uint32 n)
{
	QlogLeaseIds known;
	QlogLeaseIds *entry;

	ids_prepare_table();
	known = ids_allocate(others_context, n);
	known.lease = lease;
	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		known.n += qlog_id_at(&locs[i], &known.messages[known.n]);
	}
	entry = hash_search(others, &lease, HASH_ENTER, NULL);
	*entry = known;
	return entry;
}

QlogLeaseIds *
qlog_lease_ids_cached(uint64 lease)
{
	if (lease == last.lease)
		return &last;
	return others == NULL ? NULL : hash_search(others, &lease, HASH_FIND, NULL);
}

static int
ids_compare_by_id(const void *a, const void *b)
{
	return qlog_ids_compare((*(const QlogLeasedId *const *) a)->id, (*(const QlogLeasedId *const *) b)->id);
}

static int
ids_compare_by_delivery(const void *a, const void *b)
{
	return (int) (*(const QlogLeasedId *const *) a - *(const QlogLeasedId *const *) b);
}

/* Return the first place in by_id whose id is not below this one. The first call sorts by_id. */
static uint32
ids_lower_bound(QlogLeaseIds *known, const uint8 *id)
{
	uint32		low = 0;
	uint32		high = known->n;

	if (!known->sorted)
	{
		for (uint32 i = 0; i < known->n; i++)
			known->by_id[i] = &known->messages[i];
		qsort(known->by_id, known->n, sizeof(*known->by_id), ids_compare_by_id);
		known->sorted = true;
	}
	while (low < high)
	{
		uint32		middle = (low + high) / 2;

		if (qlog_ids_compare(known->by_id[middle]->id, id) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

const QlogLeasedId **
qlog_lease_ids_match(QlogLeaseIds *known, const uint8 *ids, uint32 nids, uint32 *n)
{
	bool		scan = nids >= known->n / SCAN_RATIO;
	uint32		room = scan ? known->n : nids;
	const QlogLeasedId **found = palloc(room * sizeof(*found));

	*n = 0;
	if (scan)
	{
		for (uint32 i = 0; i < known->n; i++)
		{
			if (qlog_ids_find(known->messages[i].id, ids, nids) >= 0)
				found[(*n)++] = &known->messages[i];
		}
		return found;
	}
	for (const uint8 *id = ids; id < ids + nids * QC_ID_SIZE; id += QC_ID_SIZE)
	{
		if (id > ids && qlog_ids_compare(id - QC_ID_SIZE, id) == 0)
			continue;
		for (uint32 i = ids_lower_bound(known, id);
			 i < known->n && qlog_ids_compare(known->by_id[i]->id, id) == 0; i++)
		{
			if (*n == room)
			{
				room *= 2;
				found = repalloc(found, room * sizeof(*found));
			}
			found[(*n)++] = known->by_id[i];
		}
	}
	qsort(found, *n, sizeof(*found), ids_compare_by_delivery);
	return found;
}
