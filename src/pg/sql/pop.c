/*
 * pop.c
 *		queue_pop: take a lease on a batch of messages and return them.
 *
 * The lease is an entry of its own, in force at once; it is written out (not synced) before any
 * row is returned, so that a message that brings its consumer down has been counted. The rows are
 * read from the log files without any lock. An error, a rollback or a rolled back savepoint
 * releases the lease (pg/commit/xact_leases.h).
 *
 * A pop that finds nothing and may wait is listed in the same hold of the state lock
 * (pg/shared/wait.h), so that no message can come in between unnoticed.
 */
#include "postgres.h"

#include "utils/timestamp.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/base/uuid.h"
#include "pg/catalog/lookup.h"
#include "pg/commit/append.h"
#include "pg/commit/flush.h"
#include "pg/commit/xact_leases.h"
#include "pg/damage/unreadable.h"
#include "pg/message/fetch.h"
#include "pg/message/group.h"
#include "pg/message/lease.h"
#include "pg/shared/gate.h"
#include "pg/message/ttl.h"
#include "pg/shared/wait.h"

#include "core/delivery/cursor.h"
#include "core/delivery/group.h"
#include "core/delivery/pop.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"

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
	ARG_MAX_BYTES
};

enum
{
	COLUMN_LEASE_ID = QLOG_COLUMN_COUNT,
	COLUMN_LEASED_UNTIL,
	COLUMN_COUNT
};

#define LEASE_ID_BITS 57		/* qlog_router keeps a node number in the bits above */
#define RUNS_MAX 4096			/* runs per delivery; may shorten a batch */
#define BATCH_MAX 10000			/* messages of one delivery: they are taken in one hold of the
								 * state lock */
#define MEASURE_TRIES 10		/* lost races before settling for one message */

PG_FUNCTION_INFO_V1(queue_pop);

/*
 * The states of one attempt to take a lease (pop_take). Each of the first five names the next
 * step; the others are the outcomes.
 *
 *	 MEASURE -> LEASE -> LEASED			the usual way
 *	 MEASURE or LEASE -> MAKE_GROUP, SCAN or RACED -> MEASURE
 *	 MEASURE or LEASE -> EMPTY, NO_MEMORY, DROPPED or DAMAGED
 */
typedef enum PopState
{
	POP_MEASURE,				/* find out how many messages fit into max_bytes */
	POP_LEASE,					/* choose messages and log their delivery */
	POP_MAKE_GROUP,				/* the consumer group does not exist yet */
	POP_SCAN,					/* the group must scan more partitions first */
	POP_RACED,					/* another pop took the measured messages or the lease id */

	POP_LEASED,					/* the lease is logged */
	POP_EMPTY,					/* there is nothing to deliver */
	POP_NO_MEMORY,				/* state memory has no room for a single message */
	POP_DROPPED,				/* the queue has been dropped */
	POP_DAMAGED					/* the queue is out of service */
} PopState;

/* Has this call helped its group to scan the partitions in which the group has no cursor yet? */
typedef enum PopScan
{
	POP_SCAN_NOT_YET,
	POP_SCAN_HELPED,
	POP_SCAN_NO_MEMORY			/* the last scan found no state memory for cursors */
} PopScan;

/* The name of a partition, copied under the state lock. */
typedef struct PopName
{
	uint64		partition;
	uint16		len;
	char text[	QLOG_NAME_MAX];
} PopName;

/* One call of queue_pop. */
typedef struct Pop
{
	/* The arguments. */
	QlogName	name;
	QlogQueue	queue;
	QlogName	group;
	bool		by_partition;
	QlogName	partition;
	uint32		batch;
	uint32		max_partitions;
	uint64		max_bytes;		/* of payloads and headers; 0 = no limit */
	int64		lease_us;
	bool		auto_ack;
	int64		wait_us;		/* 0 means not to wait */

	/* Progress. */
	bool		may_wait;		/* join the waiters if nothing is found */
	PopScan		scan;
	uint32		races;			/* how often this attempt has been in POP_RACED */
	uint32		limit;			/* messages to take at most: batch, or fewer for max_bytes */
	bool		measured;		/* only the messages in locs may be taken */
	QcError		shortage;		/* the last refusal for lack of state memory */

	/* The findings, noted under the state lock. */
	uint64		lease;
	uint64		group_id;
	uint64		damage_file;
	uint64		damage_position;
	int64		created_at;
	QcRun	   *runs;
	uint32		max_runs;
	uint32		nruns;
	QlogLocation *locs;			/* room for `batch` messages */
	uint32		nlocs;
	PopName    *names;			/* partition names, in the order of locs */
	uint32		nnames;

	/* Memory for the log entry. */
	QcSmallPlan *small;
	uint8	   *buffer;
	size_t		effect_max;
} Pop;

