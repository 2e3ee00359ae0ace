/*
 * twins.c
 *		Finding the twin that counts for a push (twins.h).
 */
#include "pg/xact/twins.h"

#include "pg/log/dedup_files.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/finish.h"
#include "core/format/number.h"

/* The transaction may have changed dedup_until. */
bool
qlog_dedup_lingers(const QlogDedup *dedup, const QcDedupTwin *twin)
{
	return twin->lingers || dedup->window_us == QC_DEDUP_ENDLESS;
}

/*
 * Does the transaction delete the twin? One group's row may be only one of several copies, so where
 * the caller asks a QlogIsSpent, that decides. Within the window, a twin that a group has finished still counts.
 */
static bool
twins_is_deleted(const QlogDedup *dedup, const QcDedupTwin *twin)
{
	const QlogFinish *request;

	if (!qlog_stage_deletes(dedup->queue, twin->cell.id))
		return false;
	if (dedup->on_duplicate == QLOG_DUPLICATE_REPLACE)
		return true;
	request = qlog_stage_newest_finish(dedup->queue, twin->cell.id);
	return qlog_dedup_lingers(dedup, twin) ? request->group == QLOG_ALL_GROUPS : !request->keeps_id;
}

bool
qlog_dedup_newest(const QlogDedup *dedup, QcDedupKey key, QcDedupTwin *twin)
{
	qlog_dedup_find(key, dedup->since, dedup->window_us, twin);
	if (twin->verdict != QC_DEDUP_TAKEN)
		return twin->verdict == QC_DEDUP_VOID;
	if (twins_is_deleted(dedup, twin) || memcmp(twin->cell.id, dedup->spent, QC_ID_SIZE) == 0 || (dedup->by_window && twin->lingers))
		twin->verdict = QC_DEDUP_VOID;
	return false;
}

/* A redriven letter that has been finished has a newer cell than the message that is to be replaced. */
void
qlog_dedup_twin(const QlogDedup *dedup, const QcDedupPassed *passed, QcDedupTwin *twin)
{
	QcDedupKey	key = qc_dedup_key(qlog_state, dedup->partition, dedup->hash);
	QcDedupPassed older = {0};
	QcDedupTwin unfinished;

	(void) qlog_dedup_newest(dedup, key, twin);
	if (twin->verdict != QC_DEDUP_TAKEN || (twin->lingers && passed->count == 0) || !qlog_dedup_may_be_shared(dedup->queue))
		return;
	if (passed->count == 0)
	{
		older.before = qc_id_micros(twin->cell.id);
		passed = &older;
	}
	qlog_dedup_find_unfinished(key, dedup->since, dedup->window_us, passed, &unfinished);
	if (unfinished.verdict != QC_DEDUP_VOID && !twins_is_deleted(dedup, &unfinished))
		*twin = unfinished;
}

bool
qlog_dedup_pass(QcDedupPassed *passed, const QcDedupTwin *twin)
{
	if (passed->count == 0)
		passed->before = qc_id_micros(twin->cell.id);
	for (uint32 i = 0; i < passed->count; i++)
	{
		if (memcmp(passed->ids[i], twin->cell.id, QC_ID_SIZE) == 0)
			return passed->count < QC_DEDUP_DEPTH;
	}
	if (passed->count < QC_DEDUP_DEPTH)
		memcpy(passed->ids[passed->count++], twin->cell.id, QC_ID_SIZE);
	return passed->count < QC_DEDUP_DEPTH;
}

bool
qlog_dedup_may_be_routed(uint64 queue_id)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, queue_id);

	return queue != NULL && queue->ngroups > 1 && qlog_dedup_may_be_shared(queue_id);
}

/* Might the newest unfinished twin that is not passed be spent, and hide another? Takes the state lock. */
static bool
twins_are_two(const QlogDedup *dedup, const QcDedupPassed *passed, QcDedupTwin *newest)
{
	QcDedupPassed both = *passed;
	QcDedupTwin older = {.verdict = QC_DEDUP_VOID};

	qlog_lock_state();
	if (qlog_dedup_may_be_routed(dedup->queue))
	{
		qlog_dedup_twin(dedup, passed, newest);
		if (newest->verdict == QC_DEDUP_TAKEN && newest->lingers && qlog_dedup_pass(&both, newest) && both.count > passed->count)
			qlog_dedup_find_unfinished(newest->cell.key, dedup->since, dedup->window_us, &both, &older);
	}
	qlog_unlock_state();
	return older.verdict != QC_DEDUP_VOID;
}

void
qlog_dedup_pass_spent(const QlogDedup *dedup, QlogIsSpent is_spent, QcDedupPassed *passed)
{
	QcDedupTwin twin;

	passed->count = 0;
	while (twins_are_two(dedup, passed, &twin) && is_spent(dedup->queue, &twin.cell))
		(void) qlog_dedup_pass(passed, &twin);
}

static bool
twins_is_leased(const QcDedupTwin *twin)
{
	QcPartition *partition = qc_resident_by_id(qlog_state, twin->cell.partition);
	QcHolders	found;

	if (partition == NULL)
		return false;
	qc_finish_holders(qlog_state, partition, twin->cell.position, &found);
	for (uint32 i = 0; i < found.n; i++)
	{
		if (found.holders[i].flight != NULL && found.holders[i].flight->lease != 0)
			return true;
	}
	return false;
}

void
qlog_dedup_older(const QlogDedup *dedup, QcDedupPassed *passed, QcDedupTwin *twin)
{
	bool		met_void = twin->met_void;

	/* If two running jobs each push their next run, the newer must get through, or neither would. */
	bool		is_job = twins_is_leased(twin);

	while (qlog_dedup_pass(passed, twin))
	{
		qlog_dedup_find_unfinished(twin->cell.key, dedup->since, dedup->window_us, passed, twin);
		twin->met_void |= met_void;
		if (twin->verdict != QC_DEDUP_TAKEN || !(twins_is_deleted(dedup, twin) || (is_job && twins_is_leased(twin))))
			return;
	}
	twin->verdict = QC_DEDUP_VOID;
}
