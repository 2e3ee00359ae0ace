/*
 * failure.c
 *		Reading the reasons of nacks from their buffer or from the checkpoint (failure.h).
 */
#include "pg/group/failure.h"

#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/files/sleepers.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/evict.h"
#include "core/checkpoint/rows.h"
#include "core/delivery/attempt.h"
#include "core/state/reason.h"

#define PATIENCE_US QC_SECOND	/* of one nack, for a checkpoint that makes room for reasons */
#define WAITS_MAX	3			/* nacks of a process that wait for the same checkpoint */

static const char *const phrases[] = {
	[QC_DEAD_REJECTED] = "rejected",
	[QC_DEAD_NACKED] = "given back",
	[QC_DEAD_ABORTED] = "rolled back",
	[QC_DEAD_EXPIRED] = "lease expired",
	[QC_DEAD_LOST] = "lost in a crash",
	[QC_DEAD_UNREADABLE] = "could not be read",
	[QC_DEAD_CONFLICT] = "rolled back by a conflict",
	[QC_DEAD_BROKEN] = "its session or statement was ended",
	[QC_DEAD_LASTING] = "rolled back by a conflict",
	[QC_DEAD_REFUSED] = "refused by another service"
};

/* The reason that was read last. A key always stands for the same text, and neighbours often share one. */
static struct
{
	uint64		key;
	uint16		len;			/* 0 if it was not found */
	uint8		bytes[QC_REASON_MAX];
}			last;

/* Earlier releases stored a cause for messages that were only handed back, so the attempts decide. */
QlogFailure
qlog_failure_of(const QcFlight *flight)
{
	bool		failed = flight->state == QC_FLIGHT_LEASED ? qc_flight_failed_before(flight) : flight->attempt > 0 || flight->spared > 0;
	uint8		cause = qc_cause_without_count(flight->cause);
	QlogFailure failure = {.expiries = qc_cause_expiries(flight->cause), .reason = qc_flight_reason(qlog_state, flight)};

	/* A reschedule may take the only attempt back from a message whose reason is known. */
	if ((failed || failure.reason != 0) && cause < lengthof(phrases))
		failure.cause = cause;
	return failure;
}

/* A QcRowVisitor that keeps the text of a reason's row. */
static QcStatus
failure_keep_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	(void) context;
	(void) key;
	(void) key_len;
	if (value_len < 2 || value_len > QC_REASON_MAX + 1 || value[0] != QC_ROW_VERSION)
		return qc_error_set(err, QC_DAMAGED, "checkpoint row does not fit: reason");
	last.len = (uint16) (value_len - 1);
	memcpy(last.bytes, value + 1, last.len);
	return QC_OK;
}

/* Read a reason into `last`. It is missing for the key 0, and if its messages have been finished since the key was noted. */
static QcStatus
failure_read(QcState *st, uint64 key, QcError *err)
{
	const QcSleepHost *host = st->sleep.host;
	uint8		row[9] = {QC_ROW_REASON};
	QcStatus	status = QC_OK;

	if (key == last.key && last.len > 0)
		return QC_OK;
	last.key = key;
	last.len = 0;
	if (key == 0)
		return QC_OK;
	if (st == qlog_state)
		qlog_lock_state_shared();
	last.len = qc_reason_text(st, key, last.bytes);
	if (st == qlog_state)
		qlog_unlock_state();
	qc_store_u64(row + 1, __builtin_bswap64(key));
	if (last.len == 0)
		status = host->read(host->context, row, sizeof(row), failure_keep_row, NULL, err);
	if (status != QC_OK)
		last.len = 0;
	return status;
}

QcStr
qlog_failure_text(QlogFailure failure)
{
	const char *phrase = phrases[failure.cause];
	QcError		err;

	if (failure_read(qlog_state, failure.reason, &err) != QC_OK)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_report(ERROR, &err, "could not read the reason of a nack");
	}
	if (last.len > 0)
		return (QcStr) {last.bytes, last.len};
	return (QcStr) {(const uint8 *) phrase, (uint16) strlen(phrase)};
}

QcStatus
qlog_failure_read_reason(QcState *st, uint64 key, QcStr *reason, QcError *err)
{
	QcStatus	status = failure_read(st, key, err);

	*reason = (QcStr) {last.len == 0 ? NULL : memcpy(palloc(last.len), last.bytes, last.len), last.len};
	return status;
}

/* A message must become a dead letter even if its reason is damaged. */
QcStr
qlog_failure_copy_reason(uint64 key)
{
	QcStr		reason;
	QcError		err;

	if (qlog_failure_read_reason(qlog_state, key, &reason, &err) != QC_OK)
		qlog_report(WARNING, &err, "could not read the reason of a nack");
	return reason;
}

/* While checkpoints fail, or one is overdue, a nack goes ahead at once and risks its reason. Otherwise its lease could run out. */
void
qlog_failure_make_room(void)
{
	static uint32 number;		/* of the checkpoint that this process waited for last */
	static uint32 waits;		/* for it, in vain */

	if (waits > 0 && qlog_checkpoint_await(number, 0))
		waits = 0;
	if (waits == WAITS_MAX || (waits == 0 && !qc_reasons_crowded(qlog_state)) ||
		qlog_shared->workers[QLOG_WORKER_CHECKPOINTER].last_error[0] != '\0')
		return;
	if (waits == 0)
		number = qlog_checkpoint_ask();
	waits = qlog_checkpoint_await(number, PATIENCE_US) ? 0 : waits + 1;
}
