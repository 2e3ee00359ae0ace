/*
 * credit.c
 *		The credit of a plan (plan.h): taking, using and returning log space and state objects.
 *
 * Sequencing uses or returns exactly the credit that qc_plan_credit took, so it cannot run out of
 * log space or objects. Its effects fit the state, because they were checked and their queues
 * pinned in the same hold. Room in the ring needs no credit (ring.h).
 *
 * Every function here that takes the state runs under the exclusive state lock.
 */
#include <assert.h>
#include <string.h>

#include "core/commit/admit.h"
#include "core/base/search.h"
#include "core/commit/charge.h"
#include "core/commit/plan_int.h"
#include "core/delivery/letters.h"
#include "core/delivery/standing.h"
#include "core/state/dedup.h"
#include "core/state/index.h"
#include "core/state/range.h"
#include "core/state/succession.h"

/*
 * Does the plan only deal with messages that exist, as a pop or an answer does? It then needs no
 * cursors, pins no queue, announces no group and counts against no limit of a queue.
 */
static inline bool
credit_adds_nothing(const QcPlan *plan)
{
	const QcPlanNeeds *needs = &plan->needs;

	return (plan->nappends | needs->ntimers | needs->nqueues | needs->npartitions | needs->ngroups) == 0 && !plan->ordered;
}

/* Translate the plan's needs into numbers of state objects by class. */
static void
credit_wants(const QcPlan *plan, QcWants *wants)
{
	const QcPlanNeeds *needs = &plan->needs;
	uint32_t	rare = 0;

	memset(wants, 0, sizeof(*wants));
	wants->n[QC_CLASS_INDEX] = needs->nindex;
	wants->n[QC_CLASS_PENDING] = needs->npending + needs->nleaving;
	wants->n[QC_CLASS_UNSETTLED] = plan->immediate ? 0 : 1;
	wants->n[QC_CLASS_UNSETTLED_ITEM] = needs->nitems;
	wants->n[QC_CLASS_FLIGHT] = needs->nflights;
	wants->n[QC_CLASS_LEASE] = needs->nleases;
	wants->n[QC_CLASS_TIMER] = needs->nleases + needs->ntimers;

	/* Each need that the rest of this function reads must be named here. */
	rare |= needs->nside_items | needs->nqueues | needs->ngroups | needs->npartitions;
	rare |= needs->ncursors | needs->nspare | needs->nsought | needs->nalters | needs->ngrants | needs->nraises;
	rare |= needs->names[0] | needs->names[1] | needs->names[2] | needs->names[3];
	wants->nclasses = rare == 0 ? QC_COMMON_CLASSES : QC_CLASS_COUNT;
	if (rare == 0)
		return;
	wants->n[QC_CLASS_SIDE_ITEM] = needs->nside_items;
	wants->n[QC_CLASS_QUEUE] = needs->nqueues;
	wants->n[QC_CLASS_LOG] = needs->nqueues;
	wants->n[QC_CLASS_GROUP] = needs->nqueues + needs->ngroups;
	wants->n[QC_CLASS_PARTITION] = needs->nqueues + needs->npartitions;
	wants->n[QC_CLASS_CURSOR] = needs->nqueues + needs->ncursors + needs->nspare + needs->nsought;
	wants->n[QC_CLASS_ALTER] = needs->nalters;
	wants->n[QC_CLASS_GRANT] = needs->ngrants;
	wants->n[QC_CLASS_RAISE] = needs->nraises;
	for (int i = 0; i < 4; i++)
		wants->n[QC_CLASS_NAME32 + i] = needs->names[i];
}

/* Return the credit for the objects of the first `classes` classes. */
static void
credit_return_objects(QcState *st, const QcWants *wants, int classes)
{
	qc_assert_exclusive(st);
	qc_assert(classes <= QC_CLASS_COUNT);
	for (int i = 0; i < classes; i++)
	{
		if (wants->n[i] > 0)
			qc_mem_uncredit(&st->mem, (QcClass) i, wants->n[i]);
	}
}

