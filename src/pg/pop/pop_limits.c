/*
 * pop_limits.c
 *		A pop under the limits of its queue (pop_limits.h).
 *
 * A token goes back only to a bucket that has not changed since the pop took it (core/delivery/rate.h).
 */
#include "pg/pop/pop_limits.h"

#include "pg/base/times.h"
#include "pg/group/group.h"
#include "pg/shared/shmem.h"

#include "core/state/walk.h"

bool
qlog_pop_fit_limits(Pop *pop, QcPopRequest *request)
{
	int64		now = qlog_monotonic();
	uint32		allowed;

	/*
	 * A partition's token is there at its time, and a back-off ends then, even if the timer worker
	 * is late.
	 */
	if (qc_partition_rate_limited(&request->queue->options) || request->group->allowance.backs_off)
		qc_rate_run(qlog_state, now);
	allowed = qc_pop_allowance(qlog_state, request->group, pop->returning, now);

	/*
	 * The slices of a lease are returned together, so later ones get none of the tokens that came
	 * after the first.
	 */
	if (pop->taken == 0)
	{
		pop->limits_at = now;
		pop->allowed = allowed;
	}

	/* A limit that was set between two slices ends the lease. */
	if (pop->limits_at == 0 || pop->taken >= pop->allowed)
		return false;
	request->limits_at = pop->limits_at;
	request->batch = Min(request->batch, Min(allowed, pop->allowed - pop->taken));
	return request->batch > 0;
}

void
qlog_pop_note_tokens(Pop *pop, const QcGroup *group, uint32 added)
{
	pop->left_at = group->allowance.next_ns;
	pop->refundable = pop->left_at != 0 ? added : 0;
	if (pop->tokens == NULL)
		return;

	/* If this slice goes on in the last one's partition, it has changed that bucket. */
	if (pop->ntokens > 0 && pop->tokens[pop->ntokens - 1].partition == pop->runs[0].partition)
		pop->ntokens--;
	for (const QcRun *run = pop->runs; run < pop->runs + pop->nruns; run++)
	{
		if (run == pop->runs || run->partition != run[-1].partition)
		{
			const QcCursor *cursor = qc_cursor_of(qlog_state, qc_resident_by_id(qlog_state, run->partition), group);

			Assert(pop->ntokens < pop->max_partitions);
			pop->tokens[pop->ntokens++] = (PopTokens) {.partition = run->partition, .left_at = cursor->next_ns};
		}
		pop->tokens[pop->ntokens - 1].refundable += run->count;
	}
}

void
qlog_pop_note_unseen(Pop *pop, uint64 partition, uint32 n)
{
	for (uint32 i = 0; i < pop->ntokens; i++)
	{
		PopTokens  *tokens = &pop->tokens[i];

		if (tokens->partition == partition)
		{
			tokens->unseen = Min(tokens->unseen + n, tokens->refundable);
			return;
		}
	}
}

/* Return the pop's group, or NULL if it is gone. The caller holds the state lock. */
static QcGroup *
pop_limits_group(const Pop *pop)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, pop->queue->id);

	return queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, pop->group_id);
}

/* Return the tokens of unseen messages to one partition. The caller holds the state lock exclusively. */
static void
pop_limits_refund_partition(const Pop *pop, PopTokens *tokens)
{
	const QcGroup *group = pop_limits_group(pop);
	const QcPartition *partition = qc_resident_by_id(qlog_state, tokens->partition);
	QcCursor   *cursor = group == NULL || partition == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);

	/* A bucket without a time had no limit at the pop, and gave no tokens. */
	if (cursor != NULL && cursor->next_ns == tokens->left_at && tokens->left_at != 0)
	{
		qc_partition_rate_refund(qlog_state, cursor, tokens->unseen, qlog_monotonic());
		tokens->left_at = cursor->next_ns;
		tokens->refundable -= tokens->unseen;
	}
	tokens->unseen = 0;
}

void
qlog_pop_refund(Pop *pop, uint32 n)
{
	QcGroup    *group;

	if (n == 0 || (pop->refundable == 0 && pop->ntokens == 0))
		return;
	n = Min(n, pop->refundable);
	qlog_lock_state();
	group = pop_limits_group(pop);
	if (n > 0 && group != NULL && group->allowance.next_ns == pop->left_at)
	{
		qc_rate_refund(qlog_state, group, n, qlog_monotonic());
		pop->left_at = group->allowance.next_ns;
		pop->refundable -= n;
	}
	for (uint32 i = 0; i < pop->ntokens; i++)
	{
		if (i > 0 && i % QC_WALK_SLICE == 0)
			qlog_next_slice();
		if (pop->tokens[i].unseen > 0)
			pop_limits_refund_partition(pop, &pop->tokens[i]);
	}
	qlog_unlock_state();
}

uint32
qlog_pop_allowance(const QlogQueue *queue, QlogName group_name)
{
	const QcGroup *group;
	uint32		allowed = PG_UINT32_MAX;

	if (!qc_pop_is_limited(&queue->options))
		return allowed;
	qlog_lock_state_shared();
	group = qlog_group_in_state(queue->id, group_name);
	if (group != NULL)
		allowed = qc_pop_allowance(qlog_state, group, 0, qlog_monotonic());
	qlog_unlock_state();
	return allowed;
}
