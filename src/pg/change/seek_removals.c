/*
 * seek_removals.c
 *		Reporting the unfinished messages that a seek removes for good (seek_removals.h).
 */
#include "pg/change/seek_removals.h"

#include "miscadmin.h"

#include "pg/shared/shmem.h"
#include "pg/xact/calls.h"
#include "pg/xact/definitions.h"

#include "core/delivery/flight_walk.h"

/* The flights that one seek ends. */
typedef struct SeekScope
{
	uint64		queue;
	uint64		group;
	uint64		partition;		/* 0 for all */
} SeekScope;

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

/* Count the flights below the start of their partitions that are still unfinished when the seek takes effect. A purge has counted the others. */
static uint64
seek_count_scope(const SeekScope *scope)
{
	QcFlightWalk walk = {.queue = scope->queue, .group = scope->group, .partition = scope->partition};
	uint64		removed = 0;

	while (!walk.has_ended)
	{
		const QcFlight *flight;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		(void) qc_flight_walk_resume(qlog_state, &walk);
		while ((flight = qc_flight_walk_next(qlog_state, &walk)) != NULL)
		{
			const QcPartition *partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, flight->cursor)->partition);

			/*
			 * The transaction's own purge takes effect before its seek, in whichever order they
			 * were called.
			 */
			uint64		start = Max(qc_partition_start(qlog_state, partition), qlog_open_calls_purge_below(partition));

			if (scope->partition != 0 && partition->id != scope->partition)
				walk.has_ended = true;
			else if (flight->position >= start)
				qc_flight_walk_skip(qlog_state, &walk, flight);
			else if (!qlog_open_calls_purge_takes(partition, (uint32) scope->group, flight->position))
				removed++;
		}
		qlog_unlock_state();
	}
	return removed;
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