/* Does the plan take dead letters out of the midst of others? */
static bool
credit_splits_letters(QcState *st, const QcPlan *plan)
{
	for (uint32_t e = 0; plan->needs.nleaving > 0 && e < plan->neffects; e++)
	{
		const QcEffect *effect = &plan->effects[e];
		const QcPartition *side = effect->kind == QC_EFFECT_REDRIVE ? qc_partition_by_id(st, effect->u.redrive.side) :
			effect->kind == QC_EFFECT_PURGE_DEAD ? qc_partition_by_id(st, effect->u.purge_dead.side) : NULL;

		for (uint32_t i = 0; side != NULL && i < effect->nitems; i++)
		{
			if (qc_letters_would_split(st, side, qc_load_u64(effect->items + i * qc_effect_item_size(effect->kind))))
				return true;
		}
	}
	return false;
}

/* Does the plan remove messages that have no range beside them, and so leave a new one? */
static bool
credit_makes_gap(QcState *st, const QcPlan *plan)
{
	for (uint32_t e = 0; plan->needs.nleaving > 0 && e < plan->neffects; e++)
	{
		const QcEffect *effect = &plan->effects[e];

		for (uint32_t i = 0; effect->kind == QC_EFFECT_FINISH && effect->u.finish.group == QC_NO_GROUP && i < effect->nitems; i++)
		{
			QcFinishItem item;
			const QcPartition *partition;

			qc_effect_item(effect, i, &item);
			partition = qc_partition_by_id(st, item.partition);
			if (partition != NULL && partition->side == QC_SIDE_NONE &&
				qc_range_covered(st, partition, item.first - (item.first > 0), item.first + item.count + 1) == 0)
				return true;
		}
	}
	return false;
}

/*
 * Classify the entry as adding to the state, delivering from it or emptying it. This decides how
 * much of the memory reserve it may use.
 */
static QcUrgency
credit_urgency(QcState *st, const QcPlan *plan)
{
	if (plan->spares_reserve)
		return QC_URGENCY_ADDS;
	if (!plan->grows && credit_splits_letters(st, plan))
		return QC_URGENCY_DELIVERS;

	/* Messages only move within their queue, or a partition is made for that. */
	if (!plan->grows && plan->nappends + plan->needs.npartitions > 0 && plan->needs.ngroups == 0)
		return QC_URGENCY_LAST_RESORT;
	if (plan->needs.ntimers > 0 || plan->needs.nqueues > 0 || plan->needs.npartitions > 0 ||
		(plan->needs.ngroups > 0 && plan->needs.names[0] + plan->needs.names[1] +
		 plan->needs.names[2] + plan->needs.names[3] > 0))
		return QC_URGENCY_ADDS;
	if (plan->nappends > 0 || (plan->needs.nflights > 0 && plan->effects != NULL))
		return QC_URGENCY_DELIVERS;

	/* These objects stay, so they must not use up the room of acks and drops. */
	if (plan->needs.nleases > 0 || plan->needs.nflights > 0 || plan->needs.npending > 0 ||
		(plan->needs.nsought > 0 && plan->ordered) || credit_makes_gap(st, plan))
		return QC_URGENCY_LAST_RESORT;
	return QC_URGENCY_EMPTIES;
}

/* Take credit for all wanted objects, or for none (QC_FULL). Needs the exclusive state lock. */
static QcStatus
credit_objects(QcState *st, const QcWants *wants, QcUrgency urgency, QcLack *lack, QcError *err)
{
	qc_assert_exclusive(st);
	for (int i = 0; i < wants->nclasses; i++)
	{
		if (wants->n[i] > 0 && !(i == QC_CLASS_INDEX ? qc_index_credit(st, wants->n[i]) :
								 qc_mem_credit(&st->mem, (QcClass) i, wants->n[i], urgency)))
		{
			credit_return_objects(st, wants, i);
			if (i == QC_CLASS_INDEX)
				return qc_error_set(err, QC_FULL, "qlog.index_memory is full");
			*lack = QC_LACK_STATE;
			return qc_error_set(err, QC_FULL, "qlog.state_memory is full, %llu kB would be enough for this",
								(unsigned long long) qc_mem_needed(&st->mem, wants->n, urgency) / 1024);
		}
	}
	return QC_OK;
}

QcStatus
qc_credit_try_objects(QcState *st, const QcPlan *plan, QcLack *lack, QcError *err)
{
	QcWants		wants;
	QcStatus	status;

	credit_wants(plan, &wants);
	status = credit_objects(st, &wants, credit_urgency(st, plan), lack, err);
	if (status == QC_OK)
		credit_return_objects(st, &wants, wants.nclasses);
	return status;
}

