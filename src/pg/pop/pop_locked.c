/*
 * pop_locked.c
 *		Choosing messages beside locked ones, and logging the offers that this needs (pop_locked.h).
 */
#include "pg/pop/pop_locked.h"

#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/times.h"
#include "pg/log/append.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/purge.h"
#include "core/state/group_definition.h"

static int64 began;				/* the current pop, if its transaction has requests */

static bool
locked_spares(uint64_t partition, uint64_t position, uint64_t group)
{
	const QlogFinish *request = qlog_stage_finish_at(partition, position, group);

	return request != NULL && (request->due == QLOG_DELETE || request->due > began);
}

/* A pop in order stops at each message that it may not take. A deleted one must not stop it, so its caller hands that back instead. */
static bool
locked_spares_in_order(uint64_t partition, uint64_t position, uint64_t group)
{
	const QlogFinish *request = qlog_stage_finish_at(partition, position, group);

	return request != NULL && request->due > began;
}

void
qlog_passing_begin(QlogPassing *passing)
{
	passing->no_memory = false;
	if (qlog_stage_finishes() == 0)
		return;
	qlog_stage_index_places();
	began = qlog_now();
}

uint32
qlog_passing_choose(QlogPassing *passing, QcPopRequest *request, QcRun *runs, uint32 max_runs, uint32 *nruns, bool *again)
{
	uint32		chosen;

	request->backend = QLOG_MY_BACKEND;
	request->spares = request->in_order ? locked_spares_in_order : locked_spares;
	request->obstacle = &passing->obstacle;
	chosen = qc_pop_choose(qlog_state, request, runs, max_runs, nruns);
	passing->obstacle.no_memory = passing->no_memory;
	*again = passing->obstacle.cursor != NULL && qc_locked_pass(qlog_state, request, &passing->obstacle, &passing->offer);
	return chosen;
}

/* Encode the offer, unless the cursor has moved or the queue has stopped delivering. The caller holds the state lock. */
static uint32
locked_put_offer(void *context, QcWriter *w)
{
	const QcOffer *offer = context;
	const QcPartition *partition = qc_resident_by_id(qlog_state, offer->partition);
	const QcQueue *queue = partition == NULL ? NULL : QC_AT(qlog_state, QcQueue, partition->queue);
	const QcGroup *group = queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, offer->group);
	const QcCursor *cursor = group == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);

	if (cursor == NULL || queue->state == QC_QUEUE_DEAD || !qc_group_delivers(qlog_state, group) || qc_partition_stale(qlog_state, partition) ||
		cursor->fetch != offer->first)
		return 0;
	qc_effect_put(w, QC_EFFECT_OFFER, offer, 0);
	return 1;
}

void
qlog_passing_log(QlogPassing *passing)
{
	QlogSmallEntry entry = {.encode = locked_put_offer, .context = &passing->offer,.needs.nflights = passing->offer.count,
		.max_bytes = qc_effect_size(QC_EFFECT_OFFER, &passing->offer, 0)};
	QcError		err;

	qc_error_clear(&err);
	if (passing->offer.count == 0)
		qlog_yield_state();
	else if (qlog_try_log_small(&entry, &err) == QC_FULL)
		passing->no_memory = true;
	else if (err.code != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
}
