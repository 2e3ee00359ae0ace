/*
 * call.c
 *		The calls of purges and seeks, and their exemptions (call.h).
 */
#include "core/state/call.h"

#include <assert.h>
#include <stddef.h>

#include "core/base/mutant.h"
#include "core/state/sleep.h"
#include "core/state/steps.h"
#include "core/state/tree.h"
#include "core/state/wait.h"
#include "core/state/walk.h"

/* The exemptions of open calls may take this part of the state memory, as a divisor. Producers need the rest. */
#define OPEN_SHARE 4

static_assert(sizeof(QcCall) <= QC_BYTES_UNSETTLED_ITEM && sizeof(QcExemption) <= QC_BYTES_PENDING, "calls and exemptions");

static int
call_order(const QcCall *a, const QcCall *b)
{
	if (a->queue != b->queue)
		return a->queue < b->queue ? -1 : 1;
	if (a->partition != b->partition)
		return a->partition < b->partition ? -1 : 1;
	if (a->at != b->at)
		return a->at < b->at ? -1 : 1;
	return a->is_logged - b->is_logged;
}

/* Two ended calls may have the same name. */
static int
call_compare(const QcState *st, QcRef a, QcRef b)
{
	int			order = call_order(QC_AT(st, QcCall, a), QC_AT(st, QcCall, b));

	return order != 0 ? order : (a > b) - (a < b);
}

static int
exemption_order(const QcExemption *a, const QcExemption *b)
{
	if (a->partition != b->partition)
		return a->partition < b->partition ? -1 : 1;
	if (a->group != b->group)
		return a->group < b->group ? -1 : 1;
	return (a->first > b->first) - (a->first < b->first);
}

static int
exemption_compare(const QcState *st, QcRef a, QcRef b)
{
	return exemption_order(QC_AT(st, QcExemption, a), QC_AT(st, QcExemption, b));
}

/* The keys have several fields, so this file searches the trees by itself. */
static const QcTreeKind call_tree = {offsetof(QcCall, tree), call_compare, NULL};
static const QcTreeKind exemption_tree = {offsetof(QcExemption, tree), exemption_compare, NULL};

/* Return the first call that sorts after the key, or also at it. */
static QcCall *
call_seek(const QcState *st, const QcCall *key, bool or_at)
{
	QcCall	   *found = NULL;

	qc_assert_locked(st);
	for (QcCall *call = QC_AT(st, QcCall, st->calls); call != NULL;)
	{
		bool		fits = call_order(call, key) + or_at > 0;

		if (fits)
			found = call;
		call = QC_AT(st, QcCall, fits ? call->tree.left : call->tree.right);
	}
	return found;
}

/* Return the first call of a queue and a partition that has this time or a later one. */
static QcCall *
call_from(const QcState *st, uint64_t queue, uint64_t partition, int64_t at)
{
	QcCall	   *call = call_seek(st, &(QcCall) {.queue = queue, .partition = partition, .at = at}, true);

	return call != NULL && call->queue == queue && call->partition == partition ? call : NULL;
}

QcCall *
qc_call_find(const QcState *st, uint64_t queue, uint64_t partition, int64_t at)
{
	QcCall		key = {.queue = queue, .partition = partition, .at = at, .is_logged = true};
	QcCall	   *call = call_seek(st, &key, true);

	return call != NULL && call_order(call, &key) == 0 ? call : NULL;
}

QcCall *
qc_call_after(const QcState *st, const QcCall *last)
{
	return call_seek(st, last != NULL ? last : &(QcCall) {0}, false);
}

QcCall *
qc_call_next(const QcState *st, const QcPartition *partition, const QcCall *last)
{
	uint64_t	queue = QC_AT(st, QcQueue, partition->queue)->id;
	uint64_t	scope = last == NULL ? 0 : last->partition;
	QcCall	   *call = last == NULL ? call_from(st, queue, 0, 0) : qc_call_after(st, last);

	if (partition->side != QC_SIDE_NONE)
		return NULL;
	if (call != NULL && call->queue == queue && call->partition == scope)
		return call;
	return scope == 0 ? call_from(st, queue, partition->id, 0) : NULL;
}

