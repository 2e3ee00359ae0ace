/*
 * sim_check.c
 *		Invariants of the state that no message shows: counts, lists, and promises that nobody has left behind.
 */
#include "sim_server.h"

#include "core/delivery/letters.h"
#include "core/delivery/group.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/state/raise.h"
#include "core/state/ready_map.h"
#include "core/state/share.h"

#include <inttypes.h>
#include <string.h>

/* What the walk through the state finds. */
typedef struct Found
{
	SimServer  *server;
	QcState    *st;
	uint32_t	n[QC_CLASS_COUNT];
	uint64_t	dead;			/* letters of the queue that is looked at */
	uint64_t	visible;		/* ... and messages that are kept and visible */
	uint32_t	busy_cursors;
	uint32_t	ready_cursors;
	bool		good;
} Found;

static void
expect(Found *found, const char *what, uint64_t actual, uint64_t expected)
{
	if (actual == expected)
		return;
	found->good = sim_world_fail(found->server->world, "%s is %" PRIu64 " instead of %" PRIu64, what,
								 actual, expected);
}

/* What a cursor counts. */
typedef struct CursorCounts
{
	uint32_t	flights;
	uint32_t	leased;
	uint32_t	waiting;
	uint32_t	retry;
	uint32_t	dormant;
	uint32_t	holding;
} CursorCounts;

static CursorCounts
count_flights(Found *found, const QcCursor *cursor)
{
	QcState    *st = found->st;
	CursorCounts counts = {0};
	uint64_t	above = 0;

	for (QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL;
		 flight = QC_AT(st, QcFlight, flight->of_cursor.next))
	{
		if (flight->position < above || flight->position >= cursor->fetch)
			expect(found, "a slot's position", flight->position, above);
		above = flight->position + 1;
		counts.flights++;
		counts.dormant += flight->dormant;
		counts.holding += flight->holds_key;
		if (flight->state != QC_FLIGHT_WAITING || flight->due == QC_NEVER)
			expect(found, "the hold of a slot", flight->holds_key, flight->state == QC_FLIGHT_WAITING);
		counts.leased += flight->state == QC_FLIGHT_LEASED;
		counts.waiting += flight->state == QC_FLIGHT_WAITING || flight->state == QC_FLIGHT_EXHAUSTED;
		counts.retry += flight->state == QC_FLIGHT_RETRY;
		if ((flight->state == QC_FLIGHT_LEASED) != (flight->lease != 0))
			expect(found, "the lease of a slot", flight->lease, 0);
	}
	return counts;
}

/* Visible messages from fetch on. */
static uint64_t
count_fresh(const Found *found, const QcPartition *partition, const QcCursor *cursor)
{
	uint64_t	count = 0;
	const QcAbortedRange *range = QC_AT(found->st, QcAbortedRange, partition->aborted.head);

	for (uint64_t p = cursor->fetch; p < partition->stable; p++)
	{
		while (range != NULL && range->first + range->count <= p)
			range = QC_AT(found->st, QcAbortedRange, range->next);
		count += range == NULL || p < range->first;
	}
	return count;
}

/* With partition_concurrency, a named partition is ready exactly if it has a message and a free place. */
static void
check_concurrency(Found *found, const QcCursor *cursor, CursorCounts counts)
{
	const QcPartition *partition = QC_AT(found->st, QcPartition, cursor->partition);
	const QcQueue *queue = QC_AT(found->st, QcQueue, partition->queue);
	int64_t		places = queue->options.value[QC_OPT_PARTITION_CONCURRENCY];
	bool		has_place = counts.leased < places && counts.leased < found->st->max_leased && !cursor->throttled && counts.holding == 0;

	if (places > 0 && partition->name_len > 0 && partition->purges == queue->purges && queue->recheck == 0)
		expect(found, "the readiness of a concurrent partition", cursor->is_ready,
			   has_place && (counts.retry > 0 || count_fresh(found, partition, cursor) > 0));
}

