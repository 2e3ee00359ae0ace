/*
 * tails.c
 *		The sorted list of logs that recovery reads, and its progress reports. All steps use them.
 */
#include "core/recover/recover_int.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/search.h"

#define TICKS	256				/* ticks between two calls of the progress hook */

QcStatus
qc_recover_tick(QcRecovery *rc, const char *phase, uint64_t done, uint64_t total, QcError *err)
{
	const QcRecoverHooks *hooks = &rc->r->hooks;

	bool		due = rc->ticks++ % TICKS == 0 || rc->phase != phase;

	rc->phase = phase;
	if (!due || hooks->progress == NULL ||
		hooks->progress(hooks->context, phase, done, total))
		return QC_OK;
	return qc_error_set(err, QC_INTERRUPTED, "recovery was interrupted");
}

/* Index of the first log that is not below this one. */
static uint32_t
tail_index(const QcRecovery *rc, uint64_t log)
{
	return QC_LOWER_BOUND(rc->logs, rc->nlogs, QcLogTail, log, log);
}

QcLogTail *
qc_recover_tail(QcRecovery *rc, uint64_t log)
{
	uint32_t	at = tail_index(rc, log);

	return at < rc->nlogs && rc->logs[at].log == log ? &rc->logs[at] : NULL;
}

QcStatus
qc_recover_add_tail(QcRecovery *rc, uint64_t log, bool known, uint64_t file, uint64_t position,
					QcError *err)
{
	uint32_t	at = tail_index(rc, log);
	QcLogTail	tail = {.log = log, .known = known, .start_file = file, .start_position = position,
		.tail_file = file, .tail_position = position};
	QcStatus	status = qc_array_grow(&rc->logs, &rc->cap_logs, rc->nlogs + 1,
									   sizeof(QcLogTail), err);

	qc_assert(rc->nheap == 0);
	if (status != QC_OK)
		return status;

	/* A new log replaces a retired one with the same id. */
	if (at < rc->nlogs && rc->logs[at].log == log)
	{
		assert(rc->logs[at].gone);
		rc->logs[at] = tail;
		return QC_OK;
	}
	memmove(&rc->logs[at + 1], &rc->logs[at], (rc->nlogs - at) * sizeof(QcLogTail));
	rc->logs[at] = tail;
	rc->nlogs++;
	return QC_OK;
}
