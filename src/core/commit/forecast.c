/*
 * forecast.c
 *		Judging the memory that a transaction will need, before it commits (forecast.h).
 *
 * A commit reserves the shared memory for its new objects beforehand (its "credit"). The functions
 * here run at a push, and predict whether that reservation will succeed. The commit needs all its
 * partitions in memory ("resident"), and may evict others to the checkpoint to make room. A
 * queue's "share" is the most memory that it may hold (core/state/share.h).
 */
#include "core/commit/forecast.h"

#include "core/commit/plan_int.h"
#include "core/state/share.h"

#define SMALL_BYTES	(128 * 1024)	/* up to so many, the objects are credited on trial */
#define DOUBT_DIVISOR 256		/* of an estimate: the part that is granted for its error */

/* The bytes of pages for one object, as objects need not fill their page. */
#define PAGED(bytes) ((int64_t) QC_PAGE_SIZE / (QC_PAGE_SIZE / (bytes)))

/*
 * Return the state memory that one partition takes: the partition itself, its name, and a cursor
 * for each of the queue's `ngroups` consumer groups.
 */
int64_t
qc_forecast_partition_bytes(size_t name_len, uint32_t ngroups)
{
	return PAGED(QC_BYTES_PARTITION) + qc_mem_name_bytes(name_len) + ngroups * PAGED(QC_BYTES_CURSOR);
}

/*
 * Return the bytes of the objects that the commit will create: a pending object for each append,
 * the partitions of the transaction's new queues, and the objects of its delayed messages.
 */
static int64_t
forecast_made(const QcForecast *forecast)
{
	return forecast->appends * QC_BYTES_PENDING + forecast->created + forecast->delayed * qc_share_item_bytes(QC_SIDE_DELAY);
}

/*
 * Is so much memory free that any queue could take all that the transaction needs? If so, the
 * caller can skip qc_forecast_judge and its lock.
 */
bool
qc_forecast_is_easy(const QcState *st, const QcForecast *forecast)
{
	return qc_share_admits_anyone(st, forecast->resident + forecast_made(forecast));
}

/*
 * Of `n` new objects of this class, with `bytes` each, some fit into free slots of pages that the
 * class has already. Return their bytes. Slots that other commits have reserved are not free.
 */
static int64_t
forecast_at_hand(const QcState *st, QcClass class, int64_t n, int64_t bytes)
{
	int64_t		unused = st->mem.pools[class].nfree - st->mem.pools[class].ncredited;

	return (n < unused ? n : unused) * bytes;
}

/*
 * Estimate how many bytes of partitions fit into the pages that now hold partitions, cursors and
 * names, if all partitions that can be evicted are evicted.
 */
static int64_t
forecast_partition_room(const QcState *st)
{
	const QcPool *pools = st->mem.pools;
	int64_t		pages = (int64_t) pools[QC_CLASS_PARTITION].npages + pools[QC_CLASS_CURSOR].npages;
	int64_t		kept_by_queues;
	int64_t		kept_by_groups;

	for (int class = QC_CLASS_NAME32; class <= QC_CLASS_NAME256; class++)
		pages += pools[class].npages;

	/*
	 * Some objects are never evicted. Each queue keeps its name and its default partition, and
	 * each group keeps its name and its cursor in that partition.
	 */
	kept_by_queues = (int64_t) pools[QC_CLASS_QUEUE].nused * (QC_BYTES_PARTITION + 2 * QC_BYTES_NAME32);
	kept_by_groups = (int64_t) pools[QC_CLASS_GROUP].nused * (QC_BYTES_CURSOR + QC_BYTES_NAME32);
	return pages * QC_PAGE_SIZE - kept_by_queues - kept_by_groups;
}

/*
 * Return the bytes that the next checkpoint will free: those of the leases and side items (delayed
 * messages and dead letters) that are deleted, but still allocated.
 */
static int64_t
forecast_deleted(const QcState *st)
{
	/* The pools count all allocated objects, and the hash tables only the live ones. */
	int64_t		leases = (int64_t) st->mem.pools[QC_CLASS_LEASE].nused - (int64_t) st->lease_ids.count;
	int64_t		side_items = (int64_t) st->mem.pools[QC_CLASS_SIDE_ITEM].nused - (int64_t) st->side_items.count;

	return leases * QC_BYTES_LEASE + side_items * QC_BYTES_SIDE_ITEM;
}

/*
 * Test whether the objects of a small transaction fit into memory, by reserving them as its commit
 * would and releasing them at once. If they do not fit, the commit's error is returned, and *lack
 * says what is missing.
 */
static QcStatus
forecast_try_credit(QcState *st, const QcForecast *forecast, QcLack *lack, QcError *err)
{
	QcPlan		plan = {.grows = true, .nappends = 1};

	/*
	 * Each append needs a pending object. All delayed messages together need one more, and one
	 * item of the log entry. Each delayed message also needs a side item and a timer.
	 */
	plan.needs.npending = (uint32_t) forecast->appends + (forecast->delayed > 0);
	plan.needs.nitems = forecast->delayed > 0;
	plan.needs.nside_items = plan.needs.ntimers = (uint32_t) forecast->delayed;
	return qc_credit_try_objects(st, &plan, lack, err);
}

/*
 * Check that a queue which the transaction itself creates will stay within its share of the
 * memory. If not, return QC_FULL and set *lack.
 *
 * The queue is not in shared memory yet, so an empty QcQueue stands in for it. `more_free` is the
 * change in the free bytes that the rest of the commit causes, without this queue's objects.
 */