/* Check the arguments max_partitions and max_bytes. pop->batch must be set. */
static void
pop_limits(FunctionCallInfo fcinfo, Pop *pop)
{
	int32		partitions = PG_ARGISNULL(ARG_MAX_PARTITIONS) ? PG_INT32_MAX :
		PG_GETARG_INT32(ARG_MAX_PARTITIONS);

	if (partitions < 1)
		qlog_arg_invalid("max_partitions", "It must be at least 1.");
	pop->max_partitions = Min((uint32) partitions, Min(pop->batch, RUNS_MAX));
	if (PG_ARGISNULL(ARG_MAX_BYTES))
		return;
	if (PG_GETARG_INT64(ARG_MAX_BYTES) < 1)
		qlog_arg_invalid("max_bytes", "It must be at least 1.");
	pop->max_bytes = (uint64) PG_GETARG_INT64(ARG_MAX_BYTES);
}

/* Check the arguments and find the queue. */
static void
pop_arguments(FunctionCallInfo fcinfo, Pop *pop)
{
	int32		batch = PG_ARGISNULL(ARG_BATCH) ? 1 : PG_GETARG_INT32(ARG_BATCH);

	qlog_require(fcinfo, ARG_QUEUE, "queue");
	pop->group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	if (!PG_ARGISNULL(ARG_WAIT))
		pop->wait_us = Min(qlog_interval_us(PG_GETARG_INTERVAL_P(ARG_WAIT), "wait", 0, 365 * QC_DAY),
						   (int64) qlog_max_pop_wait * 1000);
	if (batch < 1)
		qlog_arg_invalid("batch", "It must be at least 1.");
	pop->batch = (uint32) Min(Min(batch, BATCH_MAX), qlog_max_leases_per_cursor);
	pop_limits(fcinfo, pop);
	pop->name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	pop->by_partition = !PG_ARGISNULL(ARG_PARTITION);
	if (pop->by_partition)
		pop->partition = qlog_partition_name(PG_GETARG_DATUM(ARG_PARTITION));
	pop->auto_ack = !PG_ARGISNULL(ARG_AUTO_ACK) && PG_GETARG_BOOL(ARG_AUTO_ACK);
	qlog_queue_get(pop->name, QLOG_POP, &pop->queue);
	pop->lease_us = pop->queue.options.value[QC_OPT_LEASE];
	if (!PG_ARGISNULL(ARG_LEASE))
		pop->lease_us = qlog_lease_us(PG_GETARG_INTERVAL_P(ARG_LEASE));
}

/*
 * Does the request cover a partition that the group has not scanned yet? The caller holds the
 * state lock.
 */
static bool
pop_has_unscanned(const Pop *pop, const QcPopRequest *request)
{
	const QcPartition *partition = request->partition;

	qc_assert_locked(qlog_state);
	if (!qc_group_scanning(request->group))
		return false;
	return !pop->by_partition ||
		(partition != NULL && qc_partition_start(qlog_state, partition) < partition->next &&
		 qc_group_lacks(qlog_state, partition, request->group));
}

/*
 * After an empty result, join the waiters if the pop may wait, and otherwise end its wait. The
 * caller holds the state lock exclusively.
 */
static void
pop_found_nothing(const Pop *pop, const QcPopRequest *request)
{
	QcWaitFor	what = {.group = request->group, .partition = request->partition,
		.weight = pop->batch};

	qc_assert_exclusive(qlog_state);
	if (!pop->may_wait)
	{
		qc_wait_popped(qlog_state, qlog_process(), request->group, false);
		return;
	}
	if (pop->by_partition)
		what.partition_hash = qc_wait_partition(request->queue, pop->partition.text,
												pop->partition.len);
	qc_wait_list(qlog_state, qlog_process(), &what);
}

