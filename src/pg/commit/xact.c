/*
 * xact.c
 *		Transaction callbacks.
 */
#include "pg/commit/xact.h"

#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/sqlstates.h"
#include "pg/base/times.h"
#include "pg/commit/commit.h"
#include "pg/commit/dedup.h"
#include "pg/commit/dependency.h"
#include "pg/commit/parts.h"
#include "pg/commit/room.h"
#include "pg/commit/stage.h"
#include "pg/commit/xact_leases.h"
#include "pg/shared/backup.h"
#include "pg/shared/gate.h"
#include "pg/shared/in_use.h"
#include "pg/shared/open_files.h"

#include "core/base/search.h"
#include "core/delivery/lease.h"

#define PIN_BUDGET 500			/* leases or messages per hold of the state lock; a lease is not divided */

/* The plan of the current transaction, in qlog_stage_context(); NULL before PRE_COMMIT. */
static QcPlan *plan;
static QcSmallPlan *order;		/* credit for the decision of an ordered one */
static bool plan_begun;			/* qlog_commit_pre was called */
static bool in_parts;			/* there may be others: parts.h */
static bool catalog_changed;	/* by that plan */

/* Leases that this transaction acknowledges from, ascending, and how many of them are pinned. */
static uint64 *leases;
static uint32 nleases;
static uint32 npinned;

/* By lease, partition, position. */
static int
compare_done(const void *a, const void *b)
{
	const QlogDone *x = a;
	const QlogDone *y = b;

	if (x->lease != y->lease)
		return x->lease < y->lease ? -1 : 1;
	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	return x->first < y->first ? -1 : x->first > y->first;
}

/*
 * Queues that this transaction drops, ascending.  Their pushes come to nothing, and of those that it has created as
 * well nothing at all remains.
 */
typedef struct Dropped
{
	uint64	   *all;
	uint32		nall;
	uint64	   *own;
	uint32		nown;
} Dropped;

static Dropped
dropped_queues(void)
{
	Dropped		dropped = {NULL, 0, NULL, 0};
	MemoryContext context = qlog_stage_context();

	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (change->kind != QLOG_CHANGE_DROPPED)
			continue;
		if (dropped.all == NULL)
		{
			dropped.all = MemoryContextAlloc(context, qlog_stage.nchanges * sizeof(uint64));
			dropped.own = MemoryContextAlloc(context, qlog_stage.nchanges * sizeof(uint64));
		}
		dropped.all[dropped.nall++] = change->queue.id;
		if (change->queue.own)
			dropped.own[dropped.nown++] = change->queue.id;
	}
	if (dropped.nall > 0)
	{
		qsort(dropped.all, dropped.nall, sizeof(uint64), qc_compare_u64);
		qsort(dropped.own, dropped.nown, sizeof(uint64), qc_compare_u64);
	}
	return dropped;
}

static bool
contains(const uint64 *ids, uint32 n, uint64 id)
{
	return n > 0 && bsearch(&id, ids, n, sizeof(uint64), qc_compare_u64) != NULL;
}

/* Does the operation remain when the transaction drops these queues? */
static bool
remains(const QlogStaged *staged, const Dropped *dropped)
{
	if (staged->dropped)
		return false;
	if (dropped->nall == 0 || staged->queue == 0)
		return true;
	if (contains(dropped->own, dropped->nown, staged->queue))
		return false;
	return staged->op.kind == QC_OP_EFFECT ||
		!contains(dropped->all, dropped->nall, staged->queue);
}

/* By queue, then in the order of the calls. */
static int
compare_alters(const void *a, const void *b)
{
	uint32		x = *(const uint32 *) a;
	uint32		y = *(const uint32 *) b;
	int			c = qc_compare_u64(&qlog_stage.ops[x].queue, &qlog_stage.ops[y].queue);

	return c != 0 ? c : (x > y) - (x < y);
}

/* Each new definition of a queue is a whole one: only the newest counts.	The others are marked as no effect. */
static void
supersede_alters(void)
{
	uint32	   *alters = NULL;
	uint32		n = 0;

	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		if (qlog_stage.ops[i].effect != QC_EFFECT_QUEUE_ALTER)
			continue;
		if (alters == NULL)
			alters = MemoryContextAllocHuge(qlog_stage_context(),
											(Size) (qlog_stage.nops - i) * sizeof(uint32));
		alters[n++] = i;
	}
	if (n > 1)
		qsort(alters, n, sizeof(uint32), compare_alters);
	for (uint32 i = 1; i < n; i++)
	{
		if (qlog_stage.ops[alters[i - 1]].queue == qlog_stage.ops[alters[i]].queue)
			qlog_stage.ops[alters[i - 1]].superseded = true;
	}
}

