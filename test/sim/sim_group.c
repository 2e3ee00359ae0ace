/*
 * sim_group.c
 *		Clients of a simulated server change consumer groups and purge; pops look at partitions that their group has not looked
 *		at.
 *
 * The steps of src/pg/subscribe/group.c, pg/subscribe/group_alter.c, pg/sql/purge.c, pg/xact/calls.c and pg/group/group.c.
 */
#include "sim_server.h"

#include "core/delivery/cursor.h"
#include "core/delivery/group.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/state/call.h"
#include "core/state/group_definition.h"
#include "core/state/range.h"

#define POSITION_MAX 30
#define EXEMPT_SLICE 2			/* exemptions in one entry */

/* ---- choosing a change ---- */

/* As the core numbers them. */
static const uint8_t starts[] = {
	[SIM_FROM_OLDEST] = QC_START_OLDEST,
	[SIM_FROM_NEW] = QC_START_NEW,
	[SIM_FROM_POSITION] = QC_START_POSITION,
	[SIM_FROM_TIME] = QC_START_TIME
};

static const QcOption own_options[SIM_OWN_COUNT] = {
	[SIM_OWN_RETRIES] = QC_OPT_RETRY_LIMIT,
	[SIM_OWN_PLACES] = QC_OPT_CONCURRENCY_LIMIT,
	[SIM_OWN_RATE] = QC_OPT_RATE_LIMIT
};

/* A time at which there is something to tell apart, if there is one. */
static int64_t
some_time(SimWorld *w, uint32_t queue)
{
	const SimOracle *o = w->oracle;
	uint32_t	from = o->nmessages == 0 ? 0 : (uint32_t) sim_below(w, o->nmessages);

	for (uint32_t i = from; i < o->nmessages; i++)
	{
		if (o->messages[i].queue == queue && o->messages[i].at != 0)
			return o->messages[i].at + (int64_t) sim_below(w, 2);
	}
	return w->now + (int64_t) sim_below(w, 2000) - 1000;
}

/* Where the group shall stand in all partitions. */
static void
choose_start(SimWorld *w, SimChange *change)
{
	change->start = (SimStart) sim_below(w, 4);
	change->partition = SIM_NONE;
	if (change->start == SIM_FROM_POSITION)
		change->start_at = (int64_t) sim_below(w, POSITION_MAX);
	else if (change->start == SIM_FROM_TIME)
		change->start_at = some_time(w, change->queue);
}

/* ... or in one that there is. */
static void
choose_place(SimProc *p, const QcQueue *queue, SimChanging *changing)
{
	SimWorld   *w = p->world;
	SimChange  *change = &changing->change;
	uint32_t	number = (uint32_t) sim_below(w, w->config.partitions);
	QcStr		name = sim_partition_name(number);
	const QcPartition *partition = qc_partition_by_name(p->server->st, queue,
														(const char *) name.bytes, name.len);

	if (partition == NULL)
	{
		number = 0;
		partition = qc_partition_by_id(p->server->st, queue->default_partition_id);
	}
	change->partition = number;
	change->start = sim_chance(w, 30) ? SIM_FROM_NEW : SIM_FROM_POSITION;
	change->start_at = change->start == SIM_FROM_NEW ? INT64_MAX :
		(int64_t) sim_below(w, partition->next + 1);
	changing->item = (QcSeekItem)
	{
		.partition = partition->id, .position = (uint64_t) change->start_at
	};
	changing->nitems = 1;
}

static void
choose_seek(SimProc *p, QcQueue *queue, SimChanging *changing)
{
	SimChange  *change = &changing->change;
	QcSeek	   *seek = &changing->effect.seek;

	change->kind = SIM_SEEK;
	changing->kind = QC_EFFECT_SEEK;
	*seek = (QcSeek)
	{
		.mode = QC_SEEK_SET, .queue = queue->id, .group = change->id
	};
	if (sim_chance(p->world, 50))
	{
		choose_place(p, queue, changing);
		return;
	}
	choose_start(p->world, change);
	seek->mode = QC_SEEK_GROUP;
	seek->start = starts[change->start];
	seek->start_at = change->start_at;
	seek->successor = change->id = queue->next_group++;
}

