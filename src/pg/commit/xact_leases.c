/*
 * xact_leases.c
 *		Leases of the current transaction and the credit that ends them.
 */
#include "pg/commit/xact_leases.h"

#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "pg/commit/append.h"
#include "pg/commit/arena.h"
#include "pg/commit/blame.h"

#define AWAIT_MS_MAX	50		/* between two looks at a pinned lease */
#define LEASES_FIRST 4			/* of a subtransaction's first credit */
#define LEASES_MAX	1024		/* of one credit, which is used up under one hold of the state lock */
#define MESSAGES_MAX 1000		/* a credit takes no further lease once it covers so many messages */

typedef struct Hold
{
	QcSmallPlan small;
	uint32		max;
	uint32		n;
	uint32		delivered;		/* messages of all its leases when they were taken */
	uint64	   *leases;			/* max of them */
	uint32	   *messages;		/* held by each of them at the end */
	uint8	   *buffer;
} Hold;

/* How leases end. */
typedef struct End
{
	bool		commit;
	uint8		reason;			/* QC_RELEASE_*, otherwise */
	bool		batch;			/* several messages come back together */
} End;

static Hold **holds;
static uint32 nholds;
static uint32 maxholds;

/* ROLLBACK has been said since the last pop: all levels of the transaction are about to end, the innermost one first. */
static bool ending;
static bool ending_batch;		/* ... and gave or give several messages back */

uint32
qlog_xact_leases_count(void)
{
	return nholds;
}

/* Bytes of the effect that ends one lease, whichever it will be. */
static size_t
effect_max(void)
{
	QcRelease	release = {0};

	return qc_effect_size(QC_EFFECT_RELEASE, &release, 0);
}

/* A credit for this many leases, taken. */
static Hold *
make_hold(uint32 max)
{
	MemoryContext context = qlog_stage_context();
	Hold	   *hold = MemoryContextAllocZero(context, sizeof(Hold));
	size_t		room = max * effect_max();

	hold->max = max;
	hold->leases = MemoryContextAlloc(context, max * sizeof(uint64));
	hold->messages = MemoryContextAlloc(context, max * sizeof(uint32));
	hold->buffer = MemoryContextAlloc(context, QC_SMALL_BUFFER(room));
	qc_plan_small(&hold->small, hold->buffer, room);
	qlog_append_prepare(&hold->small.plan);
	return hold;
}

static void
drop_hold(Hold *hold)
{
	pfree(hold->leases);
	pfree(hold->messages);
	pfree(hold->buffer);
	pfree(hold);
}

void
qlog_xact_leases_prepare(uint32 below)
{
	uint32		from;
	uint32		n = 0;
	uint32		delivered = 0;
	Hold	   *hold;

	ending = ending_batch = false;
	if (nholds > below && holds[nholds - 1]->n < holds[nholds - 1]->max &&
		holds[nholds - 1]->delivered < MESSAGES_MAX)
		return;
	if (holds == NULL)
	{
		holds = MemoryContextAlloc(qlog_stage_context(), LEASES_FIRST * sizeof(Hold *));
		maxholds = LEASES_FIRST;
	}
	if (nholds == maxholds)
	{
		holds = repalloc(holds, maxholds * 2 * sizeof(Hold *));
		maxholds *= 2;
	}

	/* A larger credit takes the place of this subtransaction's last ones, which are used up. */
	for (from = nholds; from > below && n + holds[from - 1]->n <= LEASES_MAX / 2 &&
		 delivered + holds[from - 1]->delivered < MESSAGES_MAX; from--)
	{
		n += holds[from - 1]->n;
		delivered += holds[from - 1]->delivered;
	}
	hold = make_hold(Max(n * 2, LEASES_FIRST));
	hold->delivered = delivered;
	for (uint32 i = from; i < nholds; i++)
	{
		memcpy(hold->leases + hold->n, holds[i]->leases, holds[i]->n * sizeof(uint64));
		hold->n += holds[i]->n;
		qlog_append_cancel(&holds[i]->small.plan);
		drop_hold(holds[i]);
	}
	holds[from] = hold;
	nholds = from + 1;
}