/* The operations that will be logged, by their numbers. */
static uint32 *
collect_ops(const Dropped *dropped, uint32 *nops)
{
	uint32	   *ops = MemoryContextAllocHuge(qlog_stage_context(),
											 (Size) qlog_stage.nops * sizeof(uint32));

	*nops = 0;
	supersede_alters();
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		if (!qlog_stage.ops[i].superseded && remains(&qlog_stage.ops[i], dropped))
			ops[(*nops)++] = i;
	}
	return ops;
}

/* Those that stand in the transaction's only entry, or in the first of several. */
static QcOp *
ops_of_plan(const uint32 *numbers, uint32 n, size_t *nops)
{
	QcOp	   *ops = MemoryContextAllocHuge(qlog_stage_context(), (Size) n * sizeof(QcOp));

	*nops = 0;
	for (uint32 i = 0; i < n; i++)
	{
		if (!in_parts || qlog_parts_first(numbers[i]))
			ops[(*nops)++] = qlog_stage.ops[numbers[i]].op;
	}
	return ops;
}

/* Does the entry change the catalog of queues?	DROP DATABASE and DROP EXTENSION stage effects without a change of a name. */
static bool
changes_catalog(void)
{
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		if (qlog_stage.ops[i].op.kind == QC_OP_EFFECT && qlog_stage.ops[i].queue != 0)
			return true;
	}
	return false;
}

/*
 * May letters have been redriven, to whichever queue?  The transaction that consumes their copies may survive in the WAL
 * alone, and would leave them to be redriven again.
 */
static bool
moves_letters(void)
{
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		if (qlog_stage.ntaken > 0 && qlog_stage.ops[i].op.kind == QC_OP_PUSH)
			return true;
	}
	return false;
}

/*
 * Joint work travels in the WAL: small work whole, large work as a reference to our own log, which is flushed first.
 * Catalog changes are never only referenced, with wal_carry = all nothing is, nor while a base backup runs: its copy of
 * the log may be older than the WAL that is replayed over it.
 */
static uint16
entry_flags(uint64 xid, uint64 bytes, bool catalog)
{
	if (xid == 0)
		return 0;
	if (catalog || qlog_wal_carry == QLOG_WAL_CARRY_ALL ||
		bytes <= (uint64) qlog_wal_payload_limit || qlog_backup_runs())
		return QC_ENTRY_CARRIED;
	return QC_ENTRY_REFERENCED;
}

/* Directories and first files of the queues that are to be created. */
static void
create_logs(const Dropped *dropped)
{
	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (change->kind != QLOG_CHANGE_CREATED ||
			contains(dropped->own, dropped->nown, change->queue.id))
			continue;
		CHECK_FOR_INTERRUPTS();
		qlog_log_make(change->queue.log);
	}
}

/* Logs of queues that are not to be. */
static void
abandon_logs(void)
{
	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		if (qlog_stage.changes[i].kind == QLOG_CHANGE_CREATED)
			qlog_log_abandon(qlog_stage.changes[i].queue.log);
	}
}

static void
lost_lease(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("a lease was lost before the transaction committed"),
			 errdetail("Messages that the transaction acknowledged have expired, were given back, or were acknowledged by another one."),
			 errhint("Retry the transaction with a new queue_pop().")));
}

/* How many positions of the lease lie in these ranges, which are sorted.	State lock. */
static uint64
count_held(const QcLease *lease, const QlogDone *done, uint32 ndone)
{
	uint64		n = 0;

	for (QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head); flight != NULL;
		 flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next))
	{
		QcCursor   *cursor = QC_AT(qlog_state, QcCursor, flight->cursor);
		QlogDone	key = {lease->id, QC_AT(qlog_state, QcPartition, cursor->partition)->id,
			flight->position, 1, 0};
		uint32		low = 0;
		uint32		high = ndone;

		/* Last range that begins at or below the slot. */
		while (low < high)
		{
			uint32		middle = (low + high) / 2;

			if (compare_done(&done[middle], &key) <= 0)
				low = middle + 1;
			else
				high = middle;
		}
		if (low > 0 && done[low - 1].partition == key.partition &&
			flight->position - done[low - 1].first < done[low - 1].count)
			n++;
	}
	return n;
}

/*
 * Is the lease still ours with all of these positions?	 Then pin it: until this transaction has ended it can neither
 * expire nor be answered by anybody else.	State lock.
 */
static bool
pin_lease(uint64 id, const QlogDone *done, uint32 ndone)
{
	QcLease    *lease = qc_lease_by_id(qlog_state, id);
	uint64		wanted = 0;

	if (lease == NULL || lease->pin_seq != 0 ||
		QC_AT(qlog_state, QcQueue, lease->queue)->state == QC_QUEUE_DEAD ||
		(lease->owner != 0 && lease->owner != (uint32) MyProcPid))
		return false;
	for (uint32 i = 0; i < ndone; i++)
		wanted += done[i].count;
	if (count_held(lease, done, ndone) != wanted)
		return false;
	qc_lease_pin(qlog_state, lease, QC_PIN_CREDITED);
	return true;
}

