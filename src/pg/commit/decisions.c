/*
 * decisions.c
 *		Logging the decisions on joint entries, in entries of their own (doc/protocol.md, C10).
 */
#include "pg/commit/decisions.h"

#include "access/xlog.h"
#include "utils/memutils.h"

#include "pg/commit/append.h"
#include "pg/commit/dependency.h"
#include "pg/commit/guard.h"
#include "pg/shared/shmem.h"

#include "core/apply/apply.h"
#include "core/base/bytes.h"
#include "core/commit/plan.h"
#include "core/format/effect.h"

#define ONE_DECISION 64			/* bytes that suffice for an effect with one item */

QcStatus
qlog_decisions_log(bool all, QcError *err)
{
	static uint8 *buffer = NULL;
	QcDecision	decision = {0};
	size_t		size = qc_effect_size(QC_EFFECT_DECISION, &decision, QLOG_DECISIONS_MAX);
	QcStatus	status;
	uint32		n;

	if (buffer == NULL)
		buffer = MemoryContextAlloc(TopMemoryContext, QC_SMALL_BUFFER(size));
	pg_atomic_write_u32(&qlog_shared->decisions_called, 0);

	/* A decision may be logged only after its commit record is flushed. */
	qlog_dependency_flush_wal();
	do
	{
		QcSmallPlan small;
		QcWriter	w;

		qc_plan_small(&small, buffer, size);
		status = qlog_append_try_begin(&small.plan, err);
		if (status != QC_OK)
			break;
		w = qc_plan_small_writer(&small);
		n = qc_unsettled_decisions(qlog_state, qlog_shared->timeline, GetFlushRecPtr(NULL),
								   QLOG_DECISIONS_MAX, &w);
		if (n > 0)
		{
			qc_plan_small_done(&small, &w, 1);
			qlog_append_sequence(&small.plan);
		}
		(void) qlog_append_end(&small.plan);
	} while (all && n == QLOG_DECISIONS_MAX);
	return status;
}

void
qlog_decisions_help(void)
{
	QcError		err;

	/* Errors are ignored: if the commit lacks room too, it reports that itself. */
	qc_error_clear(&err);
	if (*(volatile uint32 *) &qlog_state->ndecided >= QLOG_DECISIONS_HELP)
		(void) qlog_decisions_log(false, &err);
}

void
qlog_decisions_roll_back(QcRef unsettled)
{
	const QcUnsettled *own = QC_AT(qlog_state, QcUnsettled, unsettled);
	QcDecision	decision = {.timeline = qlog_shared->timeline};
	QcDecisionItem item = {.seq = own->seq};
	uint8		buffer[QC_SMALL_BUFFER(ONE_DECISION)];
	QcSmallPlan small;
	QcWriter	w;
	QcError		ignored;

	Assert(own->xid != 0);
	qc_plan_small(&small, buffer, ONE_DECISION);
	if (!qlog_state->replicating || own->items == 0 || qlog_append_try_begin(&small.plan, &ignored) != QC_OK)
	{
		qlog_settle(unsettled, false, 0);
		return;
	}
	w = qc_plan_small_writer(&small);
	qc_effect_put(&w, QC_EFFECT_DECISION, &decision, 1);
	qc_effect_put_item(&w, QC_EFFECT_DECISION, &item);
	qc_plan_small_done(&small, &w, 1);
	qlog_append_sequence(&small.plan);
	(void) qlog_append_end(&small.plan);
}
