/*
 * pop.c
 *		queue_pop: take a lease on a batch of messages and return them.
 *
 * This file reads the arguments, goes round the queues until one delivers (pop_take.h), and forms
 * the rows. The rows are read from the log files without any lock.
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/sources.h"
#include "pg/damage/unreadable.h"
#include "pg/message/group.h"
#include "pg/message/lease.h"
#include "pg/message/pop_take.h"
#include "pg/message/ttl.h"
#include "pg/shared/gate.h"
#include "pg/shared/latency.h"
#include "pg/shared/wait.h"
#include "pg/trace/capture.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_BATCH,
	ARG_CONSUMER_GROUP,
	ARG_PARTITION,
	ARG_WAIT,
	ARG_LEASE,
	ARG_AUTO_ACK,
	ARG_MAX_PARTITIONS,
	ARG_MAX_BYTES,
	ARG_FAIR					/* only with several queues */
};

enum
{
	COLUMN_LEASE_ID = QLOG_COLUMN_COUNT,
	COLUMN_LEASED_UNTIL,
	COLUMN_QUEUE,				/* only with several queues */
	COLUMN_COUNT
};

#define BATCH_MAX 10000			/* messages of one delivery: they are taken in one hold of the
								 * state lock */
#define KEPT_BLOCK (2 * 1024 * 1024)	/* see pop_keep_memory */

PG_FUNCTION_INFO_V1(queue_pop);
PG_FUNCTION_INFO_V1(queue_pop_several);

/* One call of queue_pop. */
typedef struct PopCall
{
	Pop			pop;
	const QlogSource *sources;	/* the queues, in the order given */
	uint8		order[QLOG_WAIT_QUEUES];	/* indexes into sources, in the order of trial */
	uint32		norder;
	bool		fair;			/* shuffle the order for each round */
	bool		auto_ack;
	int64		lease_us;		/* 0 means the option of the queue */
	int64		wait_us;		/* 0 means not to wait */
} PopCall;

/* Check the arguments max_partitions and max_bytes. pop->batch must be set. */
static void
pop_limits(FunctionCallInfo fcinfo, Pop *pop)
{
	int32		partitions = PG_ARGISNULL(ARG_MAX_PARTITIONS) ? PG_INT32_MAX :
		PG_GETARG_INT32(ARG_MAX_PARTITIONS);

	if (partitions < 1)
		qlog_arg_invalid("max_partitions", "It must be at least 1.");
	pop->max_partitions = Min((uint32) partitions, Min(pop->batch, POP_RUNS_MAX));
	if (PG_ARGISNULL(ARG_MAX_BYTES))
		return;
	if (PG_GETARG_INT64(ARG_MAX_BYTES) < 1)
		qlog_arg_invalid("max_bytes", "It must be at least 1.");
	pop->max_bytes = (uint64) PG_GETARG_INT64(ARG_MAX_BYTES);
}

