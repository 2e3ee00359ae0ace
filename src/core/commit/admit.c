/*
 * admit.c
 *		Admission of a plan: its queues must not be paused, and must have room below max_bytes.
 */
#include "core/commit/admit.h"

#include <assert.h>

#include "core/delivery/volume.h"

/* The total size of an append's records. */
static uint64_t
admit_append_bytes(const QcPlan *plan, const QcPlanAppend *append)
{
	uint64_t	bytes = 0;

	qc_assert(append->record + append->nrecords <= plan->nrecords);
	for (uint32_t r = 0; r < append->nrecords; r++)
		bytes += plan->records[append->record + r].size;
	return bytes;
}

/* The queue and side kind of an append's partition; NULL if this entry creates the partition. */
static QcQueue *
admit_queue_of(QcState *st, const QcPlanAppend *append, uint8_t *side)
{
	QcPartition *partition = qc_partition_by_id(st, append->partition);

	qc_assert_locked(st);
	*side = partition == NULL ? QC_SIDE_NONE : partition->side;
	return partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
}

/*
 * Find the flags and the max_bytes that apply to this plan's messages. If the transaction alters
 * the queue, each message was staged under either the old or the new limits, so the more generous
 * ones apply. The search ends at the first append, because catalog effects come first. Needs the
 * state lock.
 */
static void
admit_limits(const QcPlan *plan, const QcQueue *queue, uint8_t *flags, uint64_t *max_bytes)
{
	QcOptions	options;

	if (plan->defined_by != NULL)
		plan = plan->defined_by;
	*flags = queue->flags;
	*max_bytes = (uint64_t) queue->options.value[QC_OPT_MAX_BYTES];
	if (plan->needs.nalters == 0)
		return;
	for (uint32_t i = 0; i < plan->neffects && plan->effects[i].kind != QC_EFFECT_APPEND; i++)
	{
		const QcEffect *effect = &plan->effects[i];
		const QcQueueAlter *alter = &effect->u.queue_alter;

		if (effect->kind != QC_EFFECT_QUEUE_ALTER || alter->queue != queue->id ||
			qc_options_get(alter->options.bytes, alter->options.len, &options, NULL) != QC_OK)
			continue;
		*flags &= alter->flags;
		if ((uint64_t) options.value[QC_OPT_MAX_BYTES] > *max_bytes)
			*max_bytes = (uint64_t) options.value[QC_OPT_MAX_BYTES];
	}
}

uint32_t
qc_estimate_place(QcPlanEstimate *const *estimates, uint32_t n, uint64_t queue)
{
	uint32_t	low = 0;

	for (uint32_t high = n; low < high;)
	{
		uint32_t	middle = (low + high) / 2;

		if (estimates[middle]->queue < queue)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* The estimate that the plan's transaction has for a queue, or NULL. */
static QcPlanEstimate *
admit_estimate(const QcPlan *plan, const QcQueue *queue)
{
	uint32_t	at = qc_estimate_place(plan->estimates, plan->nestimates, queue->id);

	return at < plan->nestimates && plan->estimates[at]->queue == queue->id ? plan->estimates[at] : NULL;
}

QcStatus
qc_volume_check(const QcState *st, const QcQueue *queue, uint64_t max_bytes, uint64_t bytes, uint64_t uncounted, QcError *err)
{
	qc_assert_locked(st);
	if (max_bytes == QC_FOREVER || qc_volume_queue(st, queue) + bytes <= max_bytes + uncounted)
		return QC_OK;
	return qc_error_set(err, QC_OVERFLOW, "queue \"%.*s\" would hold more than its max_bytes, %llu",
						(int) queue->name_len, qc_name_at(st, queue->name), (unsigned long long) max_bytes);
}

/* Check that the queue is not paused and has room for new bytes. Needs the exclusive state lock. */
static QcStatus
admit_bytes(QcState *st, const QcPlan *plan, const QcQueue *queue, uint64_t bytes, QcError *err)
{
	int			name_len = queue->name_len;
	const char *name = qc_name_at(st, queue->name);
	const QcPlanEstimate *estimate = admit_estimate(plan, queue);
	uint64_t	uncounted = 0;
	uint8_t		flags;
	uint64_t	max_bytes;

	qc_assert_locked(st);
	for (uint32_t i = 0; i < plan->nexempt; i++)
		if (plan->exempt[i] == queue->id)
			return QC_OK;
	admit_limits(plan, queue, &flags, &max_bytes);
	if (flags & QC_QUEUE_NO_PUSH)
		return qc_error_set(err, QC_PAUSED, "queue \"%.*s\" is paused", name_len, name);

	/* The later parts of a large transaction find the queue that its first part has created. */
	if (queue->state == QC_QUEUE_CREATING)
		return QC_OK;
	if (estimate != NULL && estimate->credited + bytes > estimate->bytes)
		uncounted = estimate->credited + bytes - estimate->bytes;
	return qc_volume_check(st, queue, max_bytes, bytes, uncounted, err);
}

/*
 * Return the credit for the plan's first n appends. The estimates keep their bytes unless the plan was
 * refused, because sequencing returns the credit too. Needs the exclusive state lock.
 */
static void
admit_uncredit(QcState *st, const QcPlan *plan, uint32_t n, bool refused)
{
	qc_assert_exclusive(st);
	qc_assert(n <= plan->nappends);
	for (uint32_t a = 0; a < n; a++)
	{
		uint64_t	bytes = admit_append_bytes(plan, &plan->appends[a]);
		uint8_t		side;
		QcQueue    *queue = admit_queue_of(st, &plan->appends[a], &side);

		if (queue == NULL)
			continue;
		assert(queue->credited_bytes >= bytes);
		queue->credited_bytes -= bytes;
		if (refused && admit_estimate(plan, queue) != NULL)
			admit_estimate(plan, queue)->credited -= bytes;
	}
}

QcStatus
qc_volume_credit(QcState *st, const QcPlan *plan, QcError *err)
{
	qc_assert_exclusive(st);
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		const QcPlanAppend *append = &plan->appends[a];
		uint64_t	bytes = admit_append_bytes(plan, append);
		uint8_t		side;
		QcQueue    *queue = admit_queue_of(st, append, &side);
		QcStatus	status = QC_OK;

		if (queue == NULL)
			continue;
		qc_volume_level(st, queue);
		if (!append->moved && side != QC_SIDE_DEAD)
			status = admit_bytes(st, plan, queue, bytes, err);
		if (status != QC_OK)
		{
			admit_uncredit(st, plan, a, true);
			return status;
		}
		queue->credited_bytes += bytes;
		if (plan->nestimates > 0 && admit_estimate(plan, queue) != NULL)
			admit_estimate(plan, queue)->credited += bytes;
	}
	return QC_OK;
}

void
qc_volume_uncredit(QcState *st, const QcPlan *plan)
{
	admit_uncredit(st, plan, plan->nappends, false);
}
