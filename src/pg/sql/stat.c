/*
 * stat.c
 *		The statistics views of queues, leases, the log, the workers and the server.
 *
 * Rows are copied under the shared state lock, a bounded number per hold, and formed without it.
 * Counters make the cost of a row independent of the number of messages. A queue is shown to the
 * roles that may use it; server-wide views are restricted by their grants.
 */
#include "postgres.h"

#include <sys/stat.h>

#include "access/xlog.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/hsearch.h"

#include "pg/base/row.h"
#include "pg/base/settings.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/message/fetch.h"
#include "pg/shared/disk.h"
#include "pg/shared/gate.h"
#include "pg/shared/prefault.h"
#include "pg/shared/shmem.h"
#include "pg/shared/sleepers.h"

#include "core/delivery/view.h"
#include "core/delivery/volume.h"
#include "core/state/walk.h"

PG_FUNCTION_INFO_V1(qlog_stat_queues);
PG_FUNCTION_INFO_V1(qlog_leases);
PG_FUNCTION_INFO_V1(qlog_stat_log);
PG_FUNCTION_INFO_V1(qlog_stat_workers);
PG_FUNCTION_INFO_V1(qlog_stat_reset);

#define QUEUE_COLUMNS_MAX 24

/* A queue's figures, copied under the state lock. */
typedef struct QueueRow
{
	QcQueue		queue;
	char		name[QLOG_NAME_MAX];
	QcBacklog	backlog;
	uint64		depth;
	uint64		leased;
	uint64		waiting;
	uint64		nwaiters;		/* processes that wait for messages */
	uint64		wakeups;
	bool		has_next;
	QlogLocation next;			/* the message that the next pop takes first */
	uint64		bytes;			/* written into its log */
	uint64		live_bytes;		/* of messages that are not done */
} QueueRow;

/*
 * Note the message that the default group's next pop would take first. The caller holds the state
 * lock.
 */
static void
stat_note_next_message(const QcQueue *queue, QueueRow *row)
{
	const QcGroup *group = qc_group_default(qlog_state, queue);
	QcView		next;

	qc_assert_locked(qlog_state);
	row->has_next = group != NULL && qc_view_next(qlog_state, group, &next);
	if (row->has_next)
		qlog_locate(next.partition, next.position, 0, &next.hint, &row->next);
}

/* Copy a queue and the sums over its groups. The caller holds the state lock. */
static void
stat_copy_queue(const QcQueue *queue, QueueRow *row)
{
	const QcLog *log = QC_AT(qlog_state, QcLog, queue->log);

	qc_assert_locked(qlog_state);
	row->queue = *queue;
	memcpy(row->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	row->backlog = (QcBacklog) {0};
	row->depth = qc_view_depth(qlog_state, queue);
	row->leased = row->waiting = row->nwaiters = row->wakeups = 0;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		qc_view_group(qlog_state, group, &row->backlog);
		row->leased += group->nleased;
		row->waiting += group->nwaiting;
		row->nwaiters += group->nlisted;
		row->wakeups += group->wakeups;
	}
	row->waiting += queue->delayed;
	stat_note_next_message(queue, row);
	row->live_bytes = qc_volume_queue(qlog_state, queue);
	row->bytes = log == NULL ? 0 : (log->file - 1) * qlog_segment_bytes() + log->tail;
}

/*
 * Copy the listed queues that still exist, and return their number. Takes the state lock in shared
 * mode.
 */
static uint32
stat_copy_queues(const uint64 *ids, uint32 n, QueueRow *rows)
{
	uint32		copied = 0;

	Assert(n <= QC_WALK_SLICE);
	qlog_lock_state_shared();
	for (uint32 i = 0; i < n; i++)
	{
		QcQueue    *queue = qc_queue_by_id(qlog_state, ids[i]);

		if (queue != NULL &&
			(queue->state == QC_QUEUE_LIVE || queue->state == QC_QUEUE_DROPPING))
			stat_copy_queue(queue, &rows[copied++]);
	}
	qlog_unlock_state();
	return copied;
}

typedef void (*QueueForm) (const QueueRow *row, Datum *values, bool *nulls);

/* Put a row for each queue that the role may use. If partitions sleep, the queues are copied one by one. */
static void
stat_for_each_queue(FunctionCallInfo fcinfo, QueueForm form)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QueueRow   *rows = palloc(QC_WALK_SLICE * sizeof(QueueRow));
	uint32		nids;
	uint64	   *ids = qlog_list_queues(MyDatabaseId, InvalidOid, &nids);
	uint32		step = qlog_state->sleep.count > 0 ? 1 : QC_WALK_SLICE;

	for (uint32 at = 0; at < nids; at += step)
	{
		uint32		n;

		qlog_rouse_for_view(ids[at]);
		n = stat_copy_queues(ids + at, Min(step, nids - at), rows);
		for (uint32 i = 0; i < n; i++)
		{
			Datum		values[QUEUE_COLUMNS_MAX];
			bool		nulls[QUEUE_COLUMNS_MAX] = {false};

			CHECK_FOR_INTERRUPTS();
			if (!qlog_queue_seen(rows[i].queue.id, rows[i].queue.owner, rows[i].queue.flags))
				continue;
			form(&rows[i], values, nulls);
			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
		}
	}
}

