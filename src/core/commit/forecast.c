/*
 * forecast.c
 *		Judging the memory that a transaction will need, before it commits (forecast.h).
 */
#include "core/commit/forecast.h"

#include "core/commit/plan_int.h"
#include "core/state/share.h"

#define SMALL_BYTES	(128 * 1024)	/* up to so many, the objects are credited on trial */
#define DOUBT_DIVISOR 256		/* of an estimate: the part that is granted for its error */

/* The bytes of pages for one object, as objects need not fill their page. */
#define PAGED(bytes) ((int64_t) QC_PAGE_SIZE / (QC_PAGE_SIZE / (bytes)))

int64_t
qc_forecast_partition_bytes(size_t name_len, uint32_t ngroups)
{
	return PAGED(QC_BYTES_PARTITION) + qc_mem_name_bytes(name_len) + ngroups * PAGED(QC_BYTES_CURSOR);
}

/* The bytes of the objects that the commit makes. */
static int64_t
forecast_made(const QcForecast *forecast)
{
	return forecast->appends * QC_BYTES_PENDING + forecast->created + forecast->delayed * qc_share_item_bytes(QC_SIDE_DELAY);
}

/* Is so much memory free that any queue could take all that the transaction needs? */
bool
qc_forecast_is_easy(const QcState *st, const QcForecast *forecast)
{
	return qc_share_admits_anyone(st, forecast->resident + forecast_made(forecast));
}

/*
 * Return the bytes of those among n new objects, of `bytes` each, that fit into free slots of the
 * class's pages and so need no new page.
 */
static int64_t
forecast_at_hand(const QcState *st, QcClass class, int64_t n, int64_t bytes)
{
	int64_t		unused = st->mem.pools[class].nfree - st->mem.pools[class].ncredited;

	return (n < unused ? n : unused) * bytes;
}

/*
 * Estimate the bytes that the transaction's partitions can use without a new page, if all other
 * partitions are evicted.
 */
static int64_t
forecast_partition_room(const QcState *st)
{
	const QcPool *pools = st->mem.pools;
	int64_t		pages = (int64_t) pools[QC_CLASS_PARTITION].npages + pools[QC_CLASS_CURSOR].npages;

	for (int class = QC_CLASS_NAME32; class <= QC_CLASS_NAME256; class++)
		pages += pools[class].npages;

	/*
	 * Each queue keeps its name and its default partition, and each group its name and a cursor
	 * there.
	 */
	return pages * QC_PAGE_SIZE - (int64_t) pools[QC_CLASS_QUEUE].nused * (QC_BYTES_PARTITION + 2 * QC_BYTES_NAME32) -
		(int64_t) pools[QC_CLASS_GROUP].nused * (QC_BYTES_CURSOR + QC_BYTES_NAME32);
}

/* The bytes of the deleted leases and side items, which the next checkpoint frees. */
static int64_t
forecast_deleted(const QcState *st)
{
	return ((int64_t) st->mem.pools[QC_CLASS_LEASE].nused - (int64_t) st->lease_ids.count) * QC_BYTES_LEASE +
		((int64_t) st->mem.pools[QC_CLASS_SIDE_ITEM].nused - (int64_t) st->side_items.count) * QC_BYTES_SIDE_ITEM;
}

/*
 * Test whether the objects of a small transaction fit into memory, by reserving them as its commit
 * would and releasing them at once.
 */
static QcStatus
forecast_try_credit(QcState *st, const QcForecast *forecast, QcLack *lack, QcError *err)
{
	QcPlan		plan = {.grows = true, .nappends = 1};

	plan.needs.npending = (uint32_t) forecast->appends + (forecast->delayed > 0);
	plan.needs.nitems = forecast->delayed > 0;
	plan.needs.nside_items = plan.needs.ntimers = (uint32_t) forecast->delayed;
	return qc_credit_try_objects(st, &plan, lack, err);
}

/*
 * Check that a queue which the transaction creates stays within its share of the memory, or else
 * return QC_FULL. `more_free` is added to the free bytes, and does not yet allow for what this
 * queue takes.
 */
