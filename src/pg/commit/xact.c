/*
 * xact.c
 *		The sequence of a commit, which turns staged work into entries and settles them.
 */
#include "pg/commit/xact.h"

#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#include "pg/base/citus.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/sqlstates.h"
#include "pg/catalog/record.h"
#include "pg/change/at_work.h"
#include "pg/change/finish_commit.h"
#include "pg/change/lockers.h"
#include "pg/change/seek_back.h"
#include "pg/change/seek_removals.h"
#include "pg/dump/admission.h"
#include "pg/files/backup.h"
#include "pg/files/open_files.h"
#include "pg/log/carry.h"
#include "pg/log/commit.h"
#include "pg/log/decisions.h"
#include "pg/log/dependency.h"
#include "pg/log/entry.h"
#include "pg/log/flush.h"
#include "pg/log/heartbeat.h"
#include "pg/log/room.h"
#include "pg/replace/replace.h"
#include "pg/shared/gate.h"
#include "pg/shared/in_use.h"
#include "pg/xact/async_pushes.h"
#include "pg/xact/calls.h"
#include "pg/xact/claims.h"
#include "pg/xact/dedup.h"
#include "pg/xact/dropped_groups.h"
#include "pg/xact/given_back.h"
#include "pg/xact/late_writes.h"
#include "pg/xact/new_groups.h"
#include "pg/xact/parts.h"
#include "pg/xact/pins.h"
#include "pg/xact/seen_wal.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/stage_finish.h"
#include "pg/xact/xact_leases.h"

#include "core/base/search.h"
#include "core/state/travel.h"

#define MASS_ANSWER 1000		/* messages from which an ack counts as a destructive call */

/* The plan of the current transaction, in qlog_stage_context(); NULL before PRE_COMMIT. */
static QcPlan *plan;
static QcSmallPlan *order;		/* credit for its decision, if it is ordered */
static bool plan_begun;			/* it may hold a credit or a seq */
static bool in_parts;			/* further entries may follow (parts.h) */
static bool catalog_changed;	/* by that plan */

/*
 * The sorted ids of all queues that this transaction drops, and of those that it also created.
 * Pushes to a dropped queue are discarded. For a queue in `own`, every operation is.
 */
typedef struct Dropped
{
	uint64	   *all;
	uint32		nall;
	uint64	   *own;
	uint32		nown;
} Dropped;

/* Collect the dropped queues from the staged catalog changes, in qlog_stage_context(). */
static Dropped
xact_dropped_queues(void)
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
xact_ids_contain(const uint64 *ids, uint32 n, uint64 id)
{
	return n > 0 && bsearch(&id, ids, n, sizeof(uint64), qc_compare_u64) != NULL;
}

/* Mark the operations that the drop of their queue discards. */
static void
xact_supersede_dropped(const Dropped *dropped)
{
	for (uint32 i = 0; dropped->nall > 0 && i < qlog_stage.nops; i++)
	{
		const QlogStaged *staged = qlog_stage_op(i);

		if (xact_ids_contain(dropped->own, dropped->nown, staged->queue) ||
			(staged->op.kind != QC_OP_EFFECT && xact_ids_contain(dropped->all, dropped->nall, staged->queue)))
			qlog_stage_edit(i)->superseded = true;
	}
}

/* Mark all but the last alter of each queue as superseded. Each holds a complete definition. */
static void
xact_supersede_alters(void)
{
	QlogKeyed	altered = {0};

	for (uint32 i = qlog_stage.nops; i-- > 0;)
	{
		const QlogStaged *staged = qlog_stage_op(i);

		if (staged->effect != QC_EFFECT_QUEUE_ALTER)
			continue;
		if (qlog_keyed_find(&altered, &staged->queue) != NULL)
			qlog_stage_edit(i)->superseded = true;
		else
			qlog_keyed_add(&altered, &staged->queue, sizeof(uint64), sizeof(uint64));
	}
}

static bool
xact_has_surviving_op(void)
{
	for (uint32 i = 0; i < qlog_stage.nops; i++)
		if (qlog_staged_survives(qlog_stage_op(i)))
			return true;
	return false;
}