/*
 * Compute the age of the next message to be popped. If its time cannot be read, as for a record
 * still in the ring, the queue's last push is used. No lock is held.
 */
static void
stat_age_of_next(const QueueRow *row, Datum *value, bool *null)
{
	int64		now = qlog_now();
	int64		pushed_at = row->queue.last_push;

	*null = !row->has_next;
	if (*null)
		return;
	(void) qlog_fetch_time(&row->next, &pushed_at);
	pushed_at = pushed_at == 0 ? now : qlog_told(pushed_at);
	*value = qlog_age_datum(pushed_at, now);
}

/* Fill in a row of qlog_stat_queues from the copy. No lock is held. */
static void
stat_form_queue(const QueueRow *row, Datum *values, bool *nulls)
{
	const QcQueue *queue = &row->queue;

	values[0] = qlog_text_datum(row->name, queue->name_len);
	values[1] = Int64GetDatum((int64) row->backlog.ready);
	values[2] = Int64GetDatum((int64) row->leased);
	values[3] = Int64GetDatum((int64) row->waiting);
	values[4] = Int64GetDatum((int64) queue->dead);
	values[5] = Int64GetDatum((int64) queue->pushed);
	values[6] = Int64GetDatum((int64) queue->popped);
	values[7] = Int64GetDatum((int64) queue->acked);
	values[8] = Int64GetDatum((int64) queue->nacked);
	values[9] = Int64GetDatum((int64) queue->expired);
	values[10] = Int64GetDatum((int64) queue->deduplicated);
	stat_age_of_next(row, &values[11], &nulls[11]);
	values[12] = Int64GetDatum((int64) row->bytes);
	values[13] = qlog_instant_datum(queue->last_push, &nulls[13]);
	values[14] = qlog_instant_datum(queue->last_pop, &nulls[14]);
	values[15] = Int64GetDatum((int64) row->nwaiters);
	values[16] = Int64GetDatum((int64) row->wakeups);
	values[17] = Int64GetDatum((int64) row->live_bytes);
	values[18] = Int64GetDatum((int64) queue->dropped);
	values[19] = Int64GetDatum((int64) queue->unread);
	values[20] = Int64GetDatum((int64) row->backlog.blocked);
	values[21] = Int64GetDatum((int64) row->depth);
}

Datum
qlog_stat_queues(PG_FUNCTION_ARGS)
{
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	stat_for_each_queue(fcinfo, stat_form_queue);
	return (Datum) 0;
}

/* A lease and its names, copied under the state lock. */
typedef struct LeaseRow
{
	QcLease		lease;
	Oid			database;
	uint64		queue_id;
	Oid			owner;
	uint8		flags;
	char		queue[QLOG_NAME_MAX];
	uint16		queue_len;
	char		group[QLOG_NAME_MAX];
	uint16		group_len;
	char		partition[QLOG_NAME_MAX];
	uint16		partition_len;
} LeaseRow;

/*
 * Copy a lease with the names of its queue, its group and its first partition. The caller holds
 * the state lock.
 */
static void
stat_copy_lease(const QcLease *lease, LeaseRow *row)
{
	const QcQueue *queue = QC_AT(qlog_state, QcQueue, lease->queue);
	const QcGroup *group = QC_AT(qlog_state, QcGroup, lease->group);
	const QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head);

	qc_assert_locked(qlog_state);
	row->lease = *lease;
	row->database = queue->database;
	row->queue_id = queue->id;
	row->owner = queue->owner;
	row->flags = queue->flags;
	row->queue_len = queue->name_len;
	memcpy(row->queue, qc_name_at(qlog_state, queue->name), queue->name_len);
	row->group_len = group->name_len;
	memcpy(row->group, qc_name_at(qlog_state, group->name), group->name_len);
	row->partition_len = 0;
	if (flight != NULL)
	{
		const QcPartition *partition = QC_AT(qlog_state, QcPartition,
											 QC_AT(qlog_state, QcCursor, flight->cursor)->partition);

		row->partition_len = partition->name_len;
		memcpy(row->partition, qc_name_at(qlog_state, partition->name), partition->name_len);
	}
}

/* A walk over all leases, in holds of QC_WALK_SLICE. */
typedef struct LeaseWalk
{
	HTAB	   *seen;			/* ids of the leases seen so far */
	uint64		last[QC_WALK_SLICE];		/* ids of the leases of the last hold */
	uint32		nlast;
	LeaseRow	rows[QC_WALK_SLICE];
	uint32		nrows;
} LeaseWalk;