/* The queue that an append goes to, or NULL if its partition does not exist. */
static QcQueue *
credit_append_queue(QcState *st, const QcPlanAppend *append)
{
	QcPartition *partition = qc_partition_by_id(st, append->partition);

	qc_assert_locked(st);
	return partition == NULL ? NULL : QC_AT(st, QcQueue, partition->queue);
}

/* Does this entry itself create the partition? */
static bool
credit_creates_partition(const QcPlan *plan, uint64_t partition)
{
	uint32_t	low = qc_lower_bound_u64(plan->made, plan->nmade, partition);

	return low < plan->nmade && plan->made[low] == partition;
}

/*
 * Has the queue been dropped? The answer must not depend on whether its rows have been freed yet.
 */
static bool
credit_queue_dropped(QcState *st, uint64_t id)
{
	const QcQueue *queue = qc_queue_by_id(st, id);

	return id != 0 && (queue == NULL || queue->state == QC_QUEUE_DEAD);
}

/*
 * Report that an idle partition was removed after messages were staged for it. A caller can
 * prevent this by marking the partition as in use.
 */
static QcStatus
credit_partition_removed(QcError *err)
{
	return qc_error_set(err, QC_RETRY, "a partition has been removed since a message was pushed to it");
}

/*
 * Check that the target partition of every delayed message exists or is created by this entry;
 * otherwise return QC_RETRY. Needs the state lock.
 */
static QcStatus
credit_check_delay_targets(QcState *st, const QcPlan *plan, QcError *err)
{
	qc_assert_locked(st);
	if (plan->needs.ntimers == 0)
		return QC_OK;
	for (uint32_t i = 0; i < plan->neffects; i++)
	{
		const QcEffect *effect = &plan->effects[i];
		uint64_t	target = effect->u.delay.partition;

		if (effect->kind == QC_EFFECT_DELAY && qc_partition_by_id(st, target) == NULL &&
			!credit_creates_partition(plan, target))
			return credit_partition_removed(err);
	}
	return QC_OK;
}

/*
 * Check that every append has a partition in a usable queue. Returns QC_RETRY if only the
 * partition is gone or the queue is being replaced, QC_NOTFOUND if the queue was dropped,
 * QC_DAMAGED if it is out of service, and QC_BUSY if it is changing. Needs the state lock.
 */
static QcStatus
credit_check_appends(QcState *st, const QcPlan *plan, QcError *err)
{
	qc_assert_locked(st);
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		QcQueue    *queue = credit_append_queue(st, &plan->appends[a]);

		if (queue == NULL && credit_creates_partition(plan, plan->appends[a].partition))
			continue;
		if ((queue == NULL || queue->handover == QC_HANDOVER_FROZEN) &&
			qc_succession_check(st, queue == NULL ? plan->appends[a].queue : queue->id, err) != QC_OK)
			return QC_RETRY;
		if (queue == NULL && !credit_queue_dropped(st, plan->appends[a].queue))
			return credit_partition_removed(err);
		if (queue == NULL || queue->state == QC_QUEUE_DEAD)
			return qc_error_set(err, QC_NOTFOUND, "queue has been dropped");
		if (queue->damaged)
			return qc_error_set(err, QC_DAMAGED, "queue is out of service");
		if (queue->changing)
			return QC_BUSY;
	}
	return QC_OK;
}

/* A callback of credit_visit_effects. It ignores the kinds of effect that do not concern it. */
typedef void (*EffectVisitor) (QcState *st, const QcEffect *effect, void *context);

/* Visit all effects, but only of a plan that is ordered or creates partitions or groups. */
static void
credit_visit_effects(QcState *st, const QcPlan *plan, EffectVisitor visit, void *context)
{
	if (plan->needs.npartitions == 0 && plan->needs.ngroups == 0 && !plan->ordered)
		return;
	for (uint32_t i = 0; i < plan->neffects; i++)
		visit(st, &plan->effects[i], context);
}

/*
 * Pin or unpin a queue, which may be NULL. With the last pin of the server go the cursors that were
 * set aside for plans older than a new group. Later plans count that group themselves.
 */
static void
credit_pin_queue(QcState *st, QcQueue *queue, bool on)
{
	uint32_t	one = on ? 1 : (uint32_t) -1;

	qc_assert_exclusive(st);
	if (queue == NULL)
		return;
	assert(on || queue->pins > 0);
	queue->pins += one;
	st->npins += one;
	if (st->npins > 0 || st->credited_cursors == 0)
		return;
	qc_mem_uncredit(&st->mem, QC_CLASS_CURSOR, st->credited_cursors);
	st->credited_cursors = 0;
}