QcCall
qc_call_of_item(const QcUnsettledItem *item)
{
	if ((item->kind == QC_UNSETTLED_PURGE || item->kind == QC_UNSETTLED_NOTHING) && item->count == QC_ITEM_CALLED)
		return (QcCall) {.kind = QC_CALL_PURGE, .queue = item->first, .partition = item->partition, .at = item->due, .seq = item->called_after};
	if (item->kind == QC_UNSETTLED_GROUP_SEEK)
		return (QcCall) {.kind = QC_CALL_SEEK, .queue = item->partition, .at = item->called_at, .successor = (uint32_t) item->first};
	if (item->kind == QC_UNSETTLED_GROUP_CREATE)
		return (QcCall) {.kind = QC_CALL_SEEK, .queue = item->partition, .at = item->called_at, .successor = item->group};
	if (item->kind == QC_UNSETTLED_SKIP)
		return (QcCall) {.kind = QC_CALL_SEEK, .queue = item->first, .partition = item->partition, .at = item->called_at};
	return (QcCall) {0};
}

/* The successor would get again what the group has finished of the later messages. So the group takes none meanwhile. */
static void
call_hold_group(QcState *st, QcCall *call)
{
	QcGroup    *group = qc_call_replaces_group(call) ? qc_walk_find_group(st, call->queue, call->group) : NULL;

	/* One transaction at a time seeks a group, and its first call ends last. */
	call->holds_group = group != NULL && !group->is_sought;
	if (call->holds_group)
		group->is_sought = true;
}

static QcCall *
call_add(QcState *st, const QcCall *model, bool credited)
{
	QcRef		ref = qc_mem_take(&st->mem, QC_CLASS_UNSETTLED_ITEM, credited);
	QcCall	   *call = QC_AT(st, QcCall, ref);

	qc_assert_exclusive(st);
	if (call == NULL)
		return NULL;
	*call = *model;
	(void) qc_tree_insert(st, &call_tree, &st->calls, ref);
	return call;
}

QcCall *
qc_call_open(QcState *st, QcCall model)
{
	const QcQueue *queue = qc_queue_by_id(st, model.queue);
	QcCall	   *call;

	for (;; model.at++)
	{
		const QcCall *other = call_from(st, model.queue, model.partition, model.at);

		/* A checkpoint names the queue's last purge by its time, also when that has ended. */
		if ((other == NULL || other->at != model.at) && (queue == NULL || queue->purge_time != model.at))
			break;
	}
	if (!qc_mem_credit(&st->mem, QC_CLASS_UNSETTLED_ITEM, 1, QC_URGENCY_EMPTIES))
		return NULL;
	call = call_add(st, &model, true);
	call_hold_group(st, call);
	return call;
}

QcCall *
qc_call_log(QcState *st, QcCall model, bool credited)
{
	QcCall	   *call = qc_call_find(st, model.queue, model.partition, model.at);

	model.is_logged = true;
	if (call == NULL)
		return call_add(st, &model, credited);

	/* A checkpoint has the exemptions before the entry, which alone knows these fields. */
	if (model.xid != 0)
	{
		call->kind = model.kind;
		call->seq = model.seq;
		call->xid = model.xid;
	}
	return call;
}

void
qc_call_end(QcState *st, QcCall *call)
{
	QcGroup    *group = call->holds_group ? qc_walk_find_group(st, call->queue, call->group) : NULL;

	qc_assert_exclusive(st);
	qc_assert(!call->has_ended);
	if (group != NULL)
	{
		group->is_sought = false;
		qc_wake_resumed(st, group);
	}
	qc_tree_remove(st, &call_tree, &st->calls, QC_REF(st, call));
	call->has_ended = true;
	if (call->exemptions == 0)
		qc_mem_free(&st->mem, QC_CLASS_UNSETTLED_ITEM, QC_REF(st, call));
	else
		(void) qc_tree_insert(st, &call_tree, &st->ended_calls, QC_REF(st, call));
}

