/*
 * admit.c
 *		Admission of a plan: its queues must not be paused, and must have room below max_bytes.
 */
#include "core/commit/admit.h"

#include <assert.h>

#include "core/delivery/volume.h"

/* Bytes of an append, all records. */
static uint64_t
append_bytes(const QcPlan *plan, const QcPlanAppend *append)
{
	uint64_t	bytes = 0;

	for (uint32_t r = 0; r < append->nrecords; r++)
		bytes += plan->records[append->record + r].size;
	return bytes;
}

/* The partition's queue; NULL for one that this very entry makes. */
static QcQueue *
queue_of(QcState *st, const QcPlanAppend *append, uint8_t *side)
{
	QcPartition *partition = qc_partition_by_id(st, append->partition);

	*side = partition == NULL ? QC_SIDE_NONE : partition->side;
	return partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
}

/*
 * What counts for the queue's messages in this entry: its flags and max_bytes.  Where its transaction changes them, each
 * message was let in under the old ones or the new ones when it was staged: the more generous count.  Effects on the
 * catalog stand first.
 */
static void
limits_of(const QcPlan *plan, const QcQueue *queue, uint8_t *flags, uint64_t *max_bytes)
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

/* May so many bytes enter the queue from outside? */
static QcStatus
admit(QcState *st, const QcPlan *plan, const QcQueue *queue, uint64_t bytes, QcError *err)
{
	int			name_len = queue->name_len;
	const char *name = qc_name_at(st, queue->name);
	uint8_t		flags;
	uint64_t	max_bytes;

	limits_of(plan, queue, &flags, &max_bytes);
	if (flags & QC_QUEUE_NO_PUSH)
		return qc_error_set(err, QC_PAUSED, "queue \"%.*s\" is paused", name_len, name);
	if (qc_volume_queue(st, queue) + bytes > max_bytes)
		return qc_error_set(err, QC_OVERFLOW,
							"queue \"%.*s\" would hold more than its max_bytes, %llu",
							name_len, name, (unsigned long long) max_bytes);
	return QC_OK;
}

/* Take back the promises for the plan's first n appends. */
static void
uncredit(QcState *st, const QcPlan *plan, uint32_t n)
{
	for (uint32_t a = 0; a < n; a++)
	{
		uint64_t	bytes = append_bytes(plan, &plan->appends[a]);
		uint8_t		side;
		QcQueue    *queue = queue_of(st, &plan->appends[a], &side);

		if (queue == NULL)
			continue;
		assert(queue->credited_bytes >= bytes);
		queue->credited_bytes -= bytes;
	}
}

QcStatus
qc_volume_credit(QcState *st, const QcPlan *plan, QcError *err)
{
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		const QcPlanAppend *append = &plan->appends[a];
		uint64_t	bytes = append_bytes(plan, append);
		uint8_t		side;
		QcQueue    *queue = queue_of(st, append, &side);
		QcStatus	status = QC_OK;

		if (queue == NULL)
			continue;
		qc_volume_level(st, queue);
		if (!append->moved && side != QC_SIDE_DEAD)
			status = admit(st, plan, queue, bytes, err);
		if (status != QC_OK)
		{
			uncredit(st, plan, a);
			return status;
		}
		queue->credited_bytes += bytes;
	}
	return QC_OK;
}

void
qc_volume_uncredit(QcState *st, const QcPlan *plan)
{
	uncredit(st, plan, plan->nappends);
}
