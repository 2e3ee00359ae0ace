/*
 * play.c
 *		Logging and deciding the transactions of random work (see play.h).
 */
#include "play.h"

#include "fixture.h"
#include "shadow.h"
#include "sim_random.h"
#include "staging.h"

#include "core/apply/apply.h"
#include "core/delivery/purge.h"

#include <string.h>

Play		play;

uint64_t
below(uint64_t bound)
{
	return sim_random_below(&play.random, bound);
}

/* ---- logging ---- */

bool
log_staged(uint64_t xid, bool immediate)
{
	QcStatus	status = build(xid, xid == 0 ? 0 : QC_ENTRY_CARRIED, run.r.segment_size);
	QcLack		lack;
	QcExtend	extend;

	plan.immediate = immediate;
	while (status == QC_OK &&
		   (status = qc_plan_credit(run.st, run.ring, &plan, run.r.segment_size, &lack, &extend,
									&err)) == QC_BUSY)
	{
		if (lack == QC_LACK_LOG)
		{
			status = qc_log_extend_io(run.r.files, &extend, &err);
			qc_log_extended(run.st, &extend, run.r.segment_size);
		}
		else
			status = qc_ring_write(run.st, run.ring, run.r.files, &err);
	}
	stage_done();
	if (status != QC_OK)
	{
		/* The only limit that is reached here. */
		CHECK_U64(status, QC_LIMIT);
		return false;
	}
	qc_plan_sequence(run.st, run.ring, &plan, run.r.segment_size, CLOCK, CLOCK);
	shadow_replay(&plan);
	CHECK_U64(qc_plan_fill(run.st, run.ring, &plan, run.r.files, &err), QC_OK);
	CHECK_U64(qc_ring_write(run.st, run.ring, run.r.files, &err), QC_OK);
	return true;
}

void
log_at_once(void)
{
	(void) log_staged(0, true);
}

/* Settle an entry and the second part of its transaction, if it has one. A rollback begins at the end. */
static void
settle_parts(QcUnsettled *first, bool committed)
{
	QcUnsettled *second = qc_unsettled_by_seq(run.st, first->seq + 1);
	bool		two = second != NULL && second->xid == first->xid;

	qc_settle(run.st, two && !committed ? second : first, committed, 1, CLOCK);
	if (two)
		qc_settle(run.st, committed ? second : first, committed, 1, CLOCK);
}

void
log_decisions(uint32_t max)
{
	static uint8_t bytes[16384];
	QcWriter	w;

	qc_writer_init(&w, bytes, sizeof(bytes));
	if (qc_unsettled_decisions(run.st, 1, 1, max, &w) == 0)
		return;
	stage_bytes(bytes, w.len);
	log_at_once();
}

void
finish_sync(void)
{
	if (play.syncing != 0)
		qc_settle(run.st, QC_AT(run.st, QcUnsettled, play.syncing), true, 0, CLOCK);
	play.syncing = 0;
}

/* The decision of an open entry, and what its purge means now. */
static void
decide(uint32_t i, bool committed)
{
	QcDecision	decision = {.timeline = 1};
	QcDecisionItem item = {.seq = play.open[i], .lsn = committed ? 1 : 0, .committed = committed};
	QcPurge		purge = {.queue = play.purges[i], .partition = play.purged[i], .entry = play.open[i]};
	QcQueue    *queue = purge.queue == 0 ? NULL : qc_queue_by_id(run.st, purge.queue);

	if (committed && queue != NULL && queue->state != QC_QUEUE_DEAD)
	{
		static uint8_t bytes[4096];
		QcWriter	w;

		qc_writer_init(&w, bytes, sizeof(bytes));
		qc_purge_put(run.st, queue, &purge, &w);
		CHECK(!w.full);
		stage_bytes(bytes, w.len);
	}
	if (play.late && !(committed && qc_unsettled_is_ordered(run.st, qc_unsettled_by_seq(run.st, item.seq))))
		settle_parts(qc_unsettled_by_seq(run.st, item.seq), committed);
	else
	{
		stage_effect(QC_EFFECT_DECISION, &decision, &item, sizeof(item), 1);
		log_at_once();
	}
	CHECK(qc_unsettled_by_seq(run.st, item.seq) == NULL);
	play.nopen--;
	play.open[i] = play.open[play.nopen];
	play.purges[i] = play.purges[play.nopen];
	play.purged[i] = play.purged[play.nopen];
	play.alters[i] = play.alters[play.nopen];
}

void
decide_one(void)
{
	if (play.nopen > 0)
		decide((uint32_t) below(play.nopen), below(4) > 0);
}

bool
log_joint(void)
{
	bool		logged;

	if (play.nopen == OPENS_MAX)
	{
		QcOp		kept[STAGED_MAX];
		uint32_t	n = nstaged;

		/* deciding stages something itself: do it before */
		memcpy(kept, staged, sizeof(kept));
		nstaged = 0;
		decide_one();
		stage_undone();
		memcpy(staged, kept, sizeof(kept));
		nstaged = n;
	}
	logged = log_staged(++play.xid, false);
	if (!logged)
		return false;
	play.open[play.nopen] = plan.seq;
	play.purges[play.nopen] = play.purged[play.nopen] = play.alters[play.nopen] = 0;
	play.nopen++;
	return true;
}

void
log_any(void)
{
	if (below(2) == 0)
		(void) log_joint();
	else if (log_staged(0, false))
	{
		finish_sync();
		play.syncing = plan.unsettled;
		if (!play.late || below(2) == 0)
			finish_sync();
	}
}

/* ---- choosing ---- */

QcQueue *
some_queue(void)
{
	QcQueue    *queue = play.nqueues == 0 ? NULL :
		qc_queue_by_id(run.st, play.queues[below(play.nqueues)]);

	return queue != NULL && queue->state == QC_QUEUE_LIVE ? queue : NULL;
}

QcGroup *
some_group(const QcQueue *queue)
{
	QcGroup    *group = qc_group_by_id(run.st, queue, below(queue->next_group));

	return group != NULL && group->state == QC_GROUP_LIVE ? group : NULL;
}

QcPartition *
some_partition(const QcQueue *queue)
{
	QcPartition *partition = play.npartitions == 0 ? NULL :
		qc_partition_by_id(run.st, play.partitions[below(play.npartitions)]);

	if (partition == NULL || partition->side != QC_SIDE_NONE ||
		QC_AT(run.st, QcQueue, partition->queue) != queue)
		return qc_partition_by_id(run.st, queue->default_partition_id);
	return partition;
}