/* ---- exemptions ---- */

/* Return the last exemption that sorts at or before the key, or else the first one at or after it. */
static QcExemption *
exemption_near(const QcState *st, const QcCall *call, const QcExemption *key, bool before)
{
	QcExemption *found = NULL;

	qc_assert_locked(st);
	for (QcExemption *at = QC_AT(st, QcExemption, call == NULL ? 0 : call->exemptions); at != NULL;)
	{
		int			order = exemption_order(at, key);

		if (order == 0)
			return at;
		if ((order < 0) == before)
			found = at;
		at = QC_AT(st, QcExemption, order < 0 ? at->tree.right : at->tree.left);
	}
	return found;
}

QcExemption *
qc_exemption_seek(const QcState *st, const QcCall *call, uint64_t partition, uint32_t group, uint64_t position)
{
	return exemption_near(st, call, &(QcExemption) {.partition = partition, .group = group, .first = position}, false);
}

/* Return the last exemption of a partition and a group that begins at or below the position, or NULL. */
static QcExemption *
exemption_below(const QcState *st, const QcCall *call, uint64_t partition, uint32_t group, uint64_t position)
{
	QcExemption *found = exemption_near(st, call, &(QcExemption) {.partition = partition, .group = group, .first = position}, true);

	return found != NULL && found->partition == partition && found->group == group ? found : NULL;
}

bool
qc_call_exempts_some(const QcState *st, const QcCall *call, uint64_t partition)
{
	const QcExemption *first = qc_exemption_seek(st, call, partition, 0, 0);

	return first != NULL && first->partition == partition;
}

uint64_t
qc_call_bound(const QcState *st, const QcCall *call, uint64_t partition)
{
	const QcExemption *rest = exemption_below(st, call, partition, QC_NO_GROUP, UINT64_MAX);

	return rest == NULL ? UINT64_MAX : rest->first;
}

bool
qc_call_exempts(const QcState *st, const QcCall *call, uint64_t partition, uint32_t group, uint64_t position)
{
	const QcExemption *run = exemption_below(st, call, partition, group, position);

	return (run != NULL && position - run->first < run->count) || position >= qc_call_bound(st, call, partition);
}

bool
qc_call_exempts_flight(const QcState *st, const QcCall *call, const QcFlight *flight)
{
	const QcCursor *cursor;

	if (call == NULL || call->exemptions == 0)
		return false;
	cursor = QC_AT(st, QcCursor, flight->cursor);
	return qc_call_exempts(st, call, QC_AT(st, QcPartition, cursor->partition)->id, (uint32_t) QC_AT(st, QcGroup, cursor->group)->id, flight->position);
}

/* Return the memory for an exemption, or NULL. */
static QcExemption *
exemption_allocate(QcState *st, QcCall *call)
{
	QcRef		ref;

	if (!call->is_logged)
	{
		if ((uint64_t) st->nopen_exemptions * QC_BYTES_PENDING * OPEN_SHARE >= st->mem.total[QC_BUDGET_STATE] ||
			!qc_mem_credit(&st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_LAST_RESORT))
			call->has_overflowed = true;
		if (call->has_overflowed)
			return NULL;
		st->nopen_exemptions++;
		return QC_AT(st, QcExemption, qc_mem_alloc_credited(&st->mem, QC_CLASS_PENDING));
	}
	ref = qc_mem_alloc(&st->mem, QC_CLASS_PENDING);

	/* Going on would lose messages. The next start replays the entry with more memory. */
	assert(ref != 0 || !st->clock.running);
	st->effect_lost |= ref == 0;
	return QC_AT(st, QcExemption, ref);
}