static LeaseWalk *
stat_begin_lease_walk(void)
{
	HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(uint64),
		.hcxt = CurrentMemoryContext};
	LeaseWalk  *walk = MemoryContextAllocHuge(CurrentMemoryContext, sizeof(LeaseWalk));

	walk->seen = hash_create("qlog leases", 1024, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	walk->nlast = walk->nrows = 0;
	return walk;
}

/*
 * Return the lease after the last surviving lease of the previous hold. If none survives, start
 * over; walk->seen filters the repeats. The caller holds the state lock.
 */
static const QcLease *
stat_resume_lease_walk(const LeaseWalk *walk)
{
	qc_assert_locked(qlog_state);
	for (uint32 i = walk->nlast; i-- > 0;)
	{
		const QcLease *lease = qc_lease_listed(qlog_state, walk->last[i]);

		if (lease != NULL)
			return QC_AT(qlog_state, QcLease, lease->all.next);
	}
	return QC_AT(qlog_state, QcLease, qlog_state->leases.head);
}

/* Copy up to QC_WALK_SLICE more leases, or return false at the end. Takes the state lock in shared mode. */
static bool
stat_copy_leases(LeaseWalk *walk)
{
	const QcLease *lease;
	uint32		n = 0;

	walk->nrows = 0;
	qlog_prefault_private(walk->rows, QC_WALK_SLICE * sizeof(LeaseRow));
	qlog_prefault_state(QC_WALK_SLICE);
	qlog_lock_state_shared();
	for (lease = stat_resume_lease_walk(walk); lease != NULL && n < QC_WALK_SLICE; lease = QC_AT(qlog_state, QcLease, lease->all.next))
	{
		walk->last[n++] = lease->id;

		/* Skip leases that only wait to be freed, after a drop or a seek. */
		if (QC_AT(qlog_state, QcQueue, lease->queue)->state != QC_QUEUE_DEAD &&
			!qc_lease_gone(qlog_state, lease) && lease->nflights > 0)
			stat_copy_lease(lease, &walk->rows[walk->nrows++]);
	}
	qlog_unlock_state();
	walk->nlast = n;
	return n > 0;
}

/*
 * Emit a row of qlog_leases. The id is hidden from unauthorized roles. A lease that a transaction
 * holds or pins cannot expire, so it shows no deadline.
 */