/* An EffectVisitor that pins or unpins the queue of a new partition. context points to `on`. */
static void
credit_pin_effect(QcState *st, const QcEffect *effect, void *context)
{
	if (effect->kind == QC_EFFECT_PARTITION_CREATE)
		credit_pin_queue(st, qc_queue_by_id(st, effect->u.partition_create.queue), *(bool *) context);
}

/* Pin or unpin the partitions that the plan uses, so that none sleeps before it is sequenced. */
static inline void
credit_pin_partitions(QcState *st, const QcPlan *plan, bool on)
{
	uint64_t	id;

	if (plan->solo)
		qc_sleep_pin(st, plan->appends[0].partition, on);
	for (uint32_t e = 0; plan->effects != NULL && e < plan->neffects; e++)
	{
		for (uint32_t i = 0; qc_effect_partition(&plan->effects[e], i, &id); i++)
			qc_sleep_pin(st, id, on);
	}
}

bool
qc_plan_sleepers(QcState *st, const QcPlan *plan, QcSleepers *sleepers)
{
	uint64_t	id;

	sleepers->n = 0;
	if (plan->solo)
		qc_sleepers_add(st, sleepers, plan->appends[0].partition);
	for (uint32_t e = 0; plan->effects != NULL && e < plan->neffects; e++)
	{
		for (uint32_t i = 0; qc_effect_partition(&plan->effects[e], i, &id); i++)
			qc_sleepers_add(st, sleepers, id);
	}
	for (uint32_t i = 0; i < plan->nuses; i++)
	{
		memcpy(&id, plan->uses + (size_t) i * plan->use_stride, sizeof(id));
		qc_sleepers_add(st, sleepers, id);
	}
	return sleepers->n > 0;
}

/* Pin or unpin the plan's queues, once for each append and each new partition. */
static void
credit_pin_queues(QcState *st, const QcPlan *plan, bool on)
{
	for (uint32_t a = 0; a < plan->nappends; a++)
		credit_pin_queue(st, credit_append_queue(st, &plan->appends[a]), on);
	credit_visit_effects(st, plan, credit_pin_effect, &on);
}

/*
 * An EffectVisitor that counts a future group in its queue, or takes the count back if the bool at
 * context is false. Seeking a whole group also makes a new group, but it replaces the old one and
 * so does not count as `creating`. Needs the exclusive state lock.
 */
static void
credit_announce_effect(QcState *st, const QcEffect *effect, void *context)
{
	uint32_t	one = *(bool *) context ? 1 : (uint32_t) -1;
	bool		create = effect->kind == QC_EFFECT_GROUP_CREATE;
	QcQueue    *queue;

	qc_assert_exclusive(st);
	if (!create && (effect->kind != QC_EFFECT_SEEK || effect->u.seek.mode != QC_SEEK_GROUP))
		return;
	queue = qc_queue_by_id(st, create ? effect->u.group_create.queue : effect->u.seek.queue);
	if (queue == NULL)
		return;
	queue->credited_groups += one;
	queue->creating += create ? one : 0;
}

/*
 * Announce or withdraw the plan's new groups. Until a group is live, the announcement makes other
 * pushes take credit for its cursors. A joint entry's groups go live when it is settled.
 */
static void
credit_announce_groups(QcState *st, const QcPlan *plan, bool on)
{
	credit_visit_effects(st, plan, credit_announce_effect, &on);
}

/*
 * Take credit in all logs of the plan, or in none. Returns QC_BUSY and fills in *extend if a log
 * must grow first. Needs the exclusive state lock.
 */
static QcStatus
credit_logs(QcState *st, const QcPlan *plan, uint64_t segment_size, QcExtend *extend, QcError *err)
{
	qc_assert_exclusive(st);
	qc_assert(plan->nlogs > 0);
	for (uint32_t l = 0; l < plan->nlogs; l++)
	{
		QcLog	   *log = qc_log_by_id(st, plan->logs[l]);
		QcStatus	status;

		if (log == NULL)
			status = qc_error_set(err, QC_NOTFOUND, "log %llu does not exist",
								  (unsigned long long) plan->logs[l]);
		else
			status = qc_log_credit(st, log, plan->log_bytes[l], plan->log_record[l], segment_size,
								   extend);
		if (status == QC_OK)
			continue;
		while (l-- > 0)
			qc_log_uncredit(st, qc_log_by_id(st, plan->logs[l]), plan->log_bytes[l]);
		return status;
	}
	return QC_OK;
}