/* Could the chosen batch of `messages` messages take more from other partitions? */
static bool
pop_batch_has_room(const Pop *pop, const QcPopRequest *request, uint32 messages)
{
	uint32		partitions = 0;

	if (messages >= request->batch || pop->nruns >= pop->max_runs)
		return false;
	for (uint32 i = 0; i < pop->nruns; i++)
		partitions += i == 0 || pop->runs[i].partition != pop->runs[i - 1].partition;
	return partitions < pop->max_partitions;
}

/*
 * Must the group scan partitions before this batch is taken? Every pop scans once, so that new
 * messages do not starve old ones. After that it scans while the ready messages do not fill the
 * batch. The caller holds the state lock exclusively.
 */
static bool
pop_must_scan(Pop *pop, const QcPopRequest *request)
{
	QcPopRequest trial = *request;

	qc_assert_exclusive(qlog_state);
	if (!pop_has_unscanned(pop, request))
		return false;
	if (pop->scan == POP_SCAN_NOT_YET)
		return true;
	if (pop->by_partition || pop->scan == POP_SCAN_NO_MEMORY)
		return false;
	if (request->group->nready < request->batch)
		return true;
	trial.look = true;
	return pop_batch_has_room(pop, request,
							  qc_pop_choose(qlog_state, &trial, pop->runs, pop->max_runs, &pop->nruns));
}

/*
 * Choose up to pop->limit messages into pop->runs. Returns POP_LEASE if there are any, otherwise
 * the state that says why not. A dry run leaves the order of the ready partitions alone, so that
 * the next run finds the same messages. The caller holds the state lock exclusively.
 */
static PopState
pop_choose(Pop *pop, bool dry_run)
{
	QcQueue    *queue = qc_queue_by_id(qlog_state, pop->queue.id);
	QcPopRequest request = {.queue = queue, .batch = pop->limit,
		.max_partitions = pop->max_partitions, .look = dry_run};

	Assert(pop->limit >= 1 && pop->limit <= pop->batch);
	qc_assert_exclusive(qlog_state);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return POP_DROPPED;
	if (queue->damaged)
	{
		pop->damage_file = queue->damage_file;
		pop->damage_position = queue->damage_position;
		return POP_DAMAGED;
	}
	request.group = qc_group_by_name(qlog_state, queue, pop->group.text, pop->group.len);
	if (request.group == NULL)
		return POP_MAKE_GROUP;
	pop->group_id = request.group->id;
	if (pop->by_partition)
		request.partition = qc_partition_by_name(qlog_state, queue, pop->partition.text,
												 pop->partition.len);
	if (pop_must_scan(pop, &request))
		return POP_SCAN;
	if ((!pop->by_partition || request.partition != NULL) &&
		qc_pop_choose(qlog_state, &request, pop->runs, pop->max_runs, &pop->nruns) > 0)
		return POP_LEASE;
	if (pop_has_unscanned(pop, &request))
		return POP_SCAN;
	pop_found_nothing(pop, &request);
	return POP_EMPTY;
}

/* Note the locations of the chosen messages. The caller holds the state lock. */
static void
pop_note_runs(Pop *pop)
{
	qc_assert_locked(qlog_state);
	pop->nlocs = 0;
	for (uint32 i = 0; i < pop->nruns; i++)
	{
		QcPartition *partition = qc_partition_by_id(qlog_state, pop->runs[i].partition);
		QcRef		hint = 0;

		for (uint32 k = 0; k < pop->runs[i].count; k++)
			qlog_locate(partition, pop->runs[i].first + k, 0, &hint, &pop->locs[pop->nlocs++]);
	}
}

/*
 * Read the messages in pop->locs and count how many fit into max_bytes; the first always does. An
 * unreadable message weighs nothing, because it must be delivered to become a dead letter. No lock
 * is held.
 */
static uint32
pop_count_fitting(const Pop *pop)
{
	uint64		bytes = 0;
	uint32		n = 0;

	while (n < pop->nlocs)
	{
		QcMessage	message;
		int64_t		created_at;
		QcError		err;
		QcStatus	status;

		CHECK_FOR_INTERRUPTS();
		status = qlog_fetch_try(&pop->locs[n], &message, &created_at, &err);
		if (status == QC_OK)
			bytes += (uint64) message.data_len + message.headers_len;
		else if (status != QC_NOTFOUND && !qlog_fetch_lost(status))
			qlog_report(ERROR, &err, "could not read a message");
		if (n > 0 && bytes > pop->max_bytes)
			break;
		n++;
	}
	return n;
}

