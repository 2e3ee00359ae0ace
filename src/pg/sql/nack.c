/*
 * nack.c
 *		queue_nack, queue_release, queue_renew: answers that take effect at once, and stay when the transaction rolls back.
 *
 * Each is an entry of its own; the lease is checked again under the same hold of the state lock that reserves it.
 * If another transaction is committing an answer to the lease, the call waits for the outcome and begins anew.
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/partition.h"
#include "pg/commit/append.h"
#include "pg/commit/flush.h"
#include "pg/commit/stage.h"
#include "pg/commit/xact_leases.h"
#include "pg/message/dead_letter.h"
#include "pg/message/lease.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

/* Arguments. */
enum
{
	ARG_LEASE_ID,
	ARG_MESSAGE_IDS,
	ARG_RETRY_AFTER,			/* delay of queue_release */
	ARG_REASON,
	ARG_LEASE = 1				/* of queue_renew */
};

PG_FUNCTION_INFO_V1(queue_nack);
PG_FUNCTION_INFO_V1(queue_release);
PG_FUNCTION_INFO_V1(queue_renew);

/* One answer on its way. */
typedef struct Answer
{
	uint64		lease;
	bool		pinned;			/* out: somebody's commit acknowledges from it */
	uint32		nflights;			/* out: of the lease, before; then how many it has lost */
	int64		at;				/* out: the entry's time */

	/* nack */
	QcNack		nack;
	const QcAckItem *ranges;
	uint32		nranges;
	uint32		held;			/* messages of the lease when it was looked at */
	bool		ordered;		/* option of the queue then */
	QlogLetters *letters;			/* those that have come back once too often; NULL = none */

	/* renew */
	QcRenew		renew;
} Answer;

/* The lease when it can be answered now.  State lock. */
static QcLease *
answerable(Answer *answer)
{
	QcLease    *lease = qc_lease_by_id(qlog_state, answer->lease);

	if (lease == NULL || lease->nflights == 0 || !qlog_lease_mine(lease, (uint32) MyProcPid))
		return NULL;
	answer->pinned = lease->pin_seq != 0;
	answer->nflights = lease->nflights;
	return answer->pinned ? NULL : lease;
}

/* Encode the nack; false if the lease cannot be answered now.  State lock. */
static bool
choose_nack(Answer *answer, QcSmallPlan *small)
{
	QcWriter	w;

	if (answerable(answer) == NULL)
		return false;
	w = qc_plan_small_writer(small);
	qc_effect_put(&w, QC_EFFECT_NACK, &answer->nack, answer->nranges);
	for (uint32 i = 0; i < answer->nranges; i++)
	{
		QcPartition *partition = qc_partition_by_id(qlog_state, answer->ranges[i].partition);
		QcNackItem	item = {.partition = answer->ranges[i].partition,
			.first = answer->ranges[i].first, .count = answer->ranges[i].count};

		/* In order: nothing behind a message that comes again may stay with the consumer. */
		if (partition != NULL && qc_partition_ordered(qlog_state, partition))
			item.count = QC_NACK_REST;
		qc_effect_put_item(&w, QC_EFFECT_NACK, &item);
	}
	qc_plan_small_done(small, &w, 1);
	return true;
}

/* Encode the renewal; false if the lease cannot be answered now.  State lock. */
static bool
choose_renew(Answer *answer, QcSmallPlan *small)
{
	QcWriter	w;

	if (answerable(answer) == NULL)
		return false;
	w = qc_plan_small_writer(small);
	qc_effect_put(&w, QC_EFFECT_RENEW, &answer->renew, 0);
	qc_plan_small_done(small, &w, 1);
	return true;
}

/* Reserve the answer, and note its time and how many messages the lease has lost by it.  State lock. */
static void
nack_reserve(Answer *answer, QcPlan *plan)
{
	QcLease    *lease;

	qlog_append_sequence(plan);
	lease = qc_lease_by_id(qlog_state, answer->lease);
	answer->at = plan->created_at;
	answer->nflights -= lease == NULL ? 0 : lease->nflights;
}