/*
 * Check and pin every lease that the transaction acknowledges from.  If another commit has pinned one, wait for its outcome:
 * it may fail, or answer other messages.  All pin in ascending order, so these waits cannot form a cycle.
 */
static void
pin_leases(void)
{
	uint32		ndone = qlog_stage.ndone;
	QlogDone   *done = qlog_stage.done;
	uint32		at = 0;

	if (ndone == 0)
		return;
	qsort(done, ndone, sizeof(QlogDone), compare_done);
	leases = MemoryContextAllocHuge(qlog_stage_context(), (Size) ndone * sizeof(uint64));
	nleases = npinned = 0;
	while (at < ndone)
	{
		bool		lost = false;
		bool		busy;

		qlog_lock_state();
		for (uint32 messages = 0; at < ndone && messages < PIN_BUDGET;)
		{
			const QcLease *lease = qc_lease_by_id(qlog_state, done[at].lease);
			uint32		end = at;

			while (end < ndone && done[end].lease == done[at].lease)
				end++;
			leases[nleases] = done[at].lease;
			lost = !pin_lease(leases[nleases], done + at, end - at);
			if (lost)
				break;
			npinned = ++nleases;
			messages += lease->nflights;
			at = end;
		}
		busy = lost && qlog_lease_pinned(done[at].lease);
		qlog_unlock_state();
		if (busy)
			qlog_lease_await(done[at].lease);
		else if (lost)
			lost_lease();
		if (at < ndone)
			qlog_yield_state();
	}
}

/* Leases whose acknowledgement was not even reserved run again. */
static void
unpin_leases(void)
{
	for (uint32 from = 0; from < npinned; from += PIN_BUDGET)
	{
		qlog_lock_state();
		for (uint32 i = from; i < Min(npinned, from + PIN_BUDGET); i++)
		{
			QcLease    *lease = qc_lease_by_id(qlog_state, leases[i]);

			if (lease != NULL && lease->pin_seq == QC_PIN_CREDITED)
				qc_lease_unpin(qlog_state, lease, qlog_monotonic());
		}
		qlog_unlock_state();
	}
	npinned = 0;
}

/*
 * The other half of a transaction that repeats an acknowledgement would happen twice: that of the first one has happened
 * with it (doc/contract.md).
 */
static void
refuse_repeated(void)
{
	if (qlog_stage.nops == 0 && !FullTransactionIdIsValid(GetTopFullTransactionIdIfAny()))
		return;
	for (uint32 i = 0; i < qlog_stage.ndone; i++)
	{
		if (qlog_stage.done[i].count == 0)
			ereport(ERROR,
					(errcode(QLOG_ERRCODE_DONE_BEFORE),
					 errmsg("lease " INT64_FORMAT " has been acknowledged before",
							(int64) qlog_stage.done[i].lease),
					 errdetail("The transaction repeats an acknowledgement that has committed, and has other work as well."),
					 errhint("Do not repeat that work: it committed with the acknowledgement.")));
	}
}

/* Does the transaction consume anything, or tell that something was consumed: does it rest on what others did? */
static bool
consumes(void)
{
	return qlog_stage.ndone > 0 || qlog_xact_leases_count() > 0 || moves_letters();
}

/*
 * The xid with which queue work commits, 0 = alone.  It goes through the WAL when everything is to, and when it rests on what
 * stands there (dependency.h); letters that are redriven, see moves_letters.
 */
static uint64
commit_xid(void)
{
	bool		rests = consumes();

	if (qlog_wal_carry == QLOG_WAL_CARRY_ALL || moves_letters() ||
		(rests && qlog_dependency_wal_pending()))
		(void) GetTopTransactionId();
	if (!FullTransactionIdIsValid(GetTopFullTransactionIdIfAny()))
		return 0;
	if (rests && synchronous_commit > SYNCHRONOUS_COMMIT_OFF)
		qlog_dependency_flush_log();
	return U64FromFullTransactionId(GetTopFullTransactionIdIfAny());
}

/* Nothing is logged: then nothing but a flush makes durable what the transaction rests on. */
static void
commit_nothing(void)
{
	if (synchronous_commit > SYNCHRONOUS_COMMIT_OFF && consumes())
		qlog_dependency_flush();
}

