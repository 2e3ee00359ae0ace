/*
 * picks.c
 *		Sharing a read among the ready partitions (picks.h).
 */
#include "pg/pgmq/picks.h"

#include "miscadmin.h"

#include "pg/log/flush.h"
#include "pg/group/group.h"
#include "pg/shared/shmem.h"

#include "core/format/number.h"

#define NOTED_MAX	1024		/* messages of all picks */
#define RUNS_MAX	32			/* of one pick */

static const QlogName default_group = {"", 0};

/*
 * Count the partitions that could deliver, and return their ids if they are all known and few. Takes the
 * state lock, shared.
 */
static void
picks_list(const PgmqQueue *queue, PgmqOrder order, uint32 wanted, PgmqPicks *plan, uint64 ids[PGMQ_PICKS_MAX])
{
	uint32		enough = order == PGMQ_ROUND_ROBIN ? Max(wanted, PGMQ_PICKS_MAX + 1) : PGMQ_PICKS_MAX + 1;
	const QcGroup *group;
	const QcCursor *cursor;

	qlog_lock_state_shared();
	group = qlog_group_in_state(queue->queue.id, default_group);
	cursor = group == NULL ? NULL : QC_AT(qlog_state, QcCursor, group->ready.head);
	for (uint32 steps = 0; cursor != NULL && plan->ready < enough && steps < QC_POP_HELD_UP_MAX; steps++)
	{
		if (order == PGMQ_BY_ID || !qc_cursor_held_up(qlog_state, cursor))
		{
			if (plan->ready < PGMQ_PICKS_MAX)
				ids[plan->ready] = QC_AT(qlog_state, QcPartition, cursor->partition)->id;
			plan->ready++;
		}
		cursor = QC_AT(qlog_state, QcCursor, cursor->ready.next);
	}
	if (cursor != NULL && order != PGMQ_BY_ID)
		plan->tries += (uint32) ((group->nleased + group->nwaiting) / QC_POP_HELD_UP_MAX);
	if (group != NULL && cursor == NULL && group->backlogs.head == 0 && plan->ready > 1 && plan->ready <= PGMQ_PICKS_MAX)
		plan->n = plan->ready;
	qlog_unlock_state();
}

/*
 * Note the name of a partition and up to request.batch of its next messages. The caller holds the state lock.
 * Returns false if a locked message was in the way (pg/pop/pop_locked.h).
 */
static bool
picks_note(PgmqPick *pick, QcPopRequest request, QlogPassing *passing)
{
	QcRun		runs[RUNS_MAX];
	uint32		nruns;
	QcRef		hint = 0;
	bool		again;

	pick->name.len = request.partition->name_len;
	memcpy(pick->name.text, qc_name_at(qlog_state, request.partition->name), pick->name.len);
	(void) qlog_passing_choose(passing, &request, runs, RUNS_MAX, &nruns, &again);
	pick->nlocs = 0;
	for (const QcRun *run = runs; run < runs + nruns; run++)
		for (uint32 i = 0; i < run->count; i++)
			qlog_locate(request.partition, run->first + i, 0, &hint, &pick->locs[pick->nlocs++]);
	return !again;
}

/* Read the number of the pick's first message beyond its quota. The pop deals with an unreadable one. */
static void
picks_read_number(PgmqPick *pick)
{
	QcMessage	message;
	int64		created_at;
	QcError		ignored;

	if (pick->quota == pick->nlocs)
		pick->number = PG_UINT64_MAX;
	else
		pick->number = qlog_fetch_try(&pick->locs[pick->quota], &message, &created_at, &ignored) == QC_OK ? qc_id_number(message.id) : 0;
}

static int
picks_compare(const void *a, const void *b)
{
	uint64		x = ((const PgmqPick *) a)->number;
	uint64		y = ((const PgmqPick *) b)->number;

	return (x > y) - (x < y);
}

/* Give the lowest numbers to the read, whichever picks they are in. */
static void
picks_merge(PgmqPicks *plan, uint32 wanted)
{
	while (wanted > 0)
	{
		PgmqPick   *lowest = plan->picks;

		for (PgmqPick *pick = plan->picks; pick < plan->picks + plan->n; pick++)
			lowest = pick->number < lowest->number ? pick : lowest;
		if (lowest->quota == lowest->nlocs)
			return;
		lowest->quota++;
		if (--wanted > 0)
			picks_read_number(lowest);
	}
}

/* Give each pick one message in every round. */
static void
picks_deal(PgmqPicks *plan, uint32 wanted)
{
	for (uint32 before = 0; wanted > 0 && wanted != before;)
	{
		before = wanted;
		for (PgmqPick *pick = plan->picks; pick < plan->picks + plan->n && wanted > 0; pick++)
		{
			wanted -= pick->quota < pick->nlocs;
			pick->quota += pick->quota < pick->nlocs;
		}
	}
}

PgmqPicks
qlog_pgmq_picks(const PgmqQueue *queue, PgmqOrder order, uint32 wanted)
{
	PgmqPicks	plan = {.tries = 1};
	uint64		ids[PGMQ_PICKS_MAX];
	QcPopRequest request = {.batch = 1, .look = true, .in_order = order != PGMQ_BY_ID};
	QlogPassing passing = {0};
	uint64		seq;

	picks_list(queue, order, wanted, &plan, ids);
	if (plan.n == 0)
		return plan;
	if (order == PGMQ_BY_ID || order == PGMQ_ROUND_ROBIN)
		request.batch = Min(wanted, NOTED_MAX / plan.n);
	plan.picks = palloc0(plan.n * sizeof(PgmqPick));
	for (uint32 i = 0; i < plan.n; i++)
		plan.picks[i].locs = palloc(request.batch * sizeof(QlogLocation));
	qlog_passing_begin(&passing);
	for (uint32 noted = 0;; qlog_passing_log(&passing))
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state();
		request.queue = qc_queue_by_id(qlog_state, queue->queue.id);
		request.group = qlog_group_in_state(queue->queue.id, default_group);
		for (; noted < plan.n; noted++)
		{
			request.partition = request.group == NULL ? NULL : qc_resident_by_id(qlog_state, ids[noted]);
			if (request.partition != NULL && !picks_note(&plan.picks[noted], request, &passing))
				break;
		}
		seq = qlog_state->seq;
		qlog_unlock_state();
		if (noted == plan.n)
			break;
	}
	qlog_write(seq);
	for (uint32 i = 0; i < plan.n; i++)
		picks_read_number(&plan.picks[i]);
	qsort(plan.picks, plan.n, sizeof(PgmqPick), picks_compare);
	if (order == PGMQ_BY_ID)
		picks_merge(&plan, wanted);
	else if (order == PGMQ_ROUND_ROBIN)
		picks_deal(&plan, wanted);
	for (uint32 i = 0; i < plan.n && (order == PGMQ_BY_GROUP || order == PGMQ_HEADS); i++)
		plan.picks[i].quota = plan.picks[i].nlocs == 0 ? 0 : order == PGMQ_HEADS ? 1 : wanted;
	return plan;
}