/* Log the answer and write it out.	 false = the lease is gone, or pinned. */
static bool
submit(Answer *answer, size_t effect_size, bool (*choose) (Answer *, QcSmallPlan *))
{
	QcSmallPlan *small = palloc(sizeof(QcSmallPlan));
	uint64		seq;

	qc_plan_small(small, MemoryContextAllocHuge(CurrentMemoryContext, QC_SMALL_BUFFER(effect_size)),
				  effect_size);
	small->plan.pid = (uint32) MyProcPid;
	qlog_append_begin(&small->plan);
	if (choose(answer, small))
		nack_reserve(answer, &small->plan);
	seq = qlog_append_end(&small->plan);
	if (seq == 0)
		return false;
	qlog_write(seq);
	return true;
}

/* If the answer has failed because the lease was pinned, wait for that commit and return true: try again. */
static bool
nack_waited(Answer *answer)
{
	if (!answer->pinned)
		return false;

	/* This raises if our own transaction is committing, which would wait for itself. */
	(void) qlog_stage_enter();
	qlog_lease_await(answer->lease);
	answer->pinned = false;
	return true;
}

/* Is the partition delivered in order, as far as the lease's queue was known then? */
static bool
is_ordered(const Answer *answer, const QlogLease *lease, uint64 partition)
{
	return answer->ordered || partition != lease->queue.default_partition;
}

/*
 * Note the messages of which this was one attempt too many.	In an ordered partition only the lowest one is charged.
 * State lock.
 */
static void
note_letters(Answer *answer, const QlogLease *lease)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, lease->queue.id);
	QcGroup    *group = queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, lease->group);
	uint64		last = 0;

	if (group == NULL)
		return;
	answer->ordered = queue->options.value[QC_OPT_ORDERED] != 0;
	qlog_letters_begin(answer->letters, queue, group);
	for (uint32 i = 0; i < lease->nlocs && answer->letters->n < QLOG_LETTERS_MAX; i++)
	{
		const QlogLocation *loc = &lease->locs[i];
		QcPartition *partition = qc_partition_by_id(qlog_state, loc->partition);
		bool		behind = loc->partition == last && is_ordered(answer, lease, last);
		QcRef		hint = 0;

		last = loc->partition;

		if (partition != NULL && !behind && qc_queue_exhausted(queue, loc->attempt))
			qlog_letters_add(answer->letters, partition, loc->position, loc->attempt,
							QC_DEAD_NACKED, &hint);
	}
}

/* Is the lease as it was looked at, and can what was noted die?	State lock. */
static bool
still_answerable(Answer *answer)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, answer->letters->queue);

	if (answerable(answer) == NULL || answer->nflights != answer->held ||
		!qlog_letters_still_due(answer->letters) ||
		(queue->options.value[QC_OPT_ORDERED] != 0) != answer->ordered)
		return false;
	for (uint32 i = 0; i < answer->letters->n; i++)
	{
		if (!qc_queue_exhausted(queue, answer->letters->exhausted[i].loc.attempt))
			return false;
	}
	return true;
}

/* The nack as the first operation of an entry. */
static void
put_nack(const Answer *answer, const QlogLease *lease, QcOp *op)
{
	size_t		size = qc_effect_size(QC_EFFECT_NACK, &answer->nack, answer->nranges);
	uint8	   *bytes = MemoryContextAllocHuge(CurrentMemoryContext, size);
	QcWriter	w;

	qc_writer_init(&w, bytes, size);
	qc_effect_put(&w, QC_EFFECT_NACK, &answer->nack, answer->nranges);
	for (uint32 i = 0; i < answer->nranges; i++)
	{
		const QcAckItem *range = &answer->ranges[i];
		QcNackItem	item = {.partition = range->partition, .first = range->first,
			.count = is_ordered(answer, lease, range->partition) ? QC_NACK_REST : range->count};

		qc_effect_put_item(&w, QC_EFFECT_NACK, &item);
	}
	*op = (QcOp)
	{
		.kind = QC_OP_EFFECT, .effect = bytes, .effect_len = size
	};
}