/* Copy the operations of the transaction's only entry, or of its first part, into an array. */
static QcOp *
xact_first_entry_ops(size_t *nops)
{
	QcOp	   *ops = NULL;
	uint32		max = 0;

	*nops = 0;
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		const QlogStaged *staged = qlog_stage_op(i);

		if (!qlog_staged_survives(staged) || (in_parts && !qlog_parts_first(staged)))
			continue;
		ops = qlog_stage_grow(ops, (uint32) *nops, &max, sizeof(QcOp), Min(qlog_stage.nops, QLOG_PART_WEIGHT));
		ops[(*nops)++] = staged->op;
	}
	return ops;
}

/*
 * Does the transaction change the catalog of queues? This checks the operations, because DROP
 * DATABASE and DROP EXTENSION stage effects without a QlogChange.
 */
static bool
xact_changes_catalog(void)
{
	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		if (qlog_stage_op(i)->op.kind == QC_OP_EFFECT && qlog_stage_op(i)->queue != 0)
			return true;
	}
	return false;
}

/*
 * Might the transaction redrive dead letters, to any queue? Then it must be joint. Otherwise a
 * consumer of the copies could survive a crash in the WAL alone, and the letters could be redriven
 * again.
 */
static bool
xact_may_redrive(void)
{
	for (uint32 i = 0; qlog_stage.ntaken > 0 && i < qlog_stage.nops; i++)
	{
		if (qlog_stage_op(i)->op.kind == QC_OP_PUSH)
			return true;
	}
	return false;
}

/*
 * Choose the form of a joint entry's WAL record. Small entries are
 * carried and large ones referenced. An entry is always carried if it changes the catalog, or during a base backup, whose copy of our log may be older than the
 * WAL replayed over it.
 */
static uint16
xact_entry_flags(uint64 xid, uint64 bytes, bool catalog)
{
	if (xid == 0)
		return 0;
	if (catalog || bytes <= (uint64) qlog_wal_payload_limit || qlog_backup_runs())
		return QC_ENTRY_CARRIED;
	return QC_ENTRY_REFERENCED;
}

/* Does the transaction pop, answer or redrive messages, or reuse dedup ids, and so depend on the commits of others? */
static bool
xact_consumes(void)
{
	return qlog_stage.ndone > 0 || qlog_xact_leases_count() > 0 || xact_may_redrive() || qlog_stage.reuses_ids;
}

/* Do the messages of this subject travel in the WAL? Takes the state lock, shared. */
static bool
xact_subject_travels(QcSubjectKind kind, uint64 id)
{
	const QcQueue *queue;
	bool		travels;

	qlog_lock_state_shared();
	queue = qc_subject_queue(qlog_state, (QcSubject) {kind, id});
	travels = queue != NULL && qc_queue_travels(qlog_state, queue);
	qlog_unlock_state();
	return travels;
}

/*
 * Could the WAL keep a push, while a crash takes the end of its twin from our log? That needs a queue
 * that does not travel, and an entry that is in the WAL all the same.
 */
static bool
xact_may_outlive_twins_end(bool joint)
{
	bool		in_wal = joint;
	bool		local = false;
	bool		travels = false;
	uint64		last = 0;

	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		const QlogStaged *staged = qlog_stage_op(i);

		if (staged->queue == 0)
			continue;
		if (staged->queue != last)
			travels = xact_subject_travels(QC_SUBJECT_QUEUE, last = staged->queue);
		in_wal |= travels;
		local |= staged->op.dedup && !travels;
	}
	for (uint32 i = 0; local && !in_wal && i < qlog_stage.ndone; i++)
		in_wal = xact_subject_travels(QC_SUBJECT_LEASE, qlog_stage.done[i].lease);
	return local && in_wal;
}

/*
 * Return the xid with which the queue work commits, or 0 if it is queue-only. An xid is assigned
 * if letters are redriven, or if the work may depend on an unflushed
 * commit record. A synchronous joint consumer also flushes its dependencies in our log here
 * (dependency.h), and so does a push that could outlive the end of its twin.
 */
