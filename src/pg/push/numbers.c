/*
 * numbers.c
 *		Drawing the numbers of messages, and staging the effect that keeps them (numbers.h).
 */
#include "pg/push/numbers.h"

#include <stdatomic.h>

#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/shared/shmem.h"

#define RECENT_QUEUES 64

/* The counter of a queue that this transaction creates, and that the state does not know yet. */
typedef struct OwnCounter
{
	uint64		queue;			/* the key */
	_Atomic uint64_t last;
} OwnCounter;

static HTAB *own_counters;		/* in TopTransactionContext; a restore has thousands */

/* Guesses at the staged effects of queues, by id modulo RECENT_QUEUES. */
static uint32 recent_ops[RECENT_QUEUES];

static void
numbers_forget_own(void *arg)
{
	(void) arg;
	own_counters = NULL;
}

static OwnCounter *
numbers_own_counter(uint64 queue)
{
	static MemoryContextCallback at_end = {.func = numbers_forget_own};
	OwnCounter *counter;
	bool		is_known;

	if (own_counters == NULL)
	{
		HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(OwnCounter), .hcxt = TopTransactionContext};

		own_counters = hash_create("qlog own counters", 8, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
		MemoryContextRegisterResetCallback(TopTransactionContext, &at_end);
	}
	counter = hash_search(own_counters, &queue, HASH_ENTER, &is_known);
	if (!is_known)
		atomic_init(&counter->last, 0);
	return counter;
}

/* Raise a counter to `least`, add `step`, and return the result. */
static uint64
numbers_advance_counter(_Atomic uint64_t *counter, uint64 least, uint64 step)
{
	uint64_t	last = atomic_load(counter);

	while (last < least && !atomic_compare_exchange_weak(counter, &last, least))
		continue;
	return step == 0 ? Max(last, least) : atomic_fetch_add(counter, step) + step;
}

/* Likewise for a queue. If that is gone, so is the push at COMMIT. Takes the state lock, shared. */
static uint64
numbers_advance(uint64 id, bool own, uint64 least, uint64 step)
{
	QcQueue    *queue;
	uint64		last;

	if (own)
		return numbers_advance_counter(&numbers_own_counter(id)->last, least, step);
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	last = queue == NULL ? least + step : numbers_advance_counter(&queue->last_number, least, step);
	qlog_unlock_state();
	return last;
}

/*
 * Let the transaction's entry name this number. An earlier effect is raised in place: it outlives all
 * later pushes, and a rollback to a savepoint leaves it too high at worst. That of a new queue is
 * part of its definition, so that it follows the creation.
 */
static void
numbers_stage(uint64 queue, bool own, uint64 last)
{
	uint32	   *guess = &recent_ops[queue % RECENT_QUEUES];
	const QlogStaged *staged;

	(void) qlog_stage_enter();
	staged = *guess < qlog_stage.nops ? qlog_stage_op(*guess) : NULL;
	if (staged != NULL && staged->effect == QC_EFFECT_NUMBER && qc_load_u64(staged->op.effect + QC_EFFECT_HEAD_SIZE) == queue)
	{
		qc_store_u64(unconstify(uint8 *, staged->op.effect) + QC_EFFECT_HEAD_SIZE + sizeof(uint64), last);
		return;
	}
	qlog_stage_effect(own ? queue : 0, QC_EFFECT_NUMBER, &(QcNumber) {.queue = queue, .last = last});
	*guess = qlog_stage.nops - 1;
}

void
qlog_number_draw(const QlogTarget *target, uint8 id[QC_ID_SIZE])
{
	uint64		number;

	if (!target->numbered)
		return;
	number = numbers_advance(target->queue, target->own, 0, 1);
	if (number > QC_NUMBER_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_SEQUENCE_GENERATOR_LIMIT_EXCEEDED),
				 errmsg("queue has used up its message numbers"),
				 errhint("Create a new queue.")));
	numbers_stage(target->queue, target->own, number);
	qc_id_set_number(id, number);
}

uint64
qlog_number_last(const QlogQueue *queue)
{
	uint64		last = numbers_advance(queue->id, queue->own, 0, 0);

	return Min(last, QC_NUMBER_MAX);
}

void
qlog_number_raise(const QlogQueue *queue, uint64 number)
{
	if (number > QC_NUMBER_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
				 errmsg("message number " UINT64_FORMAT " is out of range", number),
				 errhint("The highest number is " UINT64_FORMAT ".", (uint64) QC_NUMBER_MAX)));
	numbers_stage(queue->id, queue->own, numbers_advance(queue->id, queue->own, number, 0));
}