/*
 * Is there a side queue for the letters, if they are kept?  The first one of a group makes it, unless that could fail for lack of
 * something: giving messages back must not fail for that.
 */
static bool
have_side(QlogLetters *letters, const QlogLease *lease)
{
	bool		room;

	if (!letters->keep || letters->side != 0)
		return true;
	qlog_lock_state();
	room = qc_mem_credit(&qlog_state->mem, QC_CLASS_PARTITION, 1, QC_URGENCY_DELIVERS);
	if (room)
		qc_mem_uncredit(&qlog_state->mem, QC_CLASS_PARTITION, 1);
	qlog_unlock_state();
	return room && pg_atomic_read_u32(&qlog_shared->store_full) == 0 &&
		qlog_dead_side(MyDatabaseId, letters->queue, lease->queue_name, letters->group, false,
					   &letters->side);
}

/*
 * Give the messages back and send those to the dead letters that have come back too often, in one entry, with the reason
 * that the consumer gives.	false = there are none, or it cannot be done here and now: then they are only given back,
 * and the timer worker sends them.
 */
static bool
nack_with_letters(Answer *answer, const QlogLease *lease)
{
	QcOp	   *ops = palloc((QLOG_LETTERS_MAX + 1) * sizeof(QcOp));
	QcPlan	   *plan = palloc(sizeof(QcPlan));
	QcError		err;

	answer->letters = palloc(sizeof(QlogLetters));
	answer->letters->n = 0;
	qlog_lock_state();
	note_letters(answer, lease);
	qlog_unlock_state();
	if (answer->letters->n == 0 || !have_side(answer->letters, lease))
		return false;
	answer->letters->reason = answer->nack.reason;
	put_nack(answer, lease, &ops[0]);
	if (qlog_letters_ops(answer->letters, ops + 1, &err) != QC_OK ||
		qlog_plan_build(plan, ops, answer->letters->n + 1, 0, 0, &err) != QC_OK)
		return false;
	plan->immediate = true;
	plan->pid = (uint32) MyProcPid;
	if (qlog_append_try_begin(plan, &err) != QC_OK)
		return false;
	if (still_answerable(answer))
		nack_reserve(answer, plan);
	if (qlog_append_end(plan) == 0)
		return false;
	qlog_write(plan->seq);
	return true;
}

/*
 * In an ordered partition what is given back takes everything of the lease behind it along.	What this transaction acknowledges
 * there could not commit then, so it is refused now.	An ordering that is switched on meanwhile is found at COMMIT.
 */
static void
refuse_taken_along(const Answer *answer, const QlogLease *lease)
{
	bool		ordered = lease->queue.options.value[QC_OPT_ORDERED] != 0;

	for (uint32 i = 0; i < answer->nranges; i++)
	{
		const QcAckItem *range = &answer->ranges[i];
		uint64		behind;

		if ((i > 0 && range[-1].partition == range->partition) ||
			(!ordered && range->partition == lease->queue.default_partition))
			continue;
		CHECK_FOR_INTERRUPTS();
		behind = qlog_stage_done_behind(answer->lease, range->partition, range->first);
		if (behind != 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("cannot give back position " UINT64_FORMAT " of lease " INT64_FORMAT,
							range->first, (int64) answer->lease),
					 errdetail("Everything of the lease behind it in the partition, which is delivered in order, would go with it, and the transaction has answered position " UINT64_FORMAT ".",
							   behind),
					 errhint("Answer messages of a partition in their order, or roll back to a savepoint from before that answer.")));
	}
}