/*
 * POP_MEASURE: set pop->limit. With max_bytes the messages are read before they are leased, so
 * that none is charged with an attempt for being too large. If other pops keep taking them first,
 * settle for a single message, which may have any size.
 */
static PopState
pop_measure(Pop *pop)
{
	PopState	next;
	uint64		seq;

	pop->limit = pop->batch;
	pop->measured = false;
	if (pop->max_bytes == 0)
		return POP_LEASE;
	if (pop->races >= MEASURE_TRIES)
	{
		pop->limit = 1;
		return POP_LEASE;
	}
	qlog_lock_state();
	next = pop_choose(pop, true);
	if (next == POP_LEASE)
		pop_note_runs(pop);
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (next != POP_LEASE)
		return next;
	qlog_write(seq);
	pop->limit = pop_count_fitting(pop);
	pop->measured = true;
	return POP_LEASE;
}

/* Are the chosen messages the ones that were measured? */
static bool
pop_as_measured(const Pop *pop)
{
	uint32		n = 0;

	Assert(pop->measured);
	for (uint32 i = 0; i < pop->nruns; i++)
	{
		for (uint32 k = 0; k < pop->runs[i].count; k++, n++)
		{
			if (pop->locs[n].partition != pop->runs[i].partition ||
				pop->locs[n].position != pop->runs[i].first + k)
				return false;
		}
	}
	return true;
}

/*
 * Is the first chosen message new to the group, so that it needs a flight? The caller holds the
 * state lock.
 */
static bool
pop_needs_flight(const Pop *pop)
{
	QcPartition *partition = qc_partition_by_id(qlog_state, pop->runs[0].partition);
	QcGroup    *group = qc_group_by_id(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), pop->group_id);

	qc_assert_locked(qlog_state);
	return pop->runs[0].first >= qc_cursor_of(qlog_state, partition, group)->fetch;
}

/*
 * Choose the messages and encode their delivery. Returns POP_LEASED if it is to be logged. The
 * caller holds the state lock exclusively.
 */
static PopState
pop_put_delivery(Pop *pop)
{
	QcDeliver	deliver = {.lease = pop->lease, .queue = pop->queue.id, .lease_us = (uint64) pop->lease_us};
	QcWriter	w = qc_plan_small_writer(pop->small);
	PopState	next;

	qc_assert_exclusive(qlog_state);
	if (qc_lease_listed(qlog_state, pop->lease) != NULL)
		return POP_RACED;
	next = pop_choose(pop, false);
	if (next != POP_LEASE)
		return next;
	if (pop->measured && !pop_as_measured(pop))
		return POP_RACED;
	if (pop->small->plan.needs.nflights == 0 && pop_needs_flight(pop))
		return POP_NO_MEMORY;
	deliver.group = pop->group_id;
	qc_effect_put(&w, QC_EFFECT_DELIVER, &deliver, pop->nruns);
	for (uint32 i = 0; i < pop->nruns; i++)
	{
		QcDeliverItem item = {.partition = pop->runs[i].partition, .first = pop->runs[i].first,
			.count = pop->runs[i].count, .attempt = pop->runs[i].attempt};

		qc_effect_put_item(&w, QC_EFFECT_DELIVER, &item);
	}
	qc_plan_small_done(pop->small, &w, 1);
	return POP_LEASED;
}

/* Remember the name of the partition whose messages follow. The caller holds the state lock. */
static void
pop_note_name(Pop *pop, const QcPartition *partition)
{
	PopName    *name = &pop->names[pop->nnames++];

	Assert(pop->nnames <= pop->max_partitions);
	qc_assert_locked(qlog_state);
	name->partition = partition->id;
	name->len = partition->name_len;
	memcpy(name->text, qc_name_at(qlog_state, partition->name), partition->name_len);
}

/*
 * Hand the new lease to the transaction, and note the locations of its messages. The caller holds
 * the state lock exclusively.
 *
 * This walks the flights rather than pop->runs, because each flight remembers its place in the
 * memory index for the answer and for later deliveries. The search for a new message begins where
 * the previous one was found.
 */