/* Pause the group or resume it, and give it other limits. */
static void
choose_definition(SimProc *p, const QcQueue *queue, const SimGroup *group, SimChanging *changing)
{
	SimWorld   *w = p->world;
	SimDefinition *definition = &changing->change.definition;
	QcOptions	options = {0};
	QcWriter	writer;

	definition->paused = !group->definition.paused && sim_chance(w, 40);
	for (int i = 0; i < SIM_OWN_COUNT; i++)
	{
		if (!sim_chance(w, 40))
			continue;
		definition->has[i] = true;
		definition->value[i] = (int64_t) sim_below(w, 5) * (i == SIM_OWN_RATE ? 15 : 1);
		options.set |= QC_OPTION_BIT(own_options[i]);
		options.value[own_options[i]] = definition->value[i];
	}
	qc_writer_init(&writer, sim_arena_take(&p->arena, QC_OPTIONS_ENCODED_MAX), QC_OPTIONS_ENCODED_MAX);
	qc_options_put(&writer, &options);
	changing->change.kind = SIM_DEFINE;
	changing->kind = QC_EFFECT_GROUP_ALTER;
	changing->effect.alter = (QcGroupAlter)
	{
		.queue = queue->id, .flags = definition->paused ? QC_QUEUE_NO_POP : 0,
		.name = sim_group_name(changing->change.group)
	};
	changing->effect.alter.options = (QcStr) {writer.buf, (uint16_t) writer.len};
}

static void
choose_group(SimProc *p, QcQueue *queue, SimChanging *changing)
{
	SimChange  *change = &changing->change;
	const SimGroup *group = &p->world->oracle->queues[change->queue].groups[change->group];

	change->id = group->id;
	if (!group->there)
	{
		change->kind = SIM_SUBSCRIBE;
		change->id = queue->next_group++;
		choose_start(p->world, change);
		changing->kind = QC_EFFECT_GROUP_CREATE;
		changing->effect.create = (QcGroupCreate)
		{
			.group = change->id, .queue = queue->id, .start = starts[change->start],
			.start_at = change->start_at, .name = sim_group_name(change->group)
		};
	}
	else if (change->group > 0 && sim_chance(p->world, 20))
	{
		change->kind = SIM_UNSUBSCRIBE;
		changing->kind = QC_EFFECT_GROUP_DROP;
		changing->effect.drop = (QcGroupDrop)
		{
			.queue = queue->id, .group = change->id
		};
	}
	else if (sim_chance(p->world, group->definition.paused ? 60 : 35))
		choose_definition(p, queue, group, changing);
	else
		choose_seek(p, queue, changing);
}

static void
choose_purge(SimProc *p, const QcQueue *queue, SimChanging *changing)
{
	SimChange  *change = &changing->change;

	change->kind = SIM_PURGE;
	change->partition = SIM_NONE;
	changing->kind = QC_EFFECT_PURGE;
	changing->effect.purge = (QcPurge)
	{
		.queue = queue->id, .entry = QC_PURGE_REQUEST
	};
	if (sim_chance(p->world, 50))
		return;
	change->partition = 0;
	changing->effect.purge.partition = queue->default_partition_id;
}

/* Is something being pushed to the partition, or is a message leased or postponed? */
static bool
is_busy(const QcState *st, const QcPartition *partition)
{
	bool		busy = partition->pending.head != 0;

	for (const QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors); cursor != NULL; cursor = QC_AT(st, QcCursor, cursor->next))
		busy |= cursor->nleased > 0 || cursor->untried;
	return busy;
}

/* Most purges, subscriptions to new messages, and seeks to the end of all partitions get a call. The others are logged as by pgmq and by earlier releases. */
static void
open_call(SimProc *p, const QcQueue *queue, uint64_t xid, SimChanging *changing)
{
	QcState    *st = p->server->st;
	QcCall		model = {.queue = queue->id, .at = p->world->now, .seq = st->seq, .xid = xid};

	if (changing->kind == QC_EFFECT_PURGE)
		model.partition = changing->effect.purge.partition;
	else if (changing->kind == QC_EFFECT_SEEK && changing->effect.seek.mode == QC_SEEK_GROUP && changing->change.start == SIM_FROM_NEW)
	{
		model.kind = QC_CALL_SEEK;
		model.group = (uint32_t) changing->effect.seek.group;
	}
	else if (changing->kind == QC_EFFECT_GROUP_CREATE && changing->change.start == SIM_FROM_NEW)
	{
		model.kind = QC_CALL_SEEK;
		model.group = QC_NO_GROUP;
	}
	else
		return;
	if (sim_chance(p->world, 20) || (changing->call = qc_call_open(st, model)) == NULL)
		return;
	if (changing->kind == QC_EFFECT_PURGE)
	{
		changing->effect.purge.called_at = changing->call->at;
		changing->effect.purge.called_after = model.seq;
	}
	else if (changing->kind == QC_EFFECT_SEEK)
		changing->effect.seek.start_at = changing->call->at;
	else
		changing->effect.create.start_at = changing->call->at;
	changing->change.called = ++p->world->oracle->clock;
	p->world->oracle->clock++;
	for (uint32_t number = 0; number < SIM_PARTITIONS_MAX; number++)
	{
		const QcPartition *partition = sim_partition_by_number(st, queue, number);

		changing->change.was_busy[number] = partition != NULL && is_busy(st, partition);
	}
}

