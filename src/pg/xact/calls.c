/*
 * calls.c
 *		Opening the calls of purges and seeks, logging their exemptions, and ending them (calls.h).
 */
#include "pg/xact/calls.h"

#include "access/xact.h"
#include "miscadmin.h"

#include "pg/base/ceiling.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/commit.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/state/walk.h"

#define ENDED_SLICE (QC_WALK_SLICE / 4) /* ending a call searches two trees */

/* An open call, and the number of its operation. */
typedef struct OpenCall
{
	QcCall	   *call;
	uint32		op;
} OpenCall;

/* The messages that the transaction has pushed to a partition so far. */
typedef struct OwnPushes
{
	uint64		partition;
	uint64		count;
} OwnPushes;

/* In the order of the calls, in qlog_stage_context(). */
static OpenCall *calls;
static uint32 ncalls;
static uint32 maxcalls;

static uint64
calls_xid(void)
{
	return U64FromFullTransactionId(GetTopFullTransactionIdIfAny());
}

/* Release the state lock, and raise 53200. */
static _Noreturn void
calls_report_full(const char *detail, const char *hint)
{
	qlog_unlock_state();
	ereport(ERROR,
			(errcode(ERRCODE_OUT_OF_MEMORY),
			 errmsg("could not purge, seek or subscribe"),
			 errdetail_internal("%s", detail),
			 errhint("%s, or raise qlog.state_memory.%s", hint, qlog_ceiling_reminder())));
	pg_unreachable();
}

void
qlog_call_prepare(void)
{
	(void) GetCurrentTransactionId();
	calls = qlog_stage_grow(calls, ncalls, &maxcalls, sizeof(OpenCall), 4);
}

QcCall
qlog_call_open(QcCall model)
{
	QcCall	   *call;

	model.at = qlog_now();
	model.seq = model.kind == QC_CALL_PURGE ? qlog_state->seq : qlog_stage.nops;
	model.xid = calls_xid();
	call = qc_call_open(qlog_state, model);
	if (call == NULL)
		calls_report_full("qlog.state_memory is full.", "Purge or seek fewer partitions in one transaction");
	calls[ncalls++] = (OpenCall) {call, qlog_stage.nops};

	/* The commit must see which pushes have followed, so none may join an earlier operation. */
	qlog_stage.nsealed = qlog_stage.nops;
	return *call;
}

const QcCall *
qlog_call_unchanged(QcCall model)
{
	const QcCall *last = ncalls == 0 ? nullptr : calls[ncalls - 1].call;

	if (last == nullptr || last->kind != model.kind || last->queue != model.queue || last->partition != model.partition)
		return nullptr;

	/*
	 * What others have changed has made an exemption, and what the transaction has changed is
	 * staged.
	 */
	if (last->exemptions != 0 || last->has_overflowed || calls[ncalls - 1].op != qlog_stage.nops - 1 || qlog_stage.nfinishes > 0)
		return nullptr;
	return last;
}

/* Return the transaction's next open call of this kind that includes the partition. */
static QcCall *
calls_next_own(const QcPartition *partition, QcCallKind kind, QcCall *call)
{
	do
		call = qc_call_next(qlog_state, partition, call);
	while (call != NULL && (call->is_logged || call->kind != kind || call->xid != calls_xid()));
	return call;
}

uint64
qlog_open_calls_purge_below(const QcPartition *partition)
{
	uint64		below = 0;

	for (QcCall *call = NULL; ncalls > 0 && (call = calls_next_own(partition, QC_CALL_PURGE, call)) != NULL;)
	{
		uint64		bound = qc_call_bound(qlog_state, call, partition->id);

		below = Max(below, Min(bound, partition->stable));
	}
	return below;
}

bool
qlog_open_calls_purge_takes(const QcPartition *partition, uint32 group, uint64 position)
{
	const QcGroup *found = qc_group_by_id(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), group);
	const QcCursor *cursor = found == NULL ? NULL : qc_cursor_of(qlog_state, partition, found);
	const QcFlight *flight = cursor == NULL ? NULL : qc_cursor_flight(qlog_state, cursor, position);

	if (position >= partition->stable || (flight != NULL && flight->lease != 0))
		return false;
	for (QcCall *call = NULL; ncalls > 0 && (call = calls_next_own(partition, QC_CALL_PURGE, call)) != NULL;)
	{
		if (!qc_call_exempts(qlog_state, call, partition->id, group, position) && (flight == NULL || !qc_flight_postponed(flight, call->at)))
			return true;
	}
	return false;
}

bool
qlog_open_calls_other_purges(uint64 queue, uint64 partition)
{
	QcCall		last = {.queue = queue};
	bool		purges = false;

	qlog_lock_state_shared();
	for (uint32 n = 1; !purges; n++)
	{
		const QcCall *call = qc_call_after(qlog_state, &last);

		if (call == NULL || call->queue != queue)
			break;
		last = *call;
		purges = last.kind == QC_CALL_PURGE && !last.is_logged && last.xid != calls_xid() &&
			(partition == 0 || last.partition == 0 || last.partition == partition);
		if (n % QC_WALK_SLICE == 0)
		{
			qlog_unlock_state();
			qlog_lock_state_shared();
		}
	}
	qlog_unlock_state();
	return purges;
}

/*
 * Exempt the transaction's own pushes from the seeks that precede them. Its pushes to a partition lie in the order of their calls,
 * from `stable` on. If those of others lie before or among them, these have an exemption that begins lower.
 */
