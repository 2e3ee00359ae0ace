/*
 * append.c
 *		Credit, lock, sequence, fill and settle: the steps of every entry.
 *
 * A process is in a critical section from sequencing an entry until it has filled it, because an
 * entry that has a seq and is never filled would hold up every flush.
 */
#include "pg/log/append.h"

#include "miscadmin.h"
#include "storage/ipc.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/carry.h"
#include "pg/log/turn.h"
#include "pg/log/dependency.h"
#include "pg/log/entry.h"
#include "pg/log/flush.h"
#include "pg/log/guard.h"
#include "pg/shared/commits.h"
#include "pg/shared/prefault.h"

#define STACK_BYTES 512			/* a small entry of up to this size needs no allocation */

/* QcAlloc over a memory context. */
static void *
append_alloc(void *context, size_t size)
{
	return MemoryContextAllocExtended(context, size, MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
}

QcStatus
qlog_plan_build(QcPlan *plan, const QcOp *ops, size_t nops, uint64 xid, uint16 flags, QcError *err)
{
	return qc_plan_build(plan, ops, nops, xid, flags, qlog_segment_bytes(), append_alloc,
						 CurrentMemoryContext, err);
}

/* Is this process the guard of the entry that it has sequenced? */
static bool own_guard;

QcStatus
qlog_append_try_begin(QcPlan *plan, QcError *err)
{
	QcStatus	status;

	qc_plan_touch(qlog_ring, plan);
	qlog_turn_avoid_stall();
	qlog_guard_provide();
	status = qlog_carry_prepare(plan, err);
	if (status == QC_OK)
		status = qlog_entry_credit(plan, err);
	if (status == QC_OK)
		START_CRIT_SECTION();
	return status;
}

void
qlog_append_begin(QcPlan *plan)
{
	QcError		err;

	qc_error_clear(&err);
	if (qlog_append_try_begin(plan, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
}

QcStatus
qlog_append_try_prepare(QcPlan *plan, QcError *err)
{
	QcStatus	status;

	qlog_guard_provide();
	status = qlog_carry_prepare(plan, err);
	if (status == QC_OK)
		status = qlog_entry_credit(plan, err);
	if (status == QC_OK)
		qlog_unlock_state();
	return status;
}

void
qlog_append_prepare(QcPlan *plan)
{
	QcError		err;

	qc_error_clear(&err);
	if (qlog_append_try_prepare(plan, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
}

bool
qlog_append_prepare_in_passing(QcPlan *plan)
{
	return qlog_carry_is_prepared(plan) && qlog_entry_credit_in_passing(plan);
}

void
qlog_append_resume(const QcPlan *plan)
{
	qlog_guard_provide();
	qlog_turn_avoid_stall();
	qlog_entry_resume(plan);
}

void
qlog_append_cancel(QcPlan *plan)
{
	qlog_entry_cancel(plan);
	qlog_carry_forget(plan);
}

void
qlog_append_sequence(QcPlan *plan)
{
	qlog_entry_sequence(plan);
	if (plan->travels)
		qlog_turn_take_ticket();
	if (plan->travels || plan->flags != 0)
		own_guard = qlog_guard_cover(plan);
}

/*
 * Fill a sequenced entry, and insert its WAL record if it has one. An entry that travels enters the
 * WAL first, so that no copy of the logs is ahead of the WAL that comes with it. A referenced entry
 * must be durable before the record that refers to it.
 */
static void
append_fill(QcPlan *plan)
{
	if (plan->travels && qlog_carry_in_turn(plan))
		qlog_entry_note_filled(plan);
	else
		qlog_entry_fill(plan);
	qlog_turn_wake_served();
	if (plan->flags & QC_ENTRY_REFERENCED)
		qlog_flush(plan->seq);
	if (!plan->travels && plan->flags != 0)
		qlog_carry_now(plan);
	if (plan->travels || plan->flags != 0)
	{
		QLOG_STOP("after-wal-insert");
		qlog_guard_inserted(plan, own_guard);
	}
}

/*
 * Leave the state lock and the critical section. No process writes an entry out before it is
 * filled, so a dependent entry cannot reach the disk ahead of the WAL that is flushed here.
 */
static uint64
append_end(QcPlan *plan, bool dependent)
{
	Assert(CritSectionCount > 0 && plan->credited == (plan->seq == 0));
	Assert(qlog_holds_state_exclusive());
	if (plan->seq == 0)
		qc_plan_uncredit(qlog_state, plan);
	qlog_unlock_state();
	if (plan->seq != 0)
	{
		if (dependent)
			qlog_dependency_flush_wal();
		append_fill(plan);
	}
	END_CRIT_SECTION();
	qlog_carry_forget(plan);
	return plan->seq;
}

uint64
qlog_append_end(QcPlan *plan)
{
	return append_end(plan, false);
}

/*
 * Like qlog_append_end, but first flush the WAL up to the newest visible commit, so that the entry
 * cannot reach the disk before that commit. This is for an entry that copies messages outside a
 * transaction: a crash must not keep the copies and undo the pushes (dependency.h). Returns the
 * entry's seq, or 0 if it got none.
 */
uint64
qlog_append_end_dependent(QcPlan *plan)
{
	return append_end(plan, /* dependent */ true);
}

uint64
qlog_append(QcPlan *plan)
{
	if (plan->credited)
		qlog_append_resume(plan);
	else
		qlog_append_begin(plan);
	qlog_append_sequence(plan);
	return qlog_append_end(plan);
}

QcStatus
qlog_try_log_small(QlogSmallEntry *entry, QcError *err)
{
	uint8		stack[STACK_BYTES];
	size_t		size = QC_SMALL_BUFFER(entry->max_bytes);
	uint8	   *buffer = size <= sizeof(stack) ? stack : append_alloc(CurrentMemoryContext, size);
	QcSmallPlan small;
	QcStatus	status;

	entry->seq = 0;
	if (buffer == NULL)
		return qc_error_set(err, QC_FULL, "out of memory");
	qlog_prefault_private(buffer, size);
	qc_plan_small(&small, buffer, entry->max_bytes);
	qc_plan_small_uses(&small, entry->uses, entry->nuses, entry->use_stride);
	small.plan.needs = entry->needs;
	small.plan.pid = (uint32) MyProcPid;
	status = qlog_append_try_begin(&small.plan, err);
	if (status == QC_OK)
	{
		QcWriter	w = qc_plan_small_writer(&small);
		uint32		neffects = entry->encode(entry->context, &w);

		if (neffects > 0)
		{
			qc_plan_small_done(&small, &w, neffects);
			qlog_append_sequence(&small.plan);
			if (entry->dependent)
				qlog_dependency_visible_end(small.plan.seq);
		}
		entry->seq = append_end(&small.plan, entry->dependent);
		entry->created_at = small.plan.created_at;
	}
	if (buffer != stack)
		pfree(buffer);
	return status;
}

uint64
qlog_log_small(QlogSmallEntry *entry)
{
	QcError		err;

	qc_error_clear(&err);
	if (qlog_try_log_small(entry, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
	return entry->seq;
}

/* The arguments of qlog_try_log_effect. */
typedef struct OneEffect
{
	QcEffectKind kind;
	const void *fixed;
	const void *item;
} OneEffect;

static uint32
append_encode_one(void *context, QcWriter *w)
{
	const OneEffect *effect = context;

	qc_effect_put(w, effect->kind, effect->fixed, effect->item != NULL);
	if (effect->item != NULL)
		qc_effect_put_item(w, effect->kind, effect->item);
	return 1;
}

QcStatus
qlog_try_log_effect(QcEffectKind kind, const void *fixed, const void *item, uint64 *seq, QcError *err)
{
	OneEffect	effect = {kind, fixed, item};
	QlogSmallEntry entry = {.encode = append_encode_one, .context = &effect,
		.max_bytes = qc_effect_size(kind, fixed, item != NULL)};
	QcStatus	status = qlog_try_log_small(&entry, err);

	if (seq != NULL)
		*seq = entry.seq;
	return status;
}

void
qlog_settle(QcRef unsettled, bool committed, uint64 lsn)
{
	qlog_lock_state();
	if (committed && lsn != 0)
		qlog_dependency_visible_joint(lsn);
	if (committed)
		qlog_commits_note(QC_AT(qlog_state, QcUnsettled, unsettled));
	qc_settle(qlog_state, QC_AT(qlog_state, QcUnsettled, unsettled), committed, lsn, qlog_monotonic());
	qlog_unlock_state();
}

/*
 * Without a sync the entry becomes visible before it is durable, and its consumers must know
 * (dependency.h).
 */
void
qlog_settle_queue_only(const QcPlan *plan, bool sync)
{
	Assert(plan->xid == 0 && plan->unsettled != 0);
	if (sync && plan->travels)
	{
		/* Its answers may rest on asynchronous pushes that only our log has. */
		if (plan->needs.nitems > 0)
			qlog_dependency_flush_log();
		qlog_carry_await();
	}
	else if (sync && qlog_flush_settling(plan->seq, plan->unsettled))
		return;
	qlog_lock_state();
	if (!sync)
		qlog_dependency_visible_loose(plan->seq);
	qc_settle(qlog_state, QC_AT(qlog_state, QcUnsettled, plan->unsettled), true, 0, qlog_monotonic());
	qlog_unlock_state();
}

void
qlog_append_flush(uint64 seq)
{
	qlog_flush(seq);
	qlog_carry_await();
}
