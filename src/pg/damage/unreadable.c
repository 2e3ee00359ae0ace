/*
 * unreadable.c
 *		Noting and giving back messages that cannot be read.
 */
#include "pg/damage/unreadable.h"

#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/commit/append.h"
#include "pg/commit/flush.h"
#include "pg/damage/damage.h"

#include "core/delivery/lease.h"

#define ITEMS_FIRST		16
#define WAIT_US			1000000 /* first delay if retries are unlimited */
#define DOUBLINGS_MAX	20

/* A nack that is being logged, and its messages. */
typedef struct GiveBack
{
	QcNack		nack;
	const QlogUnreadable *unreadable;
} GiveBack;

/* Is this the first unreadable message of an ordered partition? */
static bool
unreadable_begins_ordered(const QlogUnreadable *unreadable, const QlogQueue *queue, uint64 partition)
{
	return partition != unreadable->ordered &&
		(partition != queue->default_partition || queue->options.value[QC_OPT_ORDERED] != 0);
}

void
qlog_unreadable_note(QlogUnreadable *unreadable, const QlogQueue *queue, const QlogLocation *loc,
					 const QcError *err)
{
	QlogUnreadableItem item = {.partition = loc->partition, .position = loc->position,
		.ordered = unreadable_begins_ordered(unreadable, queue, loc->partition)};

	if (!qlog_fetch_lost(err->code))
		qlog_report(ERROR, err, "could not read a message");
	qlog_damage_met(loc->location.log, err);
	if (unreadable->n == 0)
		unreadable->err = *err;
	unreadable->attempt = Max(unreadable->attempt, loc->attempt);
	if (item.ordered)
	{
		unreadable->nordered++;
		unreadable->ordered = loc->partition;
		unreadable->passed = false;
	}
	if (unreadable->items == NULL)
	{
		unreadable->max = ITEMS_FIRST;
		unreadable->items = palloc(unreadable->max * sizeof(QlogUnreadableItem));
	}
	else if (unreadable->n == unreadable->max)
	{
		unreadable->max *= 2;
		unreadable->items = repalloc(unreadable->items, unreadable->max * sizeof(QlogUnreadableItem));
	}
	unreadable->items[unreadable->n++] = item;
}

/*
 * Choose the retry delay, normally by the queue's rule. With neither a retry limit nor a delay,
 * small pops would meet the same unreadable message forever, so it gets a delay that doubles.
 */
static uint64
unreadable_delay_us(const QlogUnreadable *unreadable, const QcOptions *options)
{
	int64		most = Max(options->value[QC_OPT_RETRY_DELAY_MAX], WAIT_US);

	if (options->value[QC_OPT_RETRY_LIMIT] >= 0 || options->value[QC_OPT_RETRY_DELAY] > 0)
		return QC_DELAY_RULE;
	return (uint64) Min(most, (int64) WAIT_US << Min(unreadable->attempt - 1, DOUBLINGS_MAX));
}

/*
 * Encode a nack of each unreadable message, which charges it with an attempt, and then of the
 * messages behind it in ordered partitions. Returns false if the lease is gone. State lock.
 */
static bool
unreadable_put_nack(const GiveBack *give, QcSmallPlan *small)
{
	const QlogUnreadable *unreadable = give->unreadable;
	QcWriter	w;

	qc_assert_exclusive(qlog_state);
	if (qc_lease_by_id(qlog_state, give->nack.lease) == NULL)
		return false;
	w = qc_plan_small_writer(small);
	qc_effect_put(&w, QC_EFFECT_NACK, &give->nack, unreadable->n + unreadable->nordered);
	for (uint32 pass = 0; pass < 2; pass++)
	{
		for (uint32 i = 0; i < unreadable->n; i++)
		{
			const QlogUnreadableItem *item = &unreadable->items[i];
			QcNackItem	range = {.partition = item->partition, .first = item->position,
				.count = pass == 0 ? 1 : QC_NACK_REST};

			if (pass == 0 || item->ordered)
				qc_effect_put_item(&w, QC_EFFECT_NACK, &range);
		}
	}
	qc_plan_small_done(small, &w, 1);
	return true;
}

void
qlog_unreadable_give_back(QlogUnreadable *unreadable, const QlogQueue *queue, uint64 lease)
{
	GiveBack	give = {.nack = {.lease = lease, .delay_us = unreadable_delay_us(unreadable, &queue->options)},
		.unreadable = unreadable};
	size_t		size = qc_effect_size(QC_EFFECT_NACK, &give.nack, unreadable->n + unreadable->nordered);
	QcSmallPlan *small = palloc(sizeof(QcSmallPlan));
	uint64		seq;

	qc_plan_small(small, palloc(QC_SMALL_BUFFER(size)), size);
	small->plan.pid = (uint32) MyProcPid;
	qlog_append_begin(&small->plan);
	if (unreadable_put_nack(&give, small))
		qlog_append_sequence(&small->plan);
	seq = qlog_append_end(&small->plan);
	if (seq != 0)
		qlog_write(seq);
}