/* Return the log credit that the plan still has; placing a record reduces log_bytes. */
static void
credit_return_logs(QcState *st, const QcPlan *plan)
{
	qc_assert_exclusive(st);
	for (uint32_t l = 0; l < plan->nlogs; l++)
	{
		if (plan->log_bytes[l] > 0)
			qc_log_uncredit(st, qc_log_by_id(st, plan->logs[l]), plan->log_bytes[l]);
	}
}

/* The cursors that a plan needs: `now` for existing groups, `later` for announced ones. */
typedef struct CursorCount
{
	uint32_t	now;
	uint32_t	later;
} CursorCount;

/*
 * An EffectVisitor that adds one cursor for each group of a new partition to the CursorCount at
 * context. Side queues have no cursors. Needs the state lock.
 */
static void
credit_count_partition_cursors(QcState *st, const QcEffect *effect, void *context)
{
	CursorCount *count = context;
	QcQueue    *queue;

	qc_assert_locked(st);
	if (effect->kind != QC_EFFECT_PARTITION_CREATE ||
		effect->u.partition_create.side != QC_SIDE_NONE)
		return;

	/* A queue of this very entry has its default group only. */
	queue = qc_queue_by_id(st, effect->u.partition_create.queue);
	count->now += queue == NULL ? 1 : queue->ngroups;
	count->later += queue == NULL ? 0 : queue->credited_groups;
}

/* Count the cursors that the plan's appends and new partitions lack. Needs the state lock. */
static CursorCount
credit_count_cursors(QcState *st, const QcPlan *plan)
{
	CursorCount count = {0, 0};

	qc_assert_locked(st);
	for (uint32_t a = 0; a < plan->nappends; a++)
	{
		QcPartition *partition = qc_partition_by_id(st, plan->appends[a].partition);

		if (partition == NULL || partition->side != QC_SIDE_NONE)
			continue;
		count.now += qc_groups_lacking(st, partition);
		count.later += QC_AT(st, QcQueue, partition->queue)->credited_groups;
	}
	credit_visit_effects(st, plan, credit_count_partition_cursors, &count);
	return count;
}

/* The progress of credit_check_group through the effects of a plan. */
typedef struct NewGroups
{
	QcPlan	   *plan;
	QcStatus	status;
	QcError    *err;
	uint64_t	queue;			/* the queue of the previous group effect */
	uint32_t	made;			/* groups created in that queue, minus groups dropped */
} NewGroups;

/*
 * An EffectVisitor, with a NewGroups as context, that enforces QC_GROUPS_MAX. For a created or
 * sought group it also asks for one spare cursor per pin of the queue, because the plans that hold
 * those pins did not count this group. Needs the exclusive state lock.
 */
static void
credit_check_group(QcState *st, const QcEffect *effect, void *context)
{
	NewGroups  *new = context;
	bool		create = effect->kind == QC_EFFECT_GROUP_CREATE;
	uint64_t	id = create ? effect->u.group_create.queue :
		effect->kind == QC_EFFECT_GROUP_DROP ? effect->u.group_drop.queue : effect->u.seek.queue;
	QcQueue    *queue;

	qc_assert_locked(st);
	if (!create && effect->kind != QC_EFFECT_GROUP_DROP &&
		(effect->kind != QC_EFFECT_SEEK || effect->u.seek.mode != QC_SEEK_GROUP))
		return;
	queue = qc_queue_by_id(st, id);
	if (queue == NULL)
		return;
	if (id != new->queue)
		new->made = 0;
	new->queue = id;
	if (effect->kind == QC_EFFECT_GROUP_DROP)
	{
		new->made--;
		return;
	}
	new->plan->needs.nspare += queue->pins;
	if (!create)
		return;
	new->made++;
	if ((int64_t) queue->ngroups + queue->creating + (int32_t) new->made > QC_GROUPS_MAX)
		new->status = qc_error_set(new->err, QC_LIMIT, "a queue can have %d consumer groups",
								   QC_GROUPS_MAX);
}

/* Set needs.nspare, and return QC_LIMIT if a queue would have too many groups. */
static QcStatus
credit_check_groups(QcState *st, QcPlan *plan, QcError *err)
{
	NewGroups	new = {plan, QC_OK, err, 0, 0};

	qc_assert(!plan->credited && plan->needs.nspare == 0);
	credit_visit_effects(st, plan, credit_check_group, &new);
	return new.status;
}