/* Check the arguments that both forms of queue_pop share. */
static void
pop_arguments(FunctionCallInfo fcinfo, PopCall *call)
{
	Pop		   *pop = &call->pop;
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? 1 : PG_GETARG_INT32(ARG_BATCH);

	pop->group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	if (!PG_ARGISNULL(ARG_WAIT))
		call->wait_us = Min(qlog_interval_us(PG_GETARG_INTERVAL_P(ARG_WAIT), "wait", 0, 365 * QC_DAY),
							(int64) qlog_max_pop_wait * 1000);
	if (batch < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	pop->batch = (uint32) Min(Min(batch, BATCH_MAX), qlog_max_leases_per_cursor);
	pop_limits(fcinfo, pop);
	pop->by_partition = !PG_ARGISNULL(ARG_PARTITION);
	if (pop->by_partition)
		pop->partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	call->auto_ack = !PG_ARGISNULL(ARG_AUTO_ACK) && PG_GETARG_BOOL(ARG_AUTO_ACK);
	if (!PG_ARGISNULL(ARG_LEASE))
		call->lease_us = qlog_lease_us(PG_GETARG_INTERVAL_P(ARG_LEASE));
}

/*
 * Put the queues into a random order. Chance needs no memory of earlier pops, so it is fair
 * through a pooler too. A queue that is named twice comes first twice as often.
 */
static void
pop_shuffle(PopCall *call)
{
	for (uint32 i = 1; i < call->norder; i++)
	{
		uint64		k = pg_prng_uint64_range(&pg_global_prng_state, 0, i);
		uint8		moved = call->order[k];

		call->order[k] = call->order[i];
		call->order[i] = moved;
	}
}

/*
 * Try each queue once, and stop at the first that gives a lease. If the pop may wait, it stays
 * listed with each empty queue, so a message that arrives there later in the round wakes it.
 */
static bool
pop_round(PopCall *call)
{
	Pop		   *pop = &call->pop;

	if (call->fair)
		pop_shuffle(call);
	for (uint32 i = 0; i < call->norder; i++)
	{
		const QlogSource *source = &call->sources[call->order[i]];

		pop->name = source->name;
		pop->queue = &source->queue;
		pop->waiter = qlog_waiter(call->order[i]);
		pop->lease_us = call->lease_us != 0 ? call->lease_us :
			source->queue.options.value[QC_OPT_LEASE];
		if (qlog_pop_take(pop))
			return true;
	}
	return false;
}

/*
 * Take a lease, sleeping between rounds for up to call->wait_us. Returns false if nothing arrived
 * in time. An error removes the process from the waiters.
 */
static bool
pop_wait_and_take(PopCall *call)
{
	int64		deadline = qlog_wait_begin(call->wait_us, call->norder);
	volatile bool taken = false;

	PG_TRY();
	{
		for (;;)
		{
			call->pop.may_wait = qlog_monotonic() < deadline;
			taken = pop_round(call);
			if (taken || !call->pop.may_wait)
				break;
			(void) qlog_wait_sleep(deadline);
		}
	}
	PG_CATCH();
	{
		qlog_wait_stop();
		PG_RE_THROW();
	}
	PG_END_TRY();
	return taken;
}

/* Trace the delivery of a sampled message. */
static void
pop_trace(const Pop *pop, const QlogLocation *loc, const PopName *name, const QcMessage *message)
{
	QcTraceEvent event = {.kind = QC_TRACE_DELIVERED, .queue = pop->queue->id, .lease = pop->lease,
		.partition = loc->partition, .position = loc->position, .attempt = loc->attempt};

	event.group_name = (QcStr) {(const uint8 *) pop->group.text, pop->group.len};
	event.partition_name = (QcStr) {(const uint8 *) name->text, name->len};
	qlog_trace_message(event, message);
}

/*
 * Read and emit the leased messages. The emitted ones stay in pop->locs, with their ids in `ids`.
 * Unreadable ones are noted in `unread` and expired ones in `ttl`. A temporary read error is
 * raised. No lock is held.
 *
 * In an ordered partition, nothing after an unreadable message is emitted. Reading goes on there
 * until a message is readable, which is passed over; the rest are skipped without being read.
 */
static void
pop_put_rows(FunctionCallInfo fcinfo, Pop *pop, uint8 *ids, QlogUnreadable *unread, QlogTtl *ttl)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	const PopName *name = pop->names;
	MemoryContext row = AllocSetContextCreate(CurrentMemoryContext, "queue_pop row",
											  ALLOCSET_DEFAULT_SIZES);
	Datum		values[COLUMN_COUNT];
	bool		nulls[COLUMN_COUNT] = {false};
	QlogHistogram waits = {0};
	uint32		n = 0;

	if (rsinfo->setDesc->natts > COLUMN_QUEUE)
		values[COLUMN_QUEUE] = qlog_text_datum(pop->name.text, pop->name.len);
	values[COLUMN_LEASE_ID] = Int64GetDatum((int64) pop->lease);
	values[COLUMN_LEASED_UNTIL] =
		TimestampTzGetDatum(qlog_timestamptz(pop->created_at + pop->lease_us));
	for (uint32 i = 0; i < pop->nlocs; i++)
	{
		const QlogLocation loc = pop->locs[i];
		QcMessage	message;
		int64_t		created_at;
		QcError		err;
		MemoryContext caller;

		CHECK_FOR_INTERRUPTS();
		if (name->partition != loc.partition)
			name++;
		if (qlog_unreadable_skips(unread, &loc))
			continue;
		if (qlog_fetch_try(&loc, &message, &created_at, &err) != QC_OK)
		{
			qlog_unreadable_note(unread, pop->queue, &loc, &err);
			continue;
		}
		if (qlog_unreadable_passes(unread, &loc))
			continue;
		if ((message.flags & QC_FRAME_EXPIRES) != 0 && qlog_ttl_note(ttl, &loc, &message))
			continue;
		caller = MemoryContextSwitchTo(row);
		memcpy(ids + (size_t) n * QC_ID_SIZE, message.id, QC_ID_SIZE);
		qlog_message_row(&loc, &message, created_at, (QlogName) {name->text, name->len}, values,
						 nulls);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(row);
		pop->locs[n++] = loc;
		if (loc.attempt == 1)
			qlog_histogram_add(&waits, pop->created_at - created_at);
		if (qlog_trace_samples(qlog_trace_every(pop->queue), message.id))
			pop_trace(pop, &loc, name, &message);
	}
	MemoryContextDelete(row);
	qlog_latency_delivered(pop->queue->id, &waits);
	pop->nlocs = n;
}

/*
 * Return the leased messages and remember their ids for the answer. Unreadable messages are given
 * back with a warning, or with an error if there are no others.
 */