static void
stat_put_lease(ReturnSetInfo *result, const LeaseRow *row, TimestampTz now, int64 monotonic)
{
	bool		held = row->lease.owner != 0;
	Datum		values[9];
	bool		nulls[9] = {false};

	nulls[0] = !qlog_queue_shows_ids(row->queue_id, row->owner, row->flags);
	values[0] = Int64GetDatum((int64) row->lease.id);
	values[1] = qlog_text_datum(row->queue, row->queue_len);
	values[2] = qlog_text_datum(row->group, row->group_len);
	values[3] = qlog_text_datum(row->partition, row->partition_len);
	values[4] = Int64GetDatum(row->lease.nflights);
	nulls[5] = !held;
	values[5] = Int32GetDatum((int32) row->lease.owner);
	values[6] = TimestampTzGetDatum(qlog_timestamptz(row->lease.leased_at));
	nulls[7] = held || row->lease.pin_seq != 0;
	values[7] = TimestampTzGetDatum(now + (row->lease.deadline - monotonic));
	values[8] = BoolGetDatum(held || row->lease.pin_seq != 0);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* List each lease of this database once, if the role may see its queue. */
Datum
qlog_leases(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	TimestampTz now = GetCurrentTimestamp();
	int64		monotonic = qlog_monotonic();
	LeaseWalk  *walk;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	walk = stat_begin_lease_walk();
	while (stat_copy_leases(walk))
	{
		CHECK_FOR_INTERRUPTS();
		for (uint32 i = 0; i < walk->nrows; i++)
		{
			const LeaseRow *row = &walk->rows[i];
			bool		found;

			(void) hash_search(walk->seen, &row->lease.id, HASH_ENTER, &found);
			if (!found && row->database == MyDatabaseId &&
				qlog_queue_seen(row->queue_id, row->owner, row->flags))
				stat_put_lease(result, row, now, monotonic);
		}
	}
	return (Datum) 0;
}

/* Return the log's counters since qlog_stat_reset(). The caller holds the state lock. */
static QcCounters
stat_counters_since_reset(void)
{
	QcCounters	counters = qlog_state->counters;
	const QcCounters *before = &qlog_shared->counters_reset;

	qc_assert_locked(qlog_state);
	counters.entries -= before->entries;
	counters.bytes -= before->bytes;
	counters.fsyncs -= before->fsyncs;
	counters.fsync_us -= before->fsync_us;
	counters.groups -= before->groups;
	counters.grouped -= before->grouped;
	counters.waits -= before->waits;
	counters.checkpoints -= before->checkpoints;
	return counters;
}

/*
 * Reset qlog_stat_log by noting a baseline, because the workers rely on the counters never going
 * back. Only group_max is really cleared. Takes the state lock.
 */
Datum
qlog_stat_reset(PG_FUNCTION_ARGS)
{
	TimestampTz now = GetCurrentTimestamp();

	qlog_admin_check(fcinfo, QLOG_SUPERUSERS);
	qlog_enter_read();
	qlog_lock_state();
	qlog_shared->counters_reset = qlog_state->counters;
	qlog_state->counters.group_max = 0;
	qlog_shared->reset_at = now;
	qlog_unlock_state();
	PG_RETURN_VOID();
}

/*
 * Return the one row of figures on the log, memory and disk. Takes the state lock in shared mode.
 */
Datum
qlog_stat_log(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QcCounters	counters;
	uint64		used[QC_BUDGET_COUNT];
	uint64		limit[QC_BUDGET_COUNT];
	uint64		checkpoint_seq;
	uint32		unlogged;
	int64		space;
	int64		reserve;
	bool		refused;
	TimestampTz reset_at;
	Datum		values[19];
	bool		nulls[19] = {false};

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	qlog_disk_figures(&space, &reserve, &refused);
	qlog_lock_state_shared();
	counters = stat_counters_since_reset();
	reset_at = qlog_shared->reset_at;
	checkpoint_seq = qlog_state->checkpoint_seq;
	unlogged = qlog_state->ndecided;
	for (int i = 0; i < QC_BUDGET_COUNT; i++)
		qc_mem_usage(&qlog_state->mem, (QcBudget) i, &used[i], &limit[i]);
	qlog_unlock_state();
	values[0] = Int64GetDatum((int64) counters.entries);
	values[1] = Int64GetDatum((int64) counters.bytes);
	values[2] = Int64GetDatum((int64) counters.fsyncs);
	values[3] = Float8GetDatum((double) counters.fsync_us / 1000.0);
	nulls[4] = counters.groups == 0;
	values[4] = Float8GetDatum(counters.groups == 0 ? 0 :
							   (double) counters.grouped / (double) counters.groups);
	values[5] = Int64GetDatum((int64) counters.group_max);
	values[6] = Int64GetDatum((int64) counters.waits);
	values[7] = Int64GetDatum((int64) qc_ring_durable(qlog_ring));
	values[8] = Int64GetDatum((int64) checkpoint_seq);
	values[9] = Int64GetDatum((int64) counters.checkpoints);
	values[10] = Int64GetDatum((int64) used[QC_BUDGET_STATE]);
	values[11] = Int64GetDatum((int64) limit[QC_BUDGET_STATE]);
	values[12] = Int64GetDatum((int64) used[QC_BUDGET_INDEX]);
	values[13] = Int64GetDatum((int64) limit[QC_BUDGET_INDEX]);
	nulls[14] = space < 0;
	values[14] = Int64GetDatum(space);
	values[15] = Int64GetDatum(reserve);
	values[16] = BoolGetDatum(refused);
	nulls[17] = reset_at == 0;
	values[17] = TimestampTzGetDatum(reset_at);
	values[18] = Int64GetDatum((int64) unlogged);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	return (Datum) 0;
}

/*
 * List the duties, without a lock. This also works while the gate is closed, and shows why it is.
 */
Datum
qlog_stat_workers(PG_FUNCTION_ARGS)
{
	static const char *const roles[QLOG_WORKER_COUNT] = {"checkpointer", "guard 1", "guard 2",
	"timer", "sweeper", "retention", "reclaim", "scrub"};
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	if (qlog_shared == NULL)
		qlog_gate_check();
	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < QLOG_WORKER_COUNT; i++)
	{
		const QlogWorker *worker = &qlog_shared->workers[i];
		Datum		values[8];
		bool		nulls[8] = {false};

		values[0] = CStringGetTextDatum(roles[i]);
		nulls[1] = worker->pid == 0;
		values[1] = Int32GetDatum((int32) worker->pid);
		values[2] = CStringGetTextDatum(worker->state);
		nulls[3] = worker->last_error[0] == '\0';
		values[3] = CStringGetTextDatum(worker->last_error);
		values[4] = Int64GetDatum(worker->restarts);
		values[5] = Int64GetDatum((int64) worker->passes);
		nulls[6] = worker->last_pass_at == 0;
		values[6] = TimestampTzGetDatum(worker->last_pass_at);
		nulls[7] = worker->passes == 0;
		values[7] = Float8GetDatum((double) worker->last_pass_us / 1000.0);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}
