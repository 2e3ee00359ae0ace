/*
 * put_back.c
 *		Shrinking a large lease in slices (put_back.h).
 */
#include "pg/commit/put_back.h"

#include "pg/base/stop.h"
#include "pg/commit/append.h"
#include "pg/shared/prefault.h"

#define EFFECT_BYTES (64 + QC_SLICE_RUNS * sizeof(QcPutBackItem))

/* Log one slice, and return the number of its messages. Takes the state lock. */
static uint32
put_back_slice(const QcPutBack *effect, QlogSliceChooser choose, const void *context)
{
	QcPutBackItem items[QC_SLICE_RUNS];
	uint8		buffer[QC_SMALL_BUFFER(EFFECT_BYTES)];
	const QcLease *lease;
	QcSmallPlan small;
	QcError		ignored;
	uint32		messages = 0;
	uint32		n;

	qc_plan_small(&small, buffer, EFFECT_BYTES);
	if (qlog_append_try_begin(&small.plan, &ignored) != QC_OK)
		return 0;
	lease = qc_lease_by_id(qlog_state, effect->lease);
	n = lease == NULL || lease->pin_seq != 0 ? 0 : choose(lease, context, items);
	if (n > 0)
	{
		QcWriter	w = qc_plan_small_writer(&small);

		qc_effect_put(&w, QC_EFFECT_PUT_BACK, effect, n);
		for (uint32 i = 0; i < n; i++)
		{
			qc_effect_put_item(&w, QC_EFFECT_PUT_BACK, &items[i]);
			messages += items[i].count;
		}
		qc_plan_small_done(&small, &w, 1);
		qlog_append_sequence(&small.plan);
	}
	(void) qlog_append_end(&small.plan);
	return messages;
}

uint32
qlog_put_back(const QcPutBack *effect, QlogSliceChooser choose, const void *context)
{
	uint32		total = 0;

	for (;;)
	{
		uint32		messages;

		qlog_prefault_state(QC_SLICE_MESSAGES);
		messages = put_back_slice(effect, choose, context);
		if (messages == 0)
			return total;
		total += messages;
		QLOG_STOP("put-back-between-slices");
		qlog_yield_state();
	}
}