static void
check_cursor(Found *found, QcCursor *cursor)
{
	QcState    *st = found->st;
	const QcGroup *group = QC_AT(st, QcGroup, cursor->group);
	CursorCounts counts = count_flights(found, cursor);
	uint32_t	listed = 0;

	expect(found, "slots of a cursor", cursor->nflights, counts.flights);
	expect(found, "leased slots of a cursor", cursor->nleased, counts.leased);
	expect(found, "waiting slots of a cursor", cursor->nwaiting, counts.waiting);
	expect(found, "holding slots of a cursor", cursor->nholding, counts.holding);
	for (QcRef ref = group->ready.head; ref != 0; ref = QC_AT(st, QcCursor, ref)->ready.next)
		listed += QC_AT(st, QcCursor, ref) == cursor;

	/* Lists of what is gone were emptied at once. */
	if (group->state != QC_GROUP_DEAD && QC_AT(st, QcQueue, group->queue)->state != QC_QUEUE_DEAD)
	{
		expect(found, "a cursor's place in the ready list", listed, cursor->is_ready);
		check_concurrency(found, cursor, counts);
	}
	found->n[QC_CLASS_FLIGHT] += counts.flights;
	found->n[QC_CLASS_CURSOR]++;
	found->busy_cursors += counts.flights > 0;
	found->ready_cursors += cursor->nready > 0;
	if (cursor->nready > 0)
		expect(found, "a ready cursor's mark in the map", *qc_ready_map_counter(st, QC_AT(st, QcPartition, cursor->partition)->id) > 0, true);
}

/* Messages of a side queue, in order of position. */
static void
check_lane(Found *found, const QcPartition *partition)
{
	QcState    *st = found->st;
	uint32_t	live = 0;
	uint64_t	next = 0;

	for (QcRef ref = partition->items.head; ref != 0;)
	{
		const QcSideItem *item = QC_AT(st, QcSideItem, ref);

		expect(found, "the lane of a message", item->side, QC_REF(st, partition));
		if (item->position < next || item->position >= partition->next)
			expect(found, "the position of a message in a lane", item->position, next);
		next = item->position + 1;
		live += item->state == QC_SIDE_ITEM_LIVE;
		ref = item->of_side.next;
	}
	expect(found, "messages of a lane", partition->side == QC_SIDE_NONE ? 0 : partition->nitems, live);
	if (partition->side != QC_SIDE_DEAD)
		return;
	live = 0;
	for (uint64_t first, end = 0; qc_letters_next(st, partition, end, &first, &end);)
		live += (uint32_t) (end - first);
	expect(found, "letters of a side queue", partition->visible, live);
	found->dead += live;
}

static void
check_partition(Found *found, QcPartition *partition)
{
	QcState    *st = found->st;
	uint64_t	end = partition->stable;
	QcCursor	all = {.fetch = partition->start};

	if (partition->side == QC_SIDE_NONE)
	{
		expect(found, "visible messages of a partition", partition->visible,
			   count_fresh(found, partition, &all));
		found->visible += partition->visible;
	}
	for (QcRef ref = partition->pending.head; ref != 0;
		 ref = QC_AT(st, QcPending, ref)->of_partition.next)
	{
		const QcPending *pending = QC_AT(st, QcPending, ref);

		expect(found, "a pending entry's first position", pending->first, end);
		end = pending->first + pending->count;
		found->n[QC_CLASS_PENDING]++;
	}
	expect(found, "a partition's next position", partition->next, end);
	for (QcRef ref = partition->aborted.head; ref != 0; ref = QC_AT(st, QcAbortedRange, ref)->next)
		found->n[QC_CLASS_PENDING]++;
	for (QcRef ref = partition->cursors; ref != 0; ref = QC_AT(st, QcCursor, ref)->next)
		check_cursor(found, QC_AT(st, QcCursor, ref));
	check_lane(found, partition);
}