static uint64
xact_choose_xid(void)
{
	bool		rests = xact_consumes();
	uint64		end = qlog_stage.dedups.count == 0 ? 0 : qlog_dependency_pending_end(qlog_stage.reuses_ids);
	bool		joint;

	if (xact_may_redrive() ||
		(rests && qlog_dependency_wal_pending()))
		(void) GetTopTransactionId();
	joint = FullTransactionIdIsValid(GetTopFullTransactionIdIfAny());
	if (end != 0 && xact_may_outlive_twins_end(joint))
		qlog_flush(end);
	if (joint && rests && synchronous_commit > SYNCHRONOUS_COMMIT_OFF)
		qlog_dependency_flush_log();
	return joint ? U64FromFullTransactionId(GetTopFullTransactionIdIfAny()) : 0;
}

/*
 * Return the number of leased messages that the transaction acknowledges or rejects. Those that it
 * only requires to stay leased (qlog_stage_fence) count too.
 */
static uint64
xact_count_answers(void)
{
	uint64		messages = 0;

	for (uint32 i = 0; i < qlog_stage.ndone; i++)
		messages += qlog_stage.done[i].count;
	return messages;
}

/* Does the transaction finish so many messages that a restore must not pass it by a moment? */
static bool
xact_answers_many(void)
{
	return xact_count_answers() >= MASS_ANSWER;
}

/* PRE_COMMIT of a transaction that logs no entry. No entry flushes its dependencies, so do that here. */
static void
xact_pre_commit_without_entry(void)
{
	if (synchronous_commit > SYNCHRONOUS_COMMIT_OFF && xact_consumes())
		qlog_dependency_flush();
	if (qlog_stage.fences)
		qlog_pins_take(NULL);
	qlog_stage.closed = true;
	qlog_heartbeat_pre_commit(NULL, xact_answers_many());
}

/*
 * XACT_EVENT_PRE_COMMIT: turn the staged work into entries, and do everything that can fail.
 *
 * A joint transaction logs its entries here, and PostgreSQL's commit record decides them. A
 * queue-only one just reserves its entry, which xact_commit logs when nothing can abort any more.
 * No lock is held on entry. Any step may wait or raise, and xact_abort then undoes those before it.
 */