static void
pop_note_lease(Pop *pop, const QcPlan *plan)
{
	QcLease    *lease = qc_lease_by_id(qlog_state, pop->lease);
	QcPartition *partition = NULL;

	qc_assert_exclusive(qlog_state);
	qlog_xact_leases_add(pop->lease, lease->nflights);
	pop->created_at = plan->created_at;
	pop->nlocs = pop->nnames = 0;
	for (QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head); flight != NULL;
		 flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next))
	{
		QcCursor   *cursor = QC_AT(qlog_state, QcCursor, flight->cursor);

		if (cursor->partition != QC_REF(qlog_state, partition))
		{
			partition = QC_AT(qlog_state, QcPartition, cursor->partition);
			pop_note_name(pop, partition);
		}
		Assert(pop->nlocs < pop->batch);
		if (flight->attempt == 1 || flight->hint == 0)
			flight->hint = cursor->hint;
		qlog_locate(partition, flight->position, flight->attempt, &flight->hint,
					&pop->locs[pop->nlocs++]);
		cursor->hint = flight->hint;
	}
	qc_wait_popped(qlog_state, qlog_process(), QC_AT(qlog_state, QcGroup, lease->group), true);
}

/*
 * Allocate room for the largest possible delivery: nothing can be allocated under the state lock.
 */
static void
pop_allocate(Pop *pop)
{
	QcDeliver	nothing = {0};

	pop->max_runs = Min(pop->batch, RUNS_MAX);
	pop->runs = palloc(pop->max_runs * sizeof(QcRun));
	pop->locs = palloc(pop->batch * sizeof(QlogLocation));
	pop->names = palloc(pop->max_partitions * sizeof(PopName));
	pop->effect_max = qc_effect_size(QC_EFFECT_DELIVER, &nothing, pop->max_runs);
	pop->small = palloc(sizeof(QcSmallPlan));
	pop->buffer = palloc(QC_SMALL_BUFFER(pop->effect_max));
}

/*
 * Get the credit for a delivery, and with it the state lock. If state memory is short, halve
 * pop->limit until the flights fit. The last resort is a credit for no flight, which is enough for
 * one message that has been delivered before.
 */
static void
pop_begin_append(Pop *pop, QcPlan *plan)
{
	plan->needs.nflights = pop->limit;
	plan->needs.nleases = 1;
	for (;;)
	{
		QcError		err;

		qc_error_clear(&err);
		if (qlog_append_try_begin(plan, &err) == QC_OK)
			return;
		if (err.code != QC_FULL || plan->needs.nflights == 0)
			qlog_report(ERROR, &err, "could not log queue work");
		pop->shortage = err;
		plan->needs.nflights /= 2;
		pop->limit = Max(plan->needs.nflights, 1);
	}
}

/*
 * POP_LEASE: choose messages and log their delivery in one hold of the state lock, then write the
 * entry out.
 */
static PopState
pop_lease(Pop *pop)
{
	QcPlan	   *plan = &pop->small->plan;
	PopState	next;

	pop->lease = qlog_random(LEASE_ID_BITS);
	qc_plan_small(pop->small, pop->buffer, pop->effect_max);
	plan->pid = plan->owner = (uint32) MyProcPid;
	pop_begin_append(pop, plan);
	next = pop_put_delivery(pop);
	if (next == POP_LEASED)
	{
		qlog_append_sequence(plan);
		pop_note_lease(pop, plan);
	}
	if (qlog_append_end(plan) != 0)
		qlog_write(plan->seq);
	return next;
}

/*
 * POP_SCAN: give the group cursors in more partitions. If state memory is full, the pop makes do
 * with the messages that are ready. If there are none it comes here again, and then the lack of
 * memory is an error.
 */
static void
pop_scan(Pop *pop)
{
	const QlogName *partition = pop->by_partition ? &pop->partition : NULL;
	bool		scanned = true;

	if (pop->scan == POP_SCAN_NO_MEMORY)
		qlog_group_look(&pop->queue, pop->group, partition);
	else
		scanned = qlog_group_try_look(&pop->queue, pop->group, partition);
	pop->scan = scanned ? POP_SCAN_HELPED : POP_SCAN_NO_MEMORY;
}

/*
 * One attempt to take a lease: go from state to state until there is an outcome. No lock is held
 * between two states. Returns false if there is nothing to deliver; a pop that may wait is then
 * listed as a waiter.
 */