/* Log a slice of the call's exemptions, and return false if that fails. */
static bool
log_exempt_slice(SimProc *p, QcCall *call)
{
	QcExempt	exempt = {.queue = call->queue, .partition = call->partition, .called_at = call->at};
	QcExemptItem *items = sim_arena_take(&p->arena, EXEMPT_SLICE * sizeof(QcExemptItem));
	QcSmallPlan *small = sim_arena_take(&p->arena, sizeof(QcSmallPlan));
	size_t		size = qc_effect_size(QC_EFFECT_EXEMPT, &exempt, EXEMPT_SLICE);
	uint32_t	n = 0;
	QcWriter	w;

	for (QcExemption *exemption; n < EXEMPT_SLICE && (exemption = qc_exemption_seek(p->server->st, call, 0, 0, 0)) != NULL; n++)
	{
		items[n] = (QcExemptItem) {.partition = exemption->partition, .first = exemption->first, .count = exemption->count, .group = exemption->group};
		qc_exemption_free(p->server->st, call, exemption);
	}
	qc_plan_small(small, sim_arena_take(&p->arena, QC_SMALL_BUFFER(size)), size);
	qc_plan_small_uses(small, &items[0].partition, n, sizeof(items[0]));
	w = qc_plan_small_writer(small);
	qc_effect_put(&w, QC_EFFECT_EXEMPT, &exempt, n);
	for (uint32_t i = 0; i < n; i++)
		qc_effect_put_item(&w, QC_EFFECT_EXEMPT, &items[i]);
	qc_plan_small_done(small, &w, 1);
	if (!sim_submit(p, small, NULL, NULL, NULL))
		return false;
	if (call->exemptions == 0)
		sim_flush(p, small->plan.seq);
	return true;
}

bool
sim_change_log_exempt(SimProc *p, SimChanging *changing, const QcPlan *plan)
{
	QcState    *st = p->server->st;
	QcCall	   *call = changing->call;

	if (call == NULL)
		return true;
	qc_calls_exempt_unsettled(st, call->xid);

	/* A client pushes after its change. */
	for (QcRef ref = QC_AT(st, QcUnsettled, plan->unsettled)->pendings; ref != 0 && call->kind == QC_CALL_SEEK; ref = QC_AT(st, QcPending, ref)->of_unsettled)
		qc_calls_exempt_settled(st, QC_AT(st, QcPartition, QC_AT(st, QcPending, ref)->partition), QC_AT(st, QcPending, ref)->first, call->xid);
	call->is_complete = true;
	while (call->exemptions != 0 && !call->has_overflowed)
	{
		if (!log_exempt_slice(p, call))
			return false;
	}
	return !call->has_overflowed;
}

bool
sim_change_begin(SimProc *p, uint32_t txn, uint64_t xid, SimChanging *changing)
{
	SimServer  *server = p->server;
	SimWorld   *w = p->world;
	uint32_t	name = (uint32_t) sim_below(w, w->config.names);
	uint32_t	number = server->queues[name];
	QcQueue    *queue = number == SIM_NONE ? NULL :
		qc_queue_by_id(server->st, w->oracle->queues[number].id);

	*changing = (SimChanging)
	{
		.name = name,.change =
		{
		.txn = txn, .queue = number, .group = (uint32_t) sim_below(w, SIM_GROUPS)
		}
	};
	if (queue == NULL || queue->state != QC_QUEUE_LIVE || queue->damaged ||
		server->name_locks[name] != NULL)
		return false;
	if (sim_chance(w, 25))
		choose_purge(p, queue, changing);
	else if (server->group_locks[name][changing->change.group] != NULL)
		return false;
	else
	{
		changing->locked = true;
		server->group_locks[name][changing->change.group] = p;
		choose_group(p, queue, changing);
	}
	open_call(p, queue, xid, changing);
	changing->staged = true;
	changing->number = sim_oracle_change(w->oracle, &changing->change);
	server->holders[name]++;
	return true;
}