/* What a group counts over all partitions. */
static void
check_group(Found *found, const QcQueue *queue, const QcGroup *group)
{
	QcState    *st = found->st;
	uint64_t	ready = 0;
	uint64_t	offered = 0;
	uint64_t	retrying = 0;
	uint64_t	leased = 0;
	uint64_t	waiting = 0;
	uint64_t	dormant = 0;
	uint64_t	unscanned = 0;

	for (QcPartition *partition = QC_AT(st, QcPartition, queue->partitions.head); partition != NULL;
		 partition = QC_AT(st, QcPartition, partition->of_queue.next))
	{
		const QcCursor *cursor = qc_cursor_of(st, partition, group);
		CursorCounts counts;

		if (partition->side != QC_SIDE_NONE)
			continue;
		if (qc_group_lacks(st, partition, group))
		{
			unscanned += qc_group_scanning(group) ? partition->visible : 0;
			continue;
		}
		counts = count_flights(found, cursor);
		expect(found, "ready messages of a cursor", cursor->nready,
			   counts.retry + count_fresh(found, partition, cursor));
		ready += cursor->nready;
		offered += cursor->is_ready ? cursor->nready : 0;
		retrying += cursor->is_ready && counts.retry > 0;
		leased += counts.leased;
		waiting += counts.waiting;
		dormant += counts.dormant;
	}
	found->good = found->good && sim_check_ranks(found->server, group);
	expect(found, "ready messages of a group", group->nready, ready);
	expect(found, "messages that a pop finds", group->noffered, offered);
	expect(found, "cursors that offer a retry", group->nretrying, retrying);
	expect(found, "leased messages of a group", group->nleased, leased);
	expect(found, "waiting messages of a group", group->nwaiting, waiting);
	expect(found, "dormant messages of a group", group->ndormant, dormant);
	expect(found, "messages that a group has not looked at", group->unscanned, unscanned);
}

/* The memory that a queue is charged for. Live, replayed and loaded states all come through here. */
static void
check_share(Found *found, const QcQueue *queue)
{
	QcState    *st = found->st;
	int64_t		held[QC_HOLDS_COUNT] = {0};
	QcShareUse	use;

	for (QcPartition *partition = QC_AT(st, QcPartition, queue->partitions.head); partition != NULL;
		 partition = QC_AT(st, QcPartition, partition->of_queue.next))
	{
		held[QC_HOLDS_PARTITIONS] += qc_share_partition_bytes(partition->name_len);
		for (const QcRaise *raise = qc_raise_newest(st, partition); raise != NULL; raise = QC_AT(st, QcRaise, raise->older))
		{
			held[QC_HOLDS_PARTITIONS] += QC_BYTES_RAISE;
			found->n[QC_CLASS_RAISE]++;
		}
		for (QcRef ref = partition->items.head; ref != 0; ref = QC_AT(st, QcSideItem, ref)->of_side.next)
			held[QC_HOLDS_SIDE_ITEMS] += qc_share_item_bytes(partition->side);
		for (QcRef ref = partition->aborted.head; ref != 0; ref = QC_AT(st, QcAbortedRange, ref)->next)
			held[QC_HOLDS_GAPS] += QC_BYTES_PENDING;
		for (QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
		{
			held[QC_HOLDS_PARTITIONS] += QC_BYTES_CURSOR;
			if (QC_AT(st, QcGroup, cursor->group)->state != QC_GROUP_DEAD)
				held[QC_HOLDS_FLIGHTS] += cursor->nflights * QC_SHARE_FLIGHT;
		}
	}
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL; lease = QC_AT(st, QcLease, lease->all.next))
		held[QC_HOLDS_LEASES] += lease->queue == QC_REF(st, queue) && !qc_lease_gone(st, lease) ? QC_SHARE_LEASE : 0;
	qc_share_use(st, queue, &use);
	for (int i = 0; i < QC_HOLDS_COUNT; i++)
		expect(found, "the memory of a queue", (uint64_t) use.held[i], (uint64_t) held[i]);
}

static void
check_queue(Found *found, QcQueue *queue)
{
	QcState    *st = found->st;
	uint32_t	n = 0;

	found->dead = found->visible = 0;
	for (QcRef ref = queue->partitions.head; ref != 0; ref = QC_AT(st, QcPartition, ref)->of_queue.next)
	{
		qc_partition_touch(st, QC_AT(st, QcPartition, ref));
		check_partition(found, QC_AT(st, QcPartition, ref));
		n += QC_AT(st, QcPartition, ref)->side == QC_SIDE_NONE;
	}
	check_share(found, queue);
	expect(found, "partitions of a queue", queue->npartitions + queue->nbands, n);
	expect(found, "dead letters of a queue", queue->dead, found->dead);

	/* A dropped queue delivers nothing, so nobody counts there any more. */
	if (queue->state == QC_QUEUE_DEAD)
		return;
	found->good = found->good && sim_check_missing_bands(found->server, queue);
	expect(found, "visible messages of a queue", queue->visible, found->visible);
	for (QcRef ref = queue->groups; ref != 0; ref = QC_AT(st, QcGroup, ref)->next)
	{
		if (QC_AT(st, QcGroup, ref)->state == QC_GROUP_LIVE)
			check_group(found, queue, QC_AT(st, QcGroup, ref));
	}
}