static QcStatus
forecast_judge_new_queue(QcState *st, const QcForecast *forecast, int64_t more_free, QcLack *lack, QcError *err)
{
	int64_t		items = forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY);
	int64_t		other;			/* the bytes of the kind that is not asked for */
	QcQueue		queue = {0};
	QcDemand	demand = {.queue = &queue};

	/*
	 * A new queue holds two kinds of objects: delayed messages and partitions. Ask for the kind
	 * that this push adds, as if the queue held the other kind already.
	 */
	if (forecast->delays)
	{
		demand.kind = QC_HOLDS_SIDE_ITEMS;
		demand.bytes = items;
		other = forecast->queue_created;
		queue.held[QC_HOLDS_PARTITIONS] = (uint32_t) (other / QC_REF_UNIT);
	}
	else
	{
		demand.kind = QC_HOLDS_PARTITIONS;
		demand.bytes = forecast->queue_created;
		other = items;
		queue.held[QC_HOLDS_SIDE_ITEMS] = (uint32_t) (other / QC_REF_UNIT);
	}
	if (qc_share_would_admit(st, &demand, more_free - other))
		return QC_OK;
	*lack = QC_LACK_STATE;
	return qc_error_set(err, QC_FULL, "qlog.state_memory is full, %llu kB would be enough for this; the new queue has reached its share",
						(unsigned long long) qc_share_needed(st, &demand) / 1024);
}

/*
 * Can all partitions of the queue that the transaction pushes to be in memory at once, within the
 * queue's share? `more_free` is the change in the free bytes after the whole commit, so it
 * includes these partitions. `queue` is a copy, so the real one is not changed.
 */
static bool
forecast_may_rouse(QcState *st, const QcForecast *forecast, QcQueue queue, int64_t more_free)
{
	QcDemand	demand = {.queue = &queue, .kind = QC_HOLDS_PARTITIONS, .bytes = forecast->queue_resident};

	/* Assume that all its partitions are evicted, and that it has the new delayed messages. */
	queue.held[QC_HOLDS_PARTITIONS] = 0;
	queue.held[QC_HOLDS_SIDE_ITEMS] += (uint32_t) (forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY) / QC_REF_UNIT);

	/* The check subtracts the partitions' bytes itself, so add them back to `more_free`. */
	return qc_share_would_admit(st, &demand, more_free + demand.bytes);
}

/*
 * At a push, predict whether the transaction's commit will find enough state memory.
 *
 * Returns QC_FULL, with an error text, if the commit would be refused now. *lack is then
 * QC_LACK_STATE if evicting partitions may help. Returns QC_LIMIT, without a text, if the
 * transaction's partitions can never be in memory together.
 */
QcStatus
qc_forecast_judge(QcState *st, const QcForecast *forecast, QcLack *lack, QcError *err)
{
	int64_t		made = forecast_made(forecast);
	bool		small = forecast->resident + made <= SMALL_BYTES;

	/*
	 * By how much the transaction's partitions exceed the pages that partitions have now. It is
	 * negative if there is room to spare.
	 */
	int64_t		excess = small ? 0 : forecast->resident - forecast_partition_room(st);

	/* The delayed messages for this push's queue, which is NULL if the transaction creates it. */
	QcDemand	demand = {.queue = qc_queue_by_id(st, forecast->queue), .kind = QC_HOLDS_SIDE_ITEMS,
		.bytes = forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY)};

	/*
	 * The bytes that are not charged: a margin for the estimate's error, and the new objects that
	 * fit into free slots.
	 */
	int64_t		discount = (forecast->resident + made) / DOUBT_DIVISOR +
		forecast_at_hand(st, QC_CLASS_PENDING, forecast->appends, QC_BYTES_PENDING) +
		forecast_at_hand(st, QC_CLASS_SIDE_ITEM, forecast->delayed, QC_BYTES_SIDE_ITEM) +
		forecast_at_hand(st, QC_CLASS_TIMER, forecast->delayed, QC_BYTES_TIMER);

	/*
	 * The commit's change to the free bytes, without the queue's delayed messages and new
	 * partitions, which the checks below ask for.
	 */
	int64_t		more_free = discount - (excess > 0 ? excess : 0) - (made - demand.bytes - forecast->queue_created);

	qc_assert_exclusive(st);
	*lack = QC_LACK_NOTHING;
	qc_mem_grow(&st->mem, (uint64_t) (forecast->delayed * qc_share_item_bytes(QC_SIDE_DELAY)));

	/* Delayed messages must fit into the share of their queue. */
	if (demand.queue != NULL && forecast->delays && !qc_share_would_admit(st, &demand, more_free))
	{
		*lack = qc_share_eviction_helps(st, &demand) ? QC_LACK_STATE : QC_LACK_NOTHING;
		return qc_share_refuse(st, &demand, err);
	}

	/* A small transaction needs no estimate, because its reservation can simply be tried. */
	if (small)
		return forecast_try_credit(st, forecast, lack, err);

	/* A queue that the transaction creates must stay within its share too. */
	if (demand.queue == NULL && forecast_judge_new_queue(st, forecast, more_free, lack, err) != QC_OK)
		return QC_FULL;

	/*
	 * The remaining checks ask whether the commit can ever fit. So they count all its objects, and
	 * the memory that eviction and the next checkpoint can free.
	 */
	more_free = discount + forecast_deleted(st) - excess - made;

	/*
	 * If the queue has evicted partitions, loading them must fit into its share. Otherwise all are
	 * in memory already, and are not checked again.
	 */
	if (demand.queue != NULL && !forecast->delays)
	{
		bool		has_evicted = demand.queue->chunks != 0;

		if (has_evicted && !forecast_may_rouse(st, forecast, *demand.queue, more_free))
			return QC_LIMIT;
	}

	/* Finally, everything must fit into the memory at once. */
	return qc_mem_headroom(&st->mem) + more_free < 0 ? QC_LIMIT : QC_OK;
}