void
sim_change_end(SimProc *p, SimChanging *changing)
{
	if (!changing->staged)
		return;
	if (changing->call != NULL)
		qc_call_end(p->server->st, changing->call);
	(void) qc_purge_sweep(p->server->st, UINT32_MAX);
	p->server->holders[changing->name]--;
	if (changing->locked)
		p->server->group_locks[changing->name][changing->change.group] = NULL;
}

/* ---- looking ---- */

SimDefinition
sim_group_definition(const QcState *st, const QcGroup *group)
{
	SimDefinition definition = {.paused = qc_group_is_paused(st, group)};

	for (int i = 0; i < SIM_OWN_COUNT; i++)
	{
		definition.has[i] = (qc_group_own_options(st, group) & QC_OPTION_BIT(own_options[i])) != 0;
		definition.value[i] = definition.has[i] ? qc_group_options(st, group)->value[own_options[i]] : 0;
	}
	return definition;
}

/* Where the group begins in a partition: the first message that was pushed at this time or later. */
static bool
find_position(SimProc *p, uint64_t id, int64_t time, uint64_t *position)
{
	QcState    *st = p->server->st;
	QcPartition *partition = qc_partition_by_id(st, id);
	uint64_t	end = partition == NULL ? 0 : partition->next;
	QcRef		hint = 0;

	if (!sim_write(p, st->seq))
		return false;
	*position = partition == NULL ? 0 : partition->start;
	while (*position < end)
	{
		SimPlace	place;
		SimSeen		seen;

		partition = qc_partition_by_id(st, id);
		if (partition == NULL)
			return false;
		*position = qc_skip_aborted(st, partition, *position);
		if (*position >= end)
			break;
		sim_place(st, partition, *position, 0, &hint, &place);
		if (!sim_read(p, &place, &seen))
			return false;
		if (seen.at >= time)
			break;
		(*position)++;
	}
	return true;
}

/* Log where the group begins in these partitions. */
static void
log_found(SimProc *p, const QcSeek *seek, const QcSeekItem *items, uint32_t n)
{
	size_t		size = qc_effect_size(QC_EFFECT_SEEK, seek, n);
	QcSmallPlan *small = sim_arena_take(&p->arena, sizeof(QcSmallPlan));
	QcWriter	w;

	qc_plan_small(small, sim_arena_take(&p->arena, QC_SMALL_BUFFER(size)), size);
	w = qc_plan_small_writer(small);
	qc_effect_put(&w, QC_EFFECT_SEEK, seek, n);
	for (uint32_t i = 0; i < n; i++)
		qc_effect_put_item(&w, QC_EFFECT_SEEK, &items[i]);
	qc_plan_small_done(small, &w, 1);
	small->plan.needs.nsought = n;
	if (sim_submit(p, small, NULL, NULL, NULL))
		sim_flush(p, small->plan.seq);
}

void
sim_group_look(SimProc *p, uint64_t queue_id, uint32_t group_number)
{
	QcState    *st = p->server->st;
	QcStr		name = sim_group_name(group_number);
	QcQueue    *queue = qc_queue_by_id(st, queue_id);
	QcGroup    *group = queue == NULL || queue->state == QC_QUEUE_DEAD || queue->damaged ? NULL :
		qc_group_by_name(st, queue, (const char *) name.bytes, name.len);
	QcSeek		seek = {.mode = QC_SEEK_FOUND, .queue = queue_id};
	QcSeekItem	items[QC_POP_UNSCANNED_MAX];
	uint64_t	asked[QC_POP_UNSCANNED_MAX];
	uint32_t	n;
	uint32_t	made;
	int64_t		time;

	if (group == NULL || !qc_group_scanning(group) ||
		!qc_mem_credit(&st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX, QC_URGENCY_DELIVERS))
		return;
	seek.group = group->id;
	time = group->start_at;
	made = qc_group_scan(st, group, asked, &n);
	qc_mem_uncredit(&st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX - made);
	for (uint32_t i = 0; i < n; i++)
	{
		items[i] = (QcSeekItem)
		{
			.partition = asked[i]
		};
		if (!find_position(p, asked[i], time, &items[i].position))
			return;
	}
	if (n > 0)
		log_found(p, &seek, items, n);
}