static void
check_leases(Found *found)
{
	QcState    *st = found->st;

	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL;
		 lease = QC_AT(st, QcLease, lease->all.next))
	{
		uint32_t	n = 0;
		uint32_t	pinned = 0;

		for (QcRef ref = lease->flights.head; ref != 0; ref = QC_AT(st, QcFlight, ref)->of_lease.next)
		{
			n++;
			pinned += QC_AT(st, QcFlight, ref)->pinner != 0;
		}
		expect(found, "pins of a lease", lease->npinned, pinned);
		expect(found, "slots of a lease", lease->nflights, n);
		if (lease->timer == 0)
			expect(found, "timers of a lease", 0, 1);
		found->n[QC_CLASS_LEASE]++;
	}
	expect(found, "leases in the table", st->lease_ids.count, found->n[QC_CLASS_LEASE]);
}

static void
check_opens(Found *found)
{
	QcState    *st = found->st;
	uint32_t	ndecided = 0;

	for (QcUnsettled *unsettled = QC_AT(st, QcUnsettled, st->unsettled.head); unsettled != NULL;
		 unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
	{
		for (QcRef ref = unsettled->items; ref != 0; ref = QC_AT(st, QcUnsettledItem, ref)->next)
		{
			found->n[qc_item_class(QC_AT(st, QcUnsettledItem, ref)->kind)]++;
			found->n[QC_CLASS_PENDING] += qc_item_has_spare(QC_AT(st, QcUnsettledItem, ref));
		}
		found->n[QC_CLASS_UNSETTLED]++;
	}
	for (QcUnsettled *unsettled = QC_AT(st, QcUnsettled, st->decided.head); unsettled != NULL;
		 unsettled = QC_AT(st, QcUnsettled, unsettled->all.next))
	{
		ndecided++;
		found->n[QC_CLASS_UNSETTLED]++;
	}
	expect(found, "open entries", st->nunsettled, found->n[QC_CLASS_UNSETTLED]);
	expect(found, "decided entries", st->ndecided, ndecided);
}

static const char *const class_names[QC_CLASS_COUNT] = {
#define CLASS_NAME(name, bytes, budget) "promised objects of class " #name,
	QC_CLASS_LIST(CLASS_NAME)
#undef CLASS_NAME
};

/* Nobody is in the middle of anything: no promise stands. */
static void
check_promises(Found *found)
{
	QcState    *st = found->st;

	for (int i = 0; i < QC_CLASS_COUNT; i++)
		expect(found, class_names[i], st->mem.pools[i].ncredited, 0);
	for (QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL; log = QC_AT(st, QcLog, log->next))
		expect(found, "a credit in a log", log->credit, 0);
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
		expect(found, "pins of a queue", queue->pins, 0);
	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL; lease = QC_AT(st, QcLease, lease->all.next))
		expect(found, "pins that are left in a lease", qc_lease_gone(st, lease) ? 0 : lease->npinned, 0);
}

/* The counts on which growth and the search for ready messages rest. */
static void
check_growth(Found *found)
{
	QcState    *st = found->st;
	uint64_t	marks = 0;

	for (uint64_t i = 0; i <= st->ready_map_mask; i++)
		marks += *qc_ready_map_counter(st, i * QC_CHUNK_IDS);
	expect(found, "the marks in the ready map", marks, found->ready_cursors);
	expect(found, "cursors with flights", st->mem.nbusy_cursors, found->busy_cursors);
	expect(found, "a budget within its ceiling", st->mem.total[QC_BUDGET_STATE] <= st->mem.ceiling, true);
}

bool
sim_check(SimServer *server, bool idle)
{
	/* classes whose objects all hang on something that was walked through */
	static const QcClass counted[] = {QC_CLASS_FLIGHT, QC_CLASS_PENDING, QC_CLASS_UNSETTLED_ITEM, QC_CLASS_RAISE};
	Found		found = {.server = server, .st = server->st, .good = true};
	QcState    *st = server->st;

	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
		check_queue(&found, queue);
	check_leases(&found);
	check_opens(&found);
	check_growth(&found);
	for (size_t i = 0; i < sizeof(counted) / sizeof(counted[0]); i++)
		expect(&found, "objects in use", st->mem.pools[counted[i]].nused, found.n[counted[i]]);
	if (idle)
		check_promises(&found);
	return found.good;
}
