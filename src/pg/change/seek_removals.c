/*
 * seek_removals.c
 *		Reporting the unfinished messages that a seek removes for good (seek_removals.h).
 */
#include "pg/change/seek_removals.h"

#include "miscadmin.h"

#include "pg/base/times.h"
#include "pg/shared/shmem.h"
#include "pg/xact/definitions.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/state/walk.h"

/* The flights that one seek ends. */
typedef struct SeekScope
{
	uint64		queue;
	uint64		group;
	uint64		partition;		/* 0 for all */
} SeekScope;

/* A walk over those flights, in several holds of the state lock. */
typedef struct SeekWalk
{
	const SeekScope *scope;
	int64		now;
	uint64		partition;		/* it goes on at this id ... */
	uint64		position;		/* ... and this position */
	uint64		removed;
} SeekWalk;

/* Order scopes by queue and group. A group's seek in all partitions comes before its other seeks. */
static int
seek_compare_scopes(const ListCell *a, const ListCell *b)
{
	const SeekScope *x = lfirst(a);
	const SeekScope *y = lfirst(b);

	if (x->queue != y->queue)
		return x->queue < y->queue ? -1 : 1;
	if (x->group != y->group)
		return x->group < y->group ? -1 : 1;
	return (x->partition > y->partition) - (x->partition < y->partition);
}

List *
qlog_seek_scopes(void)
{
	List	   *scopes = NIL;

	for (uint32 i = 0; i < qlog_stage.nops; i++)
	{
		QcEffect	effect;
		QcSeekItem	item = {0};
		SeekScope  *scope;

		if (qlog_stage_op(i)->effect != QC_EFFECT_SEEK)
			continue;
		effect = qlog_definitions_decode(i);
		if (effect.u.seek.mode != QC_SEEK_GROUP)
			qc_effect_item(&effect, 0, &item);
		scope = palloc(sizeof(SeekScope));
		*scope = (SeekScope) {effect.u.seek.queue, effect.u.seek.group, item.partition};
		scopes = lappend(scopes, scope);
	}
	list_sort(scopes, seek_compare_scopes);
	return scopes;
}

/* Is a flight that lies below the start still unfinished when the seek takes effect? A purge has counted the others. */
static bool
seek_meets_flight(const SeekWalk *walk, const QcPartition *partition, const QcFlight *flight, bool purges)
{
	if (flight->lease != 0)
		return true;
	if (qc_partition_stale(qlog_state, partition) && !qc_flight_outlives_purge(flight))
		return false;
	return !purges || qc_flight_postponed(flight, walk->now);
}

/* Count in one cursor, and move the walk on. Each flight takes one step from *budget. */
static void
seek_count_cursor(SeekWalk *walk, QcCursor *cursor, int *budget)
{
	const QcPartition *partition = QC_AT(qlog_state, QcPartition, cursor->partition);

	/*
	 * The transaction's own purge takes effect before its seek, in whichever order they were
	 * called.
	 */
	bool		purges = qlog_stage_purges(walk->scope->queue, partition->id);
	uint64		start = purges ? partition->next : qc_partition_start(qlog_state, partition);
	const QcFlight *flight = qc_cursor_seek(qlog_state, cursor, partition->id == walk->partition ? walk->position : 0);

	while (flight != NULL && flight->position < start)
	{
		if (--*budget < 0)
		{
			walk->partition = partition->id;
			walk->position = flight->position;
			return;
		}
		if (seek_meets_flight(walk, partition, flight, purges))
			walk->removed++;
		flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next);
	}
	walk->partition = partition->id + 1;
	walk->position = 0;
}

/* Take one slice of a walk, and return false after the last. The caller holds the state lock. */
static bool
seek_count_slice(SeekWalk *walk)
{
	const SeekScope *scope = walk->scope;
	QcQueue    *queue = qc_queue_by_id(qlog_state, scope->queue);
	const QcGroup *group = queue == NULL ? NULL : qc_group_by_id(qlog_state, queue, scope->group);

	if (group == NULL)
		return false;
	for (int budget = QC_WALK_SLICE; budget > 0; budget--)
	{
		QcCursor   *cursor = qc_busy_cursor(qlog_state, group, walk->partition, false);

		if (cursor == NULL)
			return false;
		if (scope->partition != 0 && QC_AT(qlog_state, QcPartition, cursor->partition)->id != scope->partition)
			return false;
		seek_count_cursor(walk, cursor, &budget);
	}
	return true;
}

static uint64
seek_count_scope(const SeekScope *scope)
{
	SeekWalk	walk = {.scope = scope, .now = qlog_now(), .partition = scope->partition};
	bool		goes_on = true;

	while (goes_on)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		goes_on = seek_count_slice(&walk);
		qlog_unlock_state();
	}
	return walk.removed;
}

static bool
seek_scope_covers(const SeekScope *outer, const SeekScope *inner)
{
	return outer->queue == inner->queue && outer->group == inner->group &&
		(outer->partition == 0 || outer->partition == inner->partition);
}

bool
qlog_seek_scopes_cover(const List *scopes, uint64 queue, uint64 group, uint64 partition)
{
	for (int i = 0; i < list_length(scopes); i++)
	{
		if (seek_scope_covers(list_nth(scopes, i), &(SeekScope) {queue, group, partition}))
			return true;
	}
	return false;
}

void
qlog_seek_removals_report(void)
{
	List	   *scopes = qlog_seek_scopes();
	const SeekScope *counted = NULL;
	uint64		total = 0;
	ListCell   *cell;

	foreach(cell, scopes)
	{
		const SeekScope *scope = lfirst(cell);
		QcRemoved	removed = {.queue = scope->queue, .cause = QC_REMOVAL_PURGE};

		if (counted != NULL && seek_scope_covers(counted, scope))
			continue;
		counted = scope;
		removed.count = seek_count_scope(scope);
		if (removed.count > 0)
			qlog_stage_effect(scope->queue, QC_EFFECT_REMOVED, &removed);
		total += removed.count;
	}
	if (total > 0)
		ereport(WARNING,
				(errmsg_plural("queue_seek() removes %llu unfinished message that a purge has kept",
							   "queue_seek() removes %llu unfinished messages that a purge has kept",
							   total, (unsigned long long) total),
				 errdetail("A purge keeps leased and postponed messages, such as sleeping jobs, but no seek can deliver them again.")));
}