/* The row of a partition has the exemptions of logged calls. */
static void
exemption_dirty_row(QcState *st, const QcCall *call, uint64_t id)
{
	QcPartition *partition = call->is_logged ? qc_partition_by_id(st, id) : NULL;

	if (partition != NULL)
		qc_dirty_partition(st, partition);
}

void
qc_call_exempt(QcState *st, QcCall *call, QcExemption model)
{
	bool		is_rest = model.count == QC_EXEMPT_REST;
	QcExemption *known = exemption_below(st, call, model.partition, model.group, is_rest ? UINT64_MAX : model.first);

	qc_assert_exclusive(st);
	if (call->has_overflowed || call->is_complete || model.first >= qc_call_bound(st, call, model.partition) ||
		(is_rest && QC_MUTATED(QC_MUTANT_CALL_TAKES_LATER)))
		return;
	if (known != NULL && is_rest)
		known->first = model.first;
	else if (known != NULL && model.first + model.count <= known->first + known->count)
		return;
	else if (known != NULL && model.first <= known->first + known->count)
		known->count = (uint32_t) (model.first + model.count - known->first);
	else if ((known = exemption_allocate(st, call)) != NULL)
	{
		*known = model;
		(void) qc_tree_insert(st, &exemption_tree, &call->exemptions, QC_REF(st, known));
		if (call->is_logged)
			qc_sleep_pin(st, model.partition, true);
	}
	exemption_dirty_row(st, call, model.partition);
}

bool
qc_call_load_exemption(QcState *st, QcCall *call, QcPartition *partition, QcExemption model)
{
	const QcExemption *known = exemption_near(st, call, &model, false);
	QcRef		ref;

	if (known != NULL && exemption_order(known, &model) == 0)
		return true;
	ref = qc_mem_alloc(&st->mem, QC_CLASS_PENDING);
	if (ref == 0)
		return false;
	*QC_AT(st, QcExemption, ref) = model;
	(void) qc_tree_insert(st, &exemption_tree, &call->exemptions, ref);
	partition->pins++;
	return true;
}

void
qc_exemption_free(QcState *st, QcCall *call, QcExemption *exemption)
{
	qc_assert_exclusive(st);
	exemption_dirty_row(st, call, exemption->partition);
	if (call->is_logged)
		qc_sleep_pin(st, exemption->partition, false);
	else
		st->nopen_exemptions--;
	qc_tree_remove(st, &exemption_tree, &call->exemptions, QC_REF(st, exemption));
	qc_mem_free(&st->mem, QC_CLASS_PENDING, QC_REF(st, exemption));
	if (!call->has_ended || call->exemptions != 0)
		return;
	qc_tree_remove(st, &call_tree, &st->ended_calls, QC_REF(st, call));
	qc_mem_free(&st->mem, QC_CLASS_UNSETTLED_ITEM, QC_REF(st, call));
}

void
qc_calls_exempt_settled(QcState *st, const QcPartition *partition, uint64_t first, uint64_t xid)
{
	for (QcCall *call = NULL; (call = qc_call_next(st, partition, call)) != NULL;)
	{
		if (!call->is_logged && (xid == 0 || call->xid == xid))
			qc_call_exempt(st, call, qc_exemption_from(partition->id, first));
	}
}

void
qc_calls_exempt_unsettled(QcState *st, uint64_t xid)
{
	for (const QcUnsettled *entry = QC_AT(st, QcUnsettled, st->unsettled.head); entry != NULL; entry = QC_AT(st, QcUnsettled, entry->all.next))
	{
		for (QcRef ref = entry->xid == xid ? 0 : entry->pendings; ref != 0; ref = QC_AT(st, QcPending, ref)->of_unsettled)
		{
			const QcPending *pending = QC_AT(st, QcPending, ref);

			qc_step(st);
			qc_calls_exempt_settled(st, QC_AT(st, QcPartition, pending->partition), pending->first, xid);
		}
	}
}