/* Build the plan of the only entry, or of the first of several, and take what it needs; a joint one is logged here. */
static void
log_plan(const uint32 *numbers, uint32 n, uint64 xid)
{
	size_t		nops;
	QcOp	   *ops = ops_of_plan(numbers, n, &nops);
	MemoryContext caller;
	QcError		err;

	if (nops == 0)
	{
		pin_leases();			/* for the answers in the other parts */
		return;
	}
	plan = MemoryContextAlloc(qlog_stage_context(), sizeof(QcPlan));
	qc_error_clear(&err);
	if (qc_plan_build(plan, ops, nops, xid, entry_flags(xid, qlog_stage.bytes, catalog_changed),
					  qlog_segment_bytes(), qlog_stage_alloc, NULL, &err) != QC_OK)
	{
		plan = NULL;
		qlog_report(ERROR, &err, "could not commit queue work");
	}
	plan->pid = (uint32) MyProcPid;
	if (!in_parts)
		qlog_dedup_attach(plan, PG_UINT32_MAX);
	caller = MemoryContextSwitchTo(qlog_stage_context());
	order = qlog_commit_order(plan);
	MemoryContextSwitchTo(caller);
	pin_leases();
	plan_begun = true;
	qlog_commit_pre(plan);
}

/* Log what a joint transaction has staged, take what another one needs. */
static void
pre_commit(void)
{
	Dropped		dropped;
	uint32	   *ops;
	uint32		nops;
	uint64		xid;

	refuse_repeated();
	if (qlog_stage.nops == 0)
	{
		commit_nothing();
		qlog_stage.closed = true;
		return;
	}
	qlog_gate_check();
	qlog_dedup_claim();
	xid = commit_xid();
	catalog_changed = changes_catalog();

	/* Others use a queue as soon as they see it, and what they commit must find it after a crash. */
	if (catalog_changed)
		ForceSyncCommit();
	dropped = dropped_queues();
	ops = collect_ops(&dropped, &nops);
	qlog_stage.closed = true;
	if (nops == 0)
	{
		commit_nothing();
		return;
	}
	in_parts = qlog_parts_needed(ops, nops);
	if (in_parts && xid == 0)
	{
		(void) GetTopTransactionId();
		xid = commit_xid();
	}
	create_logs(&dropped);
	log_plan(ops, nops, xid);
	if (in_parts)
		qlog_parts_log(ops, nops, plan, xid, entry_flags);
}

/* Forget everything. */
static void
end_transaction(void)
{
	plan = NULL;
	order = NULL;
	plan_begun = catalog_changed = in_parts = false;
	leases = NULL;
	nleases = npinned = 0;
	qlog_dedup_forget();
	qlog_in_use_end();
	qlog_stage_reset();
}

/* Nothing may be raised: the transaction has committed, or the commit is what happens here. */
static void
commit(void)
{
	if (plan_begun)
		qlog_commit_event(plan, order);
	if (in_parts)
		qlog_parts_settle(true);
	qlog_dedup_end(plan_begun && !in_parts);
	if (catalog_changed)
		pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
	qlog_xact_leases_commit();
	end_transaction();
}

static void
rollback(void)
{
	/* First, while all pins are ours: an entry that is undone frees its leases for others to pin. */
	unpin_leases();
	if (in_parts)
		qlog_parts_settle(false);
	if (plan_begun)
		qlog_commit_abort(plan);
	qlog_dedup_end(plan_begun && !in_parts && plan->seq != 0);
	if (order != NULL)
		qlog_append_cancel(&order->plan);
	abandon_logs();
	qlog_xact_leases_abort(0);
	end_transaction();
}

static void
refuse_prepare(void)
{
	if (qlog_stage.nops > 0 || qlog_xact_leases_count() > 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has used queues"),
				 errdetail("The transaction has pushed, popped or acknowledged messages.")));
}

static void
on_transaction(XactEvent event, void *arg)
{
	(void) arg;
	if (qlog_shared == NULL)
		return;
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pre_commit();
			break;
		case XACT_EVENT_COMMIT:
			commit();
			qlog_files_catch_up();
			qlog_backup_follow();
			break;
		case XACT_EVENT_ABORT:
			rollback();
			qlog_files_catch_up();
			qlog_backup_follow();
			break;
		case XACT_EVENT_PRE_PREPARE:
			refuse_prepare();
			break;
		case XACT_EVENT_PREPARE:
			end_transaction();
			break;
		case XACT_EVENT_PARALLEL_COMMIT:
		case XACT_EVENT_PARALLEL_ABORT:
		case XACT_EVENT_PARALLEL_PRE_COMMIT:
			break;				/* workers call no function of ours */
	}
}

static void
on_subtransaction(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) mine;
	(void) parent;
	(void) arg;
	if (event == SUBXACT_EVENT_COMMIT_SUB)
		qlog_stage_subcommit(GetCurrentTransactionNestLevel());
	else if (event == SUBXACT_EVENT_ABORT_SUB)
		qlog_stage_subabort(GetCurrentTransactionNestLevel());
}

void
qlog_xact_init(void)
{
	RegisterXactCallback(on_transaction, NULL);
	RegisterSubXactCallback(on_subtransaction, NULL);
}