static bool
pop_take(Pop *pop)
{
	PopState	state = POP_MEASURE;

	qlog_xact_leases_prepare(qlog_stage_enter());
	pop->races = 0;
	for (;;)
	{
		switch (state)
		{
			case POP_MEASURE:
				CHECK_FOR_INTERRUPTS();
				state = pop_measure(pop);
				break;
			case POP_LEASE:
				state = pop_lease(pop);
				break;
			case POP_MAKE_GROUP:
				qlog_group_make(&pop->queue, pop->name, pop->group);
				pop->scan = POP_SCAN_NOT_YET;
				state = POP_MEASURE;
				break;
			case POP_SCAN:
				pop_scan(pop);
				state = POP_MEASURE;
				break;
			case POP_RACED:
				pop->races++;
				state = POP_MEASURE;
				break;
			case POP_LEASED:
				return true;
			case POP_EMPTY:
				return false;
			case POP_NO_MEMORY:
				qlog_report(ERROR, &pop->shortage, "could not log queue work");
				break;
			case POP_DROPPED:
				ereport(ERROR,
						(errcode(ERRCODE_UNDEFINED_OBJECT),
						 errmsg("queue \"%.*s\" was dropped", QLOG_NAME(pop->name))));
				break;
			case POP_DAMAGED:
				qlog_refuse_damaged(pop->name, pop->queue.log, pop->damage_file,
									pop->damage_position);
				break;
		}
	}
}

/*
 * Take a lease, sleeping between attempts for up to pop->wait_us. Returns false if nothing arrived
 * in time. An error removes the process from the waiters.
 */
static bool
pop_wait_and_take(Pop *pop)
{
	int64		deadline;
	volatile bool taken = false;

	if (pop->wait_us == 0)
		return pop_take(pop);
	deadline = qlog_wait_begin(pop->wait_us);
	PG_TRY();
	{
		for (;;)
		{
			pop->may_wait = qlog_monotonic() < deadline;
			taken = pop_take(pop);
			if (taken || !pop->may_wait)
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
	uint32		n = 0;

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
			qlog_unreadable_note(unread, &pop->queue, &loc, &err);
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
	}
	MemoryContextDelete(row);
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
	QlogTtl		ttl = {.lease = pop->lease, .group = pop->group_id, .max = pop->nlocs};

	pop_put_rows(fcinfo, pop, ids, &unread, &ttl);
	qlog_ttl_finish(&ttl);
	if (unread.n > 0)
	{
		qlog_unreadable_give_back(&unread, &pop->queue, pop->lease);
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
pop_deliver(FunctionCallInfo fcinfo, Pop *pop)
{
	int64		deadline = pop->wait_us == 0 ? 0 : qlog_monotonic() + pop->wait_us;

	while (pop_wait_and_take(pop))
	{
		pop_return_rows(fcinfo, pop);
		if (pop->nlocs > 0)
			return true;
		qlog_ttl_sweep(pop->queue.id, pop->group_id, pop->by_partition ? pop->names[0].partition : 0);
		pop->wait_us = deadline - qlog_monotonic();
		pop->wait_us = Max(pop->wait_us, 0);
		pop->may_wait = false;
	}
	return false;
}

/* Stage an ack of the returned messages, for auto_ack. */
static void
pop_ack_at_commit(const Pop *pop)
{
	QlogLease	lease = {.nlocs = pop->nlocs, .locs = pop->locs};
	QcAckItem  *ranges;
	uint32		nranges;

	ranges = qlog_lease_ranges(&lease, &nranges);
	qlog_stage_ack(pop->lease, pop->group_id, ranges, nranges);
}

/* Lease a batch of messages and return them. The lease takes effect at once. */
Datum
queue_pop(PG_FUNCTION_ARGS)
{
	Pop		   *pop = palloc0(sizeof(Pop));

	qlog_enter("queue_pop()");
	pop_arguments(fcinfo, pop);
	InitMaterializedSRF(fcinfo, 0);

	/* A queue or group that only this transaction sees has no committed messages. */
	pop_allocate(pop);
	if (qlog_group_may_pop(&pop->queue, pop->group) && pop_deliver(fcinfo, pop) && pop->auto_ack)
		pop_ack_at_commit(pop);
	PG_RETURN_NULL();
}