static void
xact_pre_commit(void)
{
	bool		has_cordons;
	Dropped		dropped;
	uint64		xid;
	QcOp	   *ops;
	size_t		nops;

	/*
	 * 1. Refuse a repeated acknowledgement that comes with other work. That work committed with
	 * the first acknowledgement, and would happen twice (doc/reference/consume.md).
	 */
	if (qlog_stage.nops > 0 || qlog_stage.nfinishes > 0 || FullTransactionIdIsValid(GetTopFullTransactionIdIfAny()) ||
		qlog_late_writes_has_rows())
	{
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
	qlog_late_writes_pre_commit();
	qlog_claims_pre_commit();
	if (qlog_stage.nops == 0 && qlog_stage.nfinishes == 0)
	{
		/*
		 * A push that was rolled back may have created a queue, to which the transaction's rows
		 * refer.
		 */
		if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
			qlog_record_commit();
		xact_pre_commit_without_entry();
		return;
	}

	/*
	 * 2. Complete the work. Purges and seeks wait for the locks on their messages, and the changes
	 * of groups are checked. Deletes, reschedules and replacements of queues then stage their
	 * operations.
	 */
	qlog_gate_check();
	qlog_pins_await_lockers();
	has_cordons = qlog_lockers_exclude();
	if (qlog_stage.ngroups > 0)
		qlog_new_groups_choose_starts();
	qlog_dropped_groups_check();
	if (has_cordons)
	{
		qlog_seek_back_check();
		qlog_seek_removals_report();
	}
	qlog_finish_stage(has_cordons);
	qlog_replace_stage();
	qlog_admission_stage();

	/*
	 * Discard what a drop makes pointless, and claim the dedup ids that the pushes have not
	 * claimed.
	 */
	dropped = xact_dropped_queues();
	xact_supersede_dropped(&dropped);
	qlog_parts_exclude_purges_before_dedup();
	if (qlog_stage.dedups.count > 0)
		qlog_finish_claim_ids();

	/*
	 * 3. Choose between a joint and a queue-only commit. Work that rests on unflushed WAL gets an
	 * xid, or a crash could keep the work and lose what it has seen. A joint transaction writes
	 * the rows that describe its queues now, before it logs anything. A library that writes after
	 * this callback needs a commit record too, so that record must decide our work (C24).
	 */
	if (qlog_late_writes_are_possible())
		(void) GetTopTransactionId();
	if (qlog_stage.nops > 0)
		qlog_seen_wal_follow();
	xid = xact_choose_xid();
	if (xid != 0)
		qlog_record_commit();
	catalog_changed = xact_changes_catalog();
	if (catalog_changed)
	{
		/* Commit synchronously, or a crash could keep another session's push and lose its queue. */
		ForceSyncCommit();
		xact_supersede_alters();
	}
	qlog_stage.closed = true;
	if (!xact_has_surviving_op())
	{
		xact_pre_commit_without_entry();
		return;
	}

	/*
	 * 4. Work that is too large for one entry is split. Only a commit record makes the pieces
	 * atomic.
	 */
	in_parts = qlog_parts_needed();
	if (in_parts && xid == 0)
	{
		(void) GetTopTransactionId();
		xid = xact_choose_xid();
		qlog_record_commit();
	}
	if (xid != 0)
		qlog_decisions_bound_answers(xact_count_answers());
	qlog_parts_exclude_purges();

	/* 5. Create the logs of the new queues that stay, since a reservation needs space in them. */
	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		const QlogChange *change = &qlog_stage.changes[i];

		if (change->kind != QLOG_CHANGE_CREATED || xact_ids_contain(dropped.own, dropped.nown, change->queue.id))
			continue;
		CHECK_FOR_INTERRUPTS();
		qlog_log_make(change->queue.log);
	}

	/*
	 * 6. Split work pins its answers before it logs anything, and then logs the entries that must
	 * lead.
	 */
	if (in_parts)
	{
		qlog_pins_take(NULL);
		qlog_parts_log_leading(xid, xact_entry_flags);
	}

	/* 7. Log the only entry or the main one if it is joint, and reserve it if it is queue-only. */
	ops = xact_first_entry_ops(&nops);
	if (nops > 0)
	{
		MemoryContext caller = MemoryContextSwitchTo(qlog_stage_context());
		QcPlan	   *built = palloc(sizeof(QcPlan));
		QcError		err;

		Assert(plan == NULL);
		qc_error_clear(&err);
		if (qc_plan_build(built, ops, nops, xid, xact_entry_flags(xid, qlog_stage.bytes, catalog_changed),
						  qlog_segment_bytes(), qlog_stage_alloc, NULL, &err) != QC_OK)
			qlog_report(ERROR, &err, "could not commit queue work");
		plan = built;
		qlog_stage_describe(plan);
		order = qlog_commit_order(plan);
		plan_begun = true;

		/* The plan exists by now, so the hold that pins the answers can also make its reservation. */
		if (!in_parts)
			qlog_pins_take(plan);
		qlog_commit_pre(plan);
		MemoryContextSwitchTo(caller);
	}

	/*
	 * 8. Log the remaining entries of split work, and then what its purges and seeks must leave
	 * alone.
	 */
	if (in_parts)
		qlog_parts_log(plan, xid, xact_entry_flags);
	qlog_open_calls_log();

	/* 9. The successors of replaced queues exist by now, so fill them. */
	qlog_replace_fill();
	qlog_admission_fill();

	/* A synchronous push must not survive without the earlier pushes to its queue (C25). */
	qlog_async_pushes_pre_commit(xid == 0 ? plan : NULL);

	/*
	 * 10. A queue-only transaction writes the rows of its queues only now, so that its entry is
	 * not joint.
	 */
	if (xid == 0)
		qlog_record_commit();

	/* 11. Provide a commit record at which a restore can stop before this work (heartbeat.h). */
	qlog_heartbeat_pre_commit(plan, xact_answers_many());
}