void
qlog_xact_leases_add(uint64 lease, uint32 messages)
{
	Hold	   *hold = holds[nholds - 1];

	Assert(hold->n < hold->max);
	hold->leases[hold->n++] = lease;
	hold->delivered += messages;
}

/* Keep only leases that exist, and note what they hold: acknowledged ones have ended. */
static void
forget_ended(Hold *hold)
{
	uint32		n = 0;

	qlog_lock_state();
	for (uint32 i = 0; i < hold->n; i++)
	{
		const QcLease *lease = qc_lease_by_id(qlog_state, hold->leases[i]);

		if (lease == NULL)
			continue;
		hold->messages[n] = lease->nflights;
		hold->leases[n++] = hold->leases[i];
	}
	qlog_unlock_state();
	hold->n = n;
}

/* Log the end of the hold's leases, which all exist: one entry. */
static void
end_hold(Hold *hold, const End *end)
{
	QcWriter	w;

	if (hold->n == 0)
	{
		qlog_append_cancel(&hold->small.plan);
		return;
	}
	w = qc_plan_small_writer(&hold->small);
	for (uint32 i = 0; i < hold->n; i++)
	{
		QcPopCommit pop_commit = {.lease = hold->leases[i]};
		QcRelease	release = {.lease = hold->leases[i], .delay_us = QC_DELAY_RULE,
			.reason = end->reason, .messages = hold->messages[i], .batch = end->batch};

		if (end->commit)
			qc_effect_put(&w, QC_EFFECT_POP_COMMIT, &pop_commit, 0);
		else
			qc_effect_put(&w, QC_EFFECT_RELEASE, &release, 0);
	}
	qc_plan_small_done(&hold->small, &w, hold->n);
	(void) qlog_append(&hold->small.plan);
}

void
qlog_xact_leases_ending(void)
{
	ending = true;
	ending_batch = false;
}

/* Do several messages come back together, of the holds from this one on?  Those of leases that exist are noted. */
static bool
is_batch(uint32 from)
{
	uint64		messages = 0;

	for (uint32 i = from; i < nholds; i++)
	{
		forget_ended(holds[i]);
		for (uint32 k = 0; k < holds[i]->n; k++)
			messages += holds[i]->messages[k];
	}
	return messages > 1;
}

/* Nothing can be raised here; an interrupt would leave the rest unreleased. */
void
qlog_xact_leases_abort(uint32 from)
{
	End			end = {.commit = false};

	if (nholds <= from)
		return;
	HOLD_INTERRUPTS();
	end.reason = qlog_blame();
	end.batch = is_batch(ending || proc_exit_inprogress ? 0 : from) || ending_batch;
	ending_batch = end.batch && (ending || proc_exit_inprogress);
	while (nholds > from)
	{
		end_hold(holds[nholds - 1], &end);
		if (nholds > from + 1 && holds[nholds - 1]->delivered >= MESSAGES_MAX / 2)
			qlog_yield_state();
		drop_hold(holds[nholds - 1]);
		nholds--;
	}
	RESUME_INTERRUPTS();
}

void
qlog_xact_leases_commit(void)
{
	End			end = {.commit = true};

	while (nholds > 0)
	{
		forget_ended(holds[nholds - 1]);
		end_hold(holds[nholds - 1], &end);
		nholds--;
	}
}

void
qlog_xact_leases_forget(void)
{
	Assert(nholds == 0);
	holds = NULL;
	maxholds = 0;
}

bool
qlog_lease_pinned(uint64 id)
{
	const QcLease *lease = qc_lease_by_id(qlog_state, id);

	return lease != NULL && lease->pin_seq != 0;
}

/* This wait is rare and mostly lasts one sync, so it polls: commits need not look for anybody to wake. */
void
qlog_lease_await(uint64 id)
{
	bool		pinned = true;

	for (long ms = 1; pinned; ms = Min(ms + 1, AWAIT_MS_MAX))
	{
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		pinned = qlog_lease_pinned(id);
		qlog_unlock_state();
	}
}