/*
 * Recount the plan's cursors just before it is sequenced. Groups that appeared after its credit
 * need more, which come from the spare cursors that their creators set aside. The plan's own spare
 * cursors then join that pool, unless no plan is left to need them.
 * Needs the exclusive state lock.
 */
static void
credit_recount_cursors(QcState *st, QcPlan *plan)
{
	uint32_t	credited = plan->needs.ncursors;
	uint32_t	needed = credit_count_cursors(st, plan).now;

	qc_assert_exclusive(st);
	if (needed > credited)
	{
		assert(st->credited_cursors >= needed - credited);
		st->credited_cursors -= needed - credited;
		plan->needs.ncursors = needed;
	}
	if (st->npins == 0)
		return;
	st->credited_cursors += plan->needs.nspare;
	plan->needs.nspare = 0;
}

void
qc_plan_touch(QcRing *ring, const QcPlan *plan)
{
	bool		big;

	qc_ring_touch(ring, qc_ring_need(ring, plan->nparts, plan->bytes, &big));
}

bool
qc_plan_has_room(const QcRing *ring, const QcPlan *plan)
{
	return qc_ring_has_room(ring, plan->ring_need);
}

/* Set ring_need and big. Returns QC_LIMIT if the entry can never fit the ring or a log file. */
static QcStatus
credit_check_size(const QcRing *ring, QcPlan *plan, uint64_t segment_size, QcError *err)
{
	qc_assert(plan->nparts >= plan->nlogs);
	plan->ring_need = qc_ring_need(ring, plan->nparts, plan->bytes, &plan->big);
	if (plan->ring_need > qc_ring_need_max(ring))
		return qc_error_set(err, QC_LIMIT, "entry touches too many logs for qlog.buffers");
	for (uint32_t l = 0; l < plan->nlogs; l++)
	{
		if (plan->log_record[l] > segment_size / 2)
			return qc_error_set(err, QC_LIMIT, "log entry is larger than half a log file");
	}
	return QC_OK;
}

/* Check that the state takes what the plan adds, and count the cursors for that. Fails as qc_plan_credit does. */
static QcStatus
credit_check_additions(QcState *st, QcPlan *plan, QcLack *lack, QcError *err)
{
	QcStatus	status = credit_check_appends(st, plan, err);
	CursorCount cursors;

	*lack = status == QC_BUSY ? QC_LACK_QUEUE : QC_LACK_NOTHING;
	if (status == QC_OK)
		status = credit_check_delay_targets(st, plan, err);
	if (status != QC_OK)
		return status;
	cursors = credit_count_cursors(st, plan);
	plan->needs.ncursors = cursors.now + cursors.later;
	return credit_check_groups(st, plan, err);
}

QcStatus
qc_plan_credit(QcState *st, QcRing *ring, QcPlan *plan, uint64_t segment_size, QcLack *lack,
			   QcExtend *extend, QcError *err)
{
	bool		adds = !credit_adds_nothing(plan);
	QcStatus	status;
	QcSleepers	sleepers;
	QcWants		wants;

	assert(!plan->credited);
	assert(plan->effects != NULL ||
		   plan->needs.npartitions + plan->needs.ngroups + plan->needs.ntimers == 0);
	qc_assert_exclusive(st);
	*lack = QC_LACK_PARTITIONS;
	if (st->sleep.count > 0 && qc_plan_sleepers(st, plan, &sleepers))
		return QC_BUSY;
	*lack = QC_LACK_NOTHING;
	plan->needs.ncursors = plan->needs.nspare = 0;
	status = adds ? credit_check_additions(st, plan, lack, err) : QC_OK;
	if (status != QC_OK)
		return status;
	status = credit_check_size(ring, plan, segment_size, err);
	if (status != QC_OK)
		return status;
	if (!qc_plan_has_room(ring, plan))
	{
		*lack = QC_LACK_RING;
		return QC_BUSY;
	}
	if (plan->ndedups > 0 && plan->ndedups > qc_dedup_room(st))
	{
		*lack = QC_LACK_DEDUP;
		return QC_BUSY;
	}
	credit_wants(plan, &wants);
	status = adds ? qc_charges_judge(st, plan, lack, err) : QC_OK;
	if (status != QC_OK)
		return status;
	status = credit_objects(st, &wants, credit_urgency(st, plan), lack, err);
	if (status != QC_OK)
		return status;
	status = credit_logs(st, plan, segment_size, extend, err);
	*lack = status == QC_BUSY ? QC_LACK_LOG : QC_LACK_NOTHING;
	if (status == QC_OK && adds)
	{
		status = qc_volume_credit(st, plan, err);
		if (status != QC_OK)
			credit_return_logs(st, plan);
	}
	if (status != QC_OK)
	{
		credit_return_objects(st, &wants, wants.nclasses);
		return status;
	}
	if (adds)
	{
		credit_pin_queues(st, plan, true);
		credit_announce_groups(st, plan, true);
	}
	credit_pin_partitions(st, plan, true);
	if (plan->ndedups > 0)
		st->dedups.credited += plan->ndedups;
	plan->credited = true;
	return QC_OK;
}