static void
pop_return_rows(FunctionCallInfo fcinfo, Pop *pop)
{
	uint8	   *ids = palloc(pop->nlocs * QC_ID_SIZE);
	QlogUnreadable unread = {0};
	QlogTtl		ttl = {.queue = pop->queue, .lease = pop->lease, .group = pop->group_id, .max = pop->nlocs};

	pop_put_rows(fcinfo, pop, ids, &unread, &ttl);
	qlog_ttl_finish(&ttl);
	if (qlog_trace_every(pop->queue) != 0)
		qlog_trace_popped(pop->lease);
	if (unread.n > 0)
	{
		qlog_unreadable_give_back(&unread, pop->queue, pop->lease);
		qlog_report(pop->nlocs > 0 ? WARNING : ERROR, &unread.err,
					pop->nlocs > 0 ? "left out what could not be read" :
					"could not read a message");
	}
	qlog_lease_remember(pop->lease, pop->locs, ids, pop->nlocs);
	pfree(ids);
}

/*
 * Take a lease and return its messages, repeating if all of them had expired. Returns false if
 * nothing arrived in time.
 */
static bool
pop_deliver(FunctionCallInfo fcinfo, PopCall *call)
{
	Pop		   *pop = &call->pop;
	int64		deadline = call->wait_us == 0 ? 0 : qlog_monotonic() + call->wait_us;

	for (;;)
	{
		bool		taken = call->wait_us > 0 ? pop_wait_and_take(call) : pop_round(call);

		qlog_wait_finish(QLOG_WAIT_NONE);
		if (!taken)
			return false;
		pop_return_rows(fcinfo, pop);
		if (pop->nlocs > 0)
			return true;
		qlog_ttl_sweep(pop->queue, pop->group_id, pop->by_partition ? pop->runs[0].partition : 0);
		call->wait_us = deadline - qlog_monotonic();
		call->wait_us = Max(call->wait_us, 0);
		pop->may_wait = false;
	}
}

/* Stage an ack of the returned messages, for auto_ack. */
static void
pop_ack_at_commit(const Pop *pop)
{
	QlogLease	lease = {.id = pop->lease, .queue = *pop->queue, .nlocs = pop->nlocs, .locs = pop->locs};
	QcAckItem  *ranges;
	uint32		nranges;

	ranges = qlog_lease_ranges(&lease, &nranges);
	qlog_stage_ack(pop->lease, pop->group_id, ranges, nranges);
	qlog_lease_trace(&lease, QC_TRACE_ACKED, 0, NULL);
}

/*
 * Let this backend keep the memory of a batch for the next one.
 *
 * The rows of a batch live in the executor's memory, which is freed after each statement. glibc
 * returns free memory beyond 128 kB to the kernel, so every pop would fault its pages in again.
 * Once a large block has been freed, glibc keeps up to twice its size (M_MMAP_THRESHOLD in
 * mallopt(3)). Any large sort has the same effect. Unlike mallopt(), this respects the tunables of
 * the administrator and does no harm with another allocator.
 */
static void
pop_keep_memory(void)
{
	static bool done = false;

	if (!done)
		pfree(palloc(KEPT_BLOCK));
	done = true;
}

/* Lease a batch from the first queue that has messages, and return them. */
static Datum
pop_call(FunctionCallInfo fcinfo, bool several)
{
	QlogSource	sources[QLOG_WAIT_QUEUES];
	PopCall		call = {.sources = sources};
	uint32		nsources;

	qlog_enter("queue_pop()");
	qlog_require(fcinfo, ARG_QUEUE, several ? "queues" : "queue");
	pop_arguments(fcinfo, &call);
	call.fair = several && !PG_ARGISNULL(ARG_FAIR) && PG_GETARG_BOOL(ARG_FAIR);
	nsources = qlog_sources_get(PG_GETARG_DATUM(ARG_QUEUE), several, sources);

	/* A queue or group that only this transaction sees has no committed messages. */
	for (uint32 i = 0; i < nsources; i++)
	{
		if (!qlog_group_may_pop(&sources[i].queue, call.pop.group))
			continue;
		sources[call.norder] = sources[i];
		call.order[call.norder] = (uint8) call.norder;
		call.norder++;
	}
	pop_keep_memory();
	InitMaterializedSRF(fcinfo, 0);
	qlog_pop_allocate(&call.pop);
	if (call.norder > 0 && pop_deliver(fcinfo, &call) && call.auto_ack)
		pop_ack_at_commit(&call.pop);
	PG_RETURN_NULL();
}

Datum
queue_pop(PG_FUNCTION_ARGS)
{
	return pop_call(fcinfo, false);
}

Datum
queue_pop_several(PG_FUNCTION_ARGS)
{
	return pop_call(fcinfo, true);
}