/* Reset all per-transaction state, after a commit, an abort or a PREPARE. */
static void
xact_reset(void)
{
	plan = NULL;
	order = NULL;
	plan_begun = catalog_changed = in_parts = false;
	qlog_open_calls_end();
	qlog_seek_back_reset();
	qlog_pins_forget();
	qlog_given_back_end();
	qlog_async_pushes_reset();
	qlog_in_use_end();
	qlog_stage_finish_reset();
	qlog_stage_reset();
}

/*
 * XACT_EVENT_COMMIT: settle the entries as committed, and let the transaction's leases outlive it.
 * A queue-only entry is logged only now. Must not raise, because PostgreSQL can no longer abort.
 */
static void
xact_commit(void)
{
	if (in_parts)
		qlog_parts_commit_leading();
	if (plan_begun)
		qlog_commit_event(plan, order);
	if (in_parts)
		qlog_parts_settle(true);
	qlog_async_pushes_commit(plan_begun && plan->xid == 0 ? plan : NULL);
	if (qlog_stage.fences)
		qlog_pins_release();
	qlog_at_work_end(true);
	qlog_dedup_end(plan_begun && !in_parts);
	if (catalog_changed)
		pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
	qlog_xact_leases_commit();
	qlog_stage_release_claims(0);
	qlog_replace_end(true);
	qlog_carry_end_xact(true);
	xact_reset();
}

/*
 * XACT_EVENT_ABORT: undo as much as PRE_COMMIT has done, and release the transaction's leases.
 * Must not raise.
 */
static void
xact_abort(void)
{
	if (in_parts)
		qlog_parts_settle(false);
	if (plan_begun)
		qlog_commit_abort(plan);

	/* Only now may the leases expire, because a follower must learn of the rollback first (W6). */
	qlog_pins_release();
	qlog_at_work_end(false);
	qlog_dedup_end(false);
	if (order != NULL)
		qlog_append_cancel(&order->plan);
	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		if (qlog_stage.changes[i].kind == QLOG_CHANGE_CREATED)
			qlog_log_abandon(qlog_stage.changes[i].queue.log);
	}
	qlog_xact_leases_abort(0);
	qlog_stage_release_claims(0);
	qlog_replace_end(false);
	qlog_carry_end_xact(false);

	/* PostgreSQL aborts an exiting session only after our own exit callback has run. */
	if (proc_exit_inprogress)
		qlog_entry_flush_if_leaving();
	xact_reset();
}

static void
xact_refuse_prepare(void)
{
	if (qlog_stage.nops > 0 || qlog_stage.ndone > 0 || qlog_stage.nfinishes > 0 || qlog_stage.claims != 0 || qlog_stage.fences || qlog_xact_leases_count() > 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has used queues"),
				 errdetail("The transaction has pushed, popped, locked or acknowledged messages."),
				 qlog_citus_owns_session() ?
				 errhint("Citus prepares a transaction that writes on several nodes. Write on one worker only, or push on the coordinator.") :
				 errhint("For two-phase commit, put pushes into an outbox table and finished jobs into an inbox table.")));
}

/* The end of a transaction is also the time to close removed files and to notice the end of this session's base backup. */
void
qlog_xact_event(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			xact_pre_commit();
			break;
		case XACT_EVENT_COMMIT:
			qlog_heartbeat_end_xact(true);
			xact_commit();
			qlog_files_catch_up();
			qlog_backup_follow();
			break;
		case XACT_EVENT_ABORT:
			qlog_heartbeat_end_xact(false);
			xact_abort();
			qlog_files_catch_up();
			qlog_backup_follow();
			break;
		case XACT_EVENT_PRE_PREPARE:
			xact_refuse_prepare();
			break;
		case XACT_EVENT_PREPARE:
			xact_reset();
			break;
		case XACT_EVENT_PARALLEL_COMMIT:
		case XACT_EVENT_PARALLEL_ABORT:
		case XACT_EVENT_PARALLEL_PRE_COMMIT:
			break;				/* workers call no function of ours */
	}
}