static QcStatus
forecast_judge_new_queue(QcState *st, const QcForecast *forecast, int64_t more_free, QcLack *lack, QcError *err)
{
	int64_t		items = forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY);
	int64_t		other;
	QcQueue		queue = {0};
	QcDemand	demand = {.queue = &queue};

	/* Ask for the kind of object that this push adds, as if the queue had the other kind already. */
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
 * Can the queue's partitions that the transaction pushes to be loaded within the queue's share of
 * the memory, if its other partitions are evicted? `more_free` is the change in the free bytes
 * once all are loaded. `queue` is a copy, so the real one is not changed.
 */
static bool
forecast_may_rouse(QcState *st, const QcForecast *forecast, QcQueue queue, int64_t more_free)
{
	QcDemand	demand = {.queue = &queue, .kind = QC_HOLDS_PARTITIONS, .bytes = forecast->queue_resident};

	queue.held[QC_HOLDS_PARTITIONS] = 0;
	queue.held[QC_HOLDS_SIDE_ITEMS] += (uint32_t) (forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY) / QC_REF_UNIT);
	return qc_share_would_admit(st, &demand, more_free + demand.bytes);
}

/*
 * Predict whether the transaction's commit will find enough state memory. forecast.h explains the
 * results.
 */
QcStatus
qc_forecast_judge(QcState *st, const QcForecast *forecast, QcLack *lack, QcError *err)
{
	int64_t		made = forecast_made(forecast);
	bool		small = forecast->resident + made <= SMALL_BYTES;

	/* The bytes of partitions that do not fit into the pages which partitions have now. */
	int64_t		unhoused = small ? 0 : forecast->resident - forecast_partition_room(st);
	QcDemand	demand = {.queue = qc_queue_by_id(st, forecast->queue), .kind = QC_HOLDS_SIDE_ITEMS,
		.bytes = forecast->queue_delayed * qc_share_item_bytes(QC_SIDE_DELAY)};

	/* The bytes that cost no headroom: a margin for the estimate's error, and free objects. */
	int64_t		spared = (forecast->resident + made) / DOUBT_DIVISOR +
		forecast_at_hand(st, QC_CLASS_PENDING, forecast->appends, QC_BYTES_PENDING) +
		forecast_at_hand(st, QC_CLASS_SIDE_ITEM, forecast->delayed, QC_BYTES_SIDE_ITEM) +
		forecast_at_hand(st, QC_CLASS_TIMER, forecast->delayed, QC_BYTES_TIMER);

	/*
	 * What the commit takes from the free memory, apart from the queue's delayed messages and new
	 * partitions.
	 */
	int64_t		more_free = spared - (unhoused > 0 ? unhoused : 0) - (made - demand.bytes - forecast->queue_created);

	qc_assert_exclusive(st);
	*lack = QC_LACK_NOTHING;

	/* Delayed messages must fit into the share of their queue. */
	if (demand.queue != NULL && forecast->delays && !qc_share_would_admit(st, &demand, more_free))
	{
		*lack = qc_share_eviction_helps(st, &demand) ? QC_LACK_STATE : QC_LACK_NOTHING;
		return qc_share_refuse(st, &demand, err);
	}
	if (small)
		return forecast_try_credit(st, forecast, lack, err);
	if (demand.queue == NULL && forecast_judge_new_queue(st, forecast, more_free, lack, err) != QC_OK)
		return QC_FULL;
	more_free = spared + forecast_deleted(st) - unhoused - made;

	/* Partitions that are resident already are not judged by the share again. */
	if (demand.queue != NULL && !forecast->delays)
	{
		bool		has_sleepers = demand.queue->chunks != 0;

		if (has_sleepers && !forecast_may_rouse(st, forecast, *demand.queue, more_free))
			return QC_LIMIT;
	}

	/* Finally, everything must fit into the memory at once. */
	return qc_mem_headroom(&st->mem) + more_free < 0 ? QC_LIMIT : QC_OK;
}
