/*
 * shadow.c
 *		A state that replays the entries of a live one (see shadow.h).
 */
#include "shadow.h"

#include "portrait.h"
#include "recovery.h"
#include "sim_random.h"

#include "core/apply/apply.h"
#include "core/apply/standby.h"
#include "core/apply/sweep.h"
#include "core/checkpoint/rows.h"
#include "core/delivery/digest.h"
#include "core/delivery/view.h"
#include "core/space/live.h"
#include "core/state/clock.h"
#include "in_one_go.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const QcStateConfig config = {.state_bytes = 2u << 20, .index_bytes = 64u << 10, .max_leased = 100};

static QcState *shadow;
static QcState *trial;			/* a copy for experiments */
static Rows rows;
static uint64_t dice;
static int64_t now;				/* both clocks */
static QcError why;

static bool
shadow_one_in(uint64_t n)
{
	return sim_random_below(&dice, n) == 0;
}

uint64_t
digest_all(QcState *st)
{
	uint64_t	sum = 0;

	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
		sum += queue->state == QC_QUEUE_DEAD ? 0 : qc_queue_digest(st, queue);
	return sum;
}

/* Build the shadow anew from the stored rows. */
static void
shadow_load(void)
{
	shadow = qc_state_init(shadow, &config);
	CHECK_U64(rows_load(&rows, shadow, now, &why), QC_OK);
}

void
shadow_begin(QcState *live, uint64_t seed)
{
	dice = ~seed;
	now = live->last_created_at;
	shadow = calloc(1, qc_state_size(&config));
	trial = malloc(qc_state_size(&config));
	rows_take(&rows, live);
	shadow_load();
}

void
shadow_end(void)
{
	rows_free(&rows);
	free(shadow);
	free(trial);
	shadow = NULL;
}

/* Apply an entry as core/recover/replay.c does. */
static QcStatus
shadow_apply(QcState *st, const QcPlan *sequenced)
{
	QcApply		apply = {.seq = sequenced->seq, .xid = sequenced->xid, .created_at = sequenced->created_at,
		.monotonic = now, .owner = UINT32_MAX, .recovering = true};
	QcStatus	status = qc_apply_begin(st, &apply) ? QC_OK : QC_FULL;

	qc_clock_replay(st, apply.created_at);
	if (status == QC_OK && sequenced->solo)
	{
		const QcPlanAppend *only = sequenced->appends;
		QcEffect	effect = {.kind = QC_EFFECT_APPEND,.u.append = {only->partition, only->log, only->first, only->count, 1}};

		status = qc_apply_effect(st, &apply, &effect, &why);
	}
	for (uint32_t i = 0; status == QC_OK && !sequenced->solo && i < sequenced->neffects; i++)
		status = qc_apply_effect(st, &apply, &sequenced->effects[i], &why);
	if (status == QC_OK && apply.xid == 0)
		qc_settle(st, QC_AT(st, QcUnsettled, apply.unsettled), true, 0, now);
	return status == QC_OK && st->effect_lost ? QC_FULL : status;
}

/* Apply an entry to a copy that has no memory for one class of objects. Returns true if that seems to succeed. */
static bool
shadow_apply_starved(const QcPlan *sequenced)
{
	static const QcClass classes[] = {QC_CLASS_FLIGHT, QC_CLASS_CURSOR, QC_CLASS_PENDING, QC_CLASS_TIMER, QC_CLASS_SIDE_ITEM};
	QcClass		class = classes[sim_random_below(&dice, sizeof(classes) / sizeof(classes[0]))];
	QcStatus	status;

	memcpy(trial, shadow, qc_state_size(&config));
	while (qc_mem_alloc(&trial->mem, class) != 0)
		continue;
	status = shadow_apply(trial, sequenced);
	CHECK(status == QC_OK || status == QC_FULL);
	return status == QC_OK;
}

void
shadow_replay(const QcPlan *sequenced)
{
	bool		starved;

	if (shadow == NULL)
		return;
	starved = shadow_one_in(40) && shadow_apply_starved(sequenced);
	CHECK_U64(shadow_apply(shadow, sequenced), QC_OK);
	if (starved)
		CHECK_U64(digest_all(trial), digest_all(shadow));
	now += shadow_one_in(8) ? 3000000 : 0;
	while (qc_standby_tick(shadow, now, now))
		continue;
	if (shadow_one_in(4) && !qc_queue_sweep(shadow, 5))
		(void) qc_group_sweep(shadow, 5);
	if (!shadow_one_in(8))
		return;
	rows_take(&rows, shadow);
	if (shadow_one_in(2))
		shadow_load();
}

/* Check that the views show no more messages than a partition has had, and that reclaim keeps the needed ones. */
static bool
shadow_check_partition(const QcPartition *partition)
{
	const QcQueue *queue = QC_AT(shadow, QcQueue, partition->queue);
	bool		good = true;

	for (uint64_t p = 0; p < partition->next; p++)
		good &= CHECK(qc_live_position(shadow, partition->id, p) || !qc_live_position(trial, partition->id, p));
	if (queue->state == QC_QUEUE_DEAD || partition->side != QC_SIDE_NONE)
		return good;
	(void) qc_view_blocker(shadow, partition);
	for (QcGroup *group = QC_AT(shadow, QcGroup, queue->groups); group != NULL; group = QC_AT(shadow, QcGroup, group->next))
	{
		QcBacklog	backlog = {0};
		QcCandidates oldest;

		if (group->state != QC_GROUP_LIVE)
			continue;
		qc_view_partition(shadow, group, partition, &backlog);
		good &= CHECK(backlog.ready <= partition->next && backlog.blocked <= partition->next);
		good &= CHECK(qc_view_block(shadow, group, partition, 0, 0).messages <= partition->next);
		qc_view_oldest(shadow, group, &oldest);
		for (uint32_t n = 0; n < oldest.n; n++)
			good &= CHECK(oldest.views[n].position < oldest.views[n].partition->next);
	}
	return good;
}

bool
shadow_agrees(QcState *live)
{
	bool		good = true;

	memcpy(trial, shadow, qc_state_size(&config));
	if (shadow_one_in(2))
		good = CHECK(portrait_counts(trial));
	for (QcUnsettled *known = QC_AT(live, QcUnsettled, live->decided.head); known != NULL;
		 known = QC_AT(live, QcUnsettled, known->all.next))
		qc_settle(trial, qc_unsettled_by_seq(trial, known->seq), known->decided == 1, known->lsn, now);
	for (uint64_t id = 1; id < shadow->next_partition_id; id++)
		if (qc_partition_by_id(shadow, id) != NULL)
			good &= shadow_check_partition(qc_partition_by_id(shadow, id));
	if (!CHECK_U64(digest_all(trial), digest_all(live)))
	{
		char	   *got = portrait(trial);
		char	   *want = portrait(live);

		(void) portrait_same(got, want, "the shadow");
		free(got);
		free(want);
		return false;
	}
	return CHECK(portrait_counts(trial)) && good;
}