void
qc_plan_small_pass(QcSmallPlan *from, QcSmallPlan *to, uint64_t bytes)
{
	assert(from->plan.credited && to->plan.credited && from->log_bytes >= bytes);
	from->log_bytes -= bytes;
	to->log_bytes += bytes;
}

void
qc_plan_small_borrow(const QcRing *ring, QcSmallPlan *small, QcSmallPlan *lender)
{
	QcPlan	   *plan = &small->plan;

	assert(!plan->credited && plan->immediate);
	plan->ring_need = qc_ring_need(ring, plan->nparts, plan->bytes, &plan->big);
	plan->credited = true;
	small->log_bytes = 0;
	qc_plan_small_pass(lender, small, small->log_record);
}

void
qc_plan_uncredit(QcState *st, QcPlan *plan)
{
	QcWants		wants;

	assert(plan->credited && plan->seq == 0);
	qc_assert_exclusive(st);
	credit_wants(plan, &wants);
	if (!credit_adds_nothing(plan))
	{
		credit_pin_queues(st, plan, false);
		qc_volume_uncredit(st, plan);
		credit_announce_groups(st, plan, false);
	}
	credit_pin_partitions(st, plan, false);
	credit_return_logs(st, plan);
	credit_return_objects(st, &wants, wants.nclasses);
	st->dedups.credited -= plan->ndedups;
	plan->credited = false;
}

/*
 * The short way of qc_credit_use for a solo plan, whose three objects are always used up.
 * Returns false if cursors are involved as well. Needs the exclusive state lock.
 */
static bool
credit_use_solo(QcState *st, const QcPlan *plan)
{
	QcPartition *partition = qc_partition_by_id(st, plan->appends[0].partition);
	QcQueue    *queue = QC_AT(st, QcQueue, partition->queue);

	qc_assert(plan->needs.nindex == 1 && plan->needs.npending == 1 && plan->needs.nitems == 0);
	if (plan->needs.ncursors > 0 || partition->group_changes != queue->group_changes)
		return false;
	queue->credited_bytes -= plan->records[0].size;
	credit_pin_queue(st, queue, false);
	partition->pins--;
	partition->used = 1;
	return true;
}

void
qc_credit_use(QcState *st, QcPlan *plan, QcWants *others)
{
	qc_assert_exclusive(st);
	qc_assert(plan->credited);
	others->nclasses = 0;
	if (plan->solo && credit_use_solo(st, plan))
		return;
	if (!credit_adds_nothing(plan))
	{
		credit_recount_cursors(st, plan);
		credit_pin_queues(st, plan, false);
		qc_volume_uncredit(st, plan);
		if (plan->xid == 0)
			credit_announce_groups(st, plan, false);
	}
	credit_pin_partitions(st, plan, false);
	credit_wants(plan, others);
	for (int i = 0; i < others->nclasses; i++)
		others->n[i] = st->mem.pools[i].ncredited - others->n[i];
}

void
qc_credit_end(QcState *st, QcPlan *plan, const QcWants *others)
{
	qc_assert_exclusive(st);
	qc_assert(plan->credited && plan->seq != 0);
	for (int i = 0; i < others->nclasses; i++)
	{
		uint32_t	credited = st->mem.pools[i].ncredited;

		if (credited == others->n[i])
			continue;
		assert(credited > others->n[i]);
		qc_mem_uncredit(&st->mem, (QcClass) i, credited - others->n[i]);
	}

	/* The log credit of a small plan was for the largest possible size. */
	credit_return_logs(st, plan);
	plan->credited = false;
}