/* Give the messages back that are named, all without names.  How many; 0 = the lease is gone, or holds none of them. */
static int64
nack_try(FunctionCallInfo fcinfo, Answer *answer)
{
	bool		by_id = qlog_ids_given(fcinfo, ARG_MESSAGE_IDS);
	QlogLease	lease;

	answer->lease = answer->nack.lease = qlog_lease_id(PG_GETARG_DATUM(ARG_LEASE_ID));
	if (!qlog_lease_look(answer->lease, by_id && !qlog_lease_remembered(answer->lease), &lease))
		return 0;
	answer->held = lease.nlocs;
	(void) qlog_lease_select(&lease, by_id, PG_GETARG_DATUM(ARG_MESSAGE_IDS));
	if (lease.nlocs == 0)
		return 0;
	answer->ranges = qlog_lease_ranges(&lease, &answer->nranges);
	refuse_taken_along(answer, &lease);

	/* A delivery that is not charged is nobody's last one. */
	if (answer->nack.spared == 0 && nack_with_letters(answer, &lease))
		return answer->nflights;
	return submit(answer, qc_effect_size(QC_EFFECT_NACK, &answer->nack, answer->nranges), choose_nack) ?
		answer->nflights : 0;
}

/* The same, once no other transaction is committing an answer to the lease. */
static int64
give_back(FunctionCallInfo fcinfo, Answer *answer)
{
	int64		count;

	do
	{
		count = nack_try(fcinfo, answer);
	} while (nack_waited(answer));
	return count;
}

/* How long what is given back waits. */
static uint64
wait_us(Datum interval, const char *what)
{
	return (uint64) qlog_interval_us(DatumGetIntervalP(interval), what, 0, 365 * QC_DAY);
}

Datum
queue_nack(PG_FUNCTION_ARGS)
{
	Answer		answer = {0};

	qlog_enter("queue_nack()");
	qlog_require(fcinfo, ARG_LEASE_ID, "lease_id");
	answer.nack.delay_us = PG_ARGISNULL(ARG_RETRY_AFTER) ? QC_DELAY_RULE :
		wait_us(PG_GETARG_DATUM(ARG_RETRY_AFTER), "retry_after");
	if (!PG_ARGISNULL(ARG_REASON))
		answer.nack.reason = qlog_reason(PG_GETARG_DATUM(ARG_REASON));
	PG_RETURN_INT64(give_back(fcinfo, &answer));
}

Datum
queue_release(PG_FUNCTION_ARGS)
{
	Answer		answer = {.nack.spared = 1};

	qlog_enter("queue_release()");
	qlog_require(fcinfo, ARG_LEASE_ID, "lease_id");
	if (!PG_ARGISNULL(ARG_RETRY_AFTER))
		answer.nack.delay_us = wait_us(PG_GETARG_DATUM(ARG_RETRY_AFTER), "delay");
	PG_RETURN_INT64(give_back(fcinfo, &answer));
}

Datum
queue_renew(PG_FUNCTION_ARGS)
{
	Answer		answer = {0};
	QlogLease	lease;
	int64		lease_us = 0;

	qlog_enter("queue_renew()");
	qlog_require(fcinfo, ARG_LEASE_ID, "lease_id");
	if (!PG_ARGISNULL(ARG_LEASE))
		lease_us = qlog_lease_us(PG_GETARG_INTERVAL_P(ARG_LEASE));
	answer.lease = answer.renew.lease = qlog_lease_id(PG_GETARG_DATUM(ARG_LEASE_ID));
	if (!qlog_lease_look(answer.lease, false, &lease))
		PG_RETURN_NULL();
	if (PG_ARGISNULL(ARG_LEASE))
		lease_us = lease.queue.options.value[QC_OPT_LEASE];
	answer.renew.lease_us = (uint64) lease_us;
	while (!submit(&answer, qc_effect_size(QC_EFFECT_RENEW, &answer.renew, 0), choose_renew))
	{
		if (!nack_waited(&answer))
			PG_RETURN_NULL();
	}
	PG_RETURN_TIMESTAMPTZ(qlog_timestamptz(answer.at + lease_us));
}