static void
calls_exempt_own_pushes(void)
{
	QlogKeyed	pushed = {0};

	for (uint32 number = 0; number < qlog_stage.nops; number++)
	{
		QlogStaged	staged = *qlog_stage_op(number);
		OwnPushes  *own;
		const QcPartition *partition;

		CHECK_FOR_INTERRUPTS();
		if (staged.op.kind != QC_OP_PUSH || !qlog_staged_survives(&staged))
			continue;
		if (qlog_keyed_find(&pushed, &staged.op.partition) == NULL)
			qlog_keyed_add(&pushed, &(OwnPushes) {.partition = staged.op.partition}, sizeof(OwnPushes), sizeof(uint64));
		own = qlog_keyed_edit(&pushed, &staged.op.partition);
		qlog_lock_state();
		partition = qc_resident_by_id(qlog_state, own->partition);
		for (QcCall *call = NULL; partition != NULL && (call = calls_next_own(partition, QC_CALL_SEEK, call)) != NULL;)
		{
			if (call->seq < number)
				qc_call_exempt(qlog_state, call, qc_exemption_from(partition->id, partition->stable + own->count));
		}
		qlog_unlock_state();
		own->count += staged.op.count;
	}
}

/* Has the state memory room for a slice of logged exemptions? Applying them takes no credit, because later ones cannot either. */
static bool
calls_have_room(const QcCall *call)
{
	QcClass		class = qc_call_replaces_group(call) ? QC_CLASS_CURSOR : QC_CLASS_PENDING;

	if (!qc_mem_credit(&qlog_state->mem, class, QC_WALK_SLICE, QC_URGENCY_LAST_RESORT))
		return false;
	qc_mem_uncredit(&qlog_state->mem, class, QC_WALK_SLICE);
	return true;
}

/* Move a slice of the call's exemptions into `items`, and return their number. The call gets no new ones from now on. */
static uint32
calls_take_slice(QcCall *call, QcExemptItem items[QC_WALK_SLICE])
{
	uint32		n = 0;

	qlog_lock_state();
	call->is_complete = true;
	for (QcExemption *exemption; n < QC_WALK_SLICE && (exemption = qc_exemption_seek(qlog_state, call, 0, 0, 0)) != NULL; n++)
	{
		items[n] = (QcExemptItem) {.partition = exemption->partition, .first = exemption->first, .count = exemption->count, .group = exemption->group};
		qc_exemption_free(qlog_state, call, exemption);
	}
	if (call->has_overflowed || (n > 0 && !calls_have_room(call)))
		calls_report_full("qlog.state_memory has no room to note all messages that have arrived or come back since the call, and must stay.",
						  "Repeat the transaction, and commit it sooner after the call");
	qlog_unlock_state();
	return n;
}

/* Log exemptions, in an entry that precedes the commit record in the WAL. Returns its seq. */
static uint64
calls_log_slice(const QcCall *call, const QcExemptItem *items, uint32 n)
{
	QcExempt	exempt = {.queue = call->queue, .partition = call->partition, .called_at = call->at};
	size_t		size = qc_effect_size(QC_EFFECT_EXEMPT, &exempt, n);
	uint8	   *buffer = palloc(QC_SMALL_BUFFER(size));
	QcSmallPlan small;
	QcWriter	w;

	qc_plan_small(&small, buffer, size);
	small.plan.flags = QC_ENTRY_CARRIED;
	small.plan.pid = (uint32) MyProcPid;
	qc_plan_small_uses(&small, &items[0].partition, n, sizeof(items[0]));
	w = qc_plan_small_writer(&small);
	qc_effect_put(&w, QC_EFFECT_EXEMPT, &exempt, n);
	for (uint32 i = 0; i < n; i++)
		qc_effect_put_item(&w, QC_EFFECT_EXEMPT, &items[i]);
	qc_plan_small_done(&small, &w, 1);
	qlog_commit_in_wal(&small.plan);
	pfree(buffer);
	return small.plan.seq;
}

/* End the open calls from this operation on, and free the exemptions of all ended calls. */
static void
calls_end_from(uint32 op)
{
	qlog_lock_state();
	for (; ncalls > 0 && calls[ncalls - 1].op >= op; ncalls--)
	{
		qc_call_end(qlog_state, calls[ncalls - 1].call);
		if (ncalls % ENDED_SLICE == 0)
			qlog_next_slice();
	}
	while (qc_purge_sweep(qlog_state, QC_WALK_SLICE))
		qlog_next_slice();
	qlog_unlock_state();
}

void
qlog_open_calls_log(void)
{
	QcExemptItem items[QC_WALK_SLICE];
	bool		seeks = false;
	uint64		seq = 0;

	if (ncalls == 0)
		return;
	QLOG_STOP("before-exemptions");
	qlog_lock_state();
	qc_calls_exempt_unsettled(qlog_state, calls_xid());
	qlog_unlock_state();
	for (uint32 i = 0; i < ncalls; i++)
		seeks |= calls[i].call->kind == QC_CALL_SEEK;
	if (seeks)
		calls_exempt_own_pushes();
	for (uint32 i = 0; i < ncalls; i++)
	{
		for (uint32 n; qlog_staged_survives(qlog_stage_op(calls[i].op)) && (n = calls_take_slice(calls[i].call, items)) > 0;)
		{
			CHECK_FOR_INTERRUPTS();
			seq = calls_log_slice(calls[i].call, items, n);
		}
	}

	/*
	 * A start decides the purge at the first entry that the logs have lost (R6), which must not
	 * precede these.
	 */
	if (seq != 0)
		qlog_flush(seq);
}

void
qlog_open_calls_subabort(void)
{
	if (ncalls > 0 && calls[ncalls - 1].op >= qlog_stage.nops)
		calls_end_from(qlog_stage.nops);
}

void
qlog_open_calls_end(void)
{
	if (calls == NULL)
		return;
	calls_end_from(0);
	calls = NULL;
	maxcalls = 0;
}
