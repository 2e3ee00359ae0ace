/*
 * decisions.c
 *		Logging the decisions on joint entries, in entries of their own (doc/internals/protocol.md, C10).
 */
#include "pg/log/decisions.h"

#include "access/xlog.h"

#include "pg/log/append.h"
#include "pg/log/dependency.h"
#include "pg/log/guard.h"
#include "pg/shared/shmem.h"

#include "core/apply/apply.h"
#include "core/base/bytes.h"
#include "core/format/effect.h"

#define RESERVE_SHARE 9			/* a divisor of the state memory's reserve for replays */

/* Encode the next decisions, and store their number at context. The caller holds the state lock. */
static uint32
decisions_encode(void *context, QcWriter *w)
{
	uint32	   *n = context;

	*n = qc_unsettled_decisions(qlog_state, qlog_shared->timeline, GetFlushRecPtr(NULL), QLOG_DECISIONS_MAX, w);
	return *n > 0;
}

QcStatus
qlog_decisions_log(bool all, QcError *err)
{
	QcDecision	decision = {0};
	uint32		n = 0;
	QlogSmallEntry entry = {.encode = decisions_encode, .context = &n,
		.max_bytes = qc_effect_size(QC_EFFECT_DECISION, &decision, QLOG_DECISIONS_MAX)};
	QcStatus	status;

	pg_atomic_write_u32(&qlog_shared->decisions_called, 0);

	/* A decision may be logged only after its commit record is flushed. */
	qlog_dependency_flush_wal();
	do
		status = qlog_try_log_small(&entry, err);
	while (status == QC_OK && all && n == QLOG_DECISIONS_MAX);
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

/*
 * Limit the memory that a crash recovery would need. This is called before the commit of a joint
 * transaction (one with an xid) that acks or rejects `messages` messages.
 *
 * The outcome of such a commit, its "decision", is written to qlog's log later. The running server
 * frees the messages at the commit, but a replay must keep them until it reads the decision. So if
 * the decisions that are not logged yet may cover too many messages, log them all now.
 */
void
qlog_decisions_bound_answers(uint64 messages)
{
	uint64		limit = qlog_state->mem.spare / RESERVE_SHARE / QC_BYTES_FLIGHT;
	uint32		waiting = *(volatile uint32 *) &qlog_state->ndecided;
	QcError		ignored;

	/*
	 * The sizes of the waiting commits are not kept, so assume that they are as large as this one.
	 * That still bounds their sum: the nth commit has less than 1/n of the limit, and these
	 * fractions add up to less than RESERVE_SHARE for QLOG_DECISIONS_HELP commits.
	 */
	if (waiting * messages < limit)
		return;
	qc_error_clear(&ignored);
	(void) qlog_decisions_log( /* all */ true, &ignored);
}

void
qlog_decisions_roll_back(QcRef unsettled)
{
	const QcUnsettled *own = QC_AT(qlog_state, QcUnsettled, unsettled);
	QcDecision	decision = {.timeline = qlog_shared->timeline};
	QcDecisionItem item = {.seq = own->seq};
	QcError		ignored;

	Assert(own->xid != 0);
	if (!qlog_state->replicating || own->items == 0 ||
		qlog_try_log_effect(QC_EFFECT_DECISION, &decision, &item, NULL, &ignored) != QC_OK)
		qlog_settle(unsettled, false, 0);
}
