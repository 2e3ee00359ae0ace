/*
 * sim_wait.c
 *		Invariants of waiting (core/state/wait.h), looked at after every step of a process, when the state lock is free.
 */
#include "sim_server.h"

#include "core/state/wait.h"

#include <string.h>

/* Messages of a cursor that can be taken now, counted one by one. */
static uint64_t
count_messages(const QcState *st, const QcCursor *cursor)
{
	const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	const QcAbortedRange *range = QC_AT(st, QcAbortedRange, partition->aborted.head);
	uint64_t	room = st->max_leased > cursor->nleased ? st->max_leased - cursor->nleased : 0;
	uint64_t	fresh = 0;
	uint64_t	retry = 0;

	for (QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL;
		 flight = QC_AT(st, QcFlight, flight->of_cursor.next))
		retry += flight->state == QC_FLIGHT_RETRY;
	for (uint64_t p = cursor->fetch; p < partition->stable && fresh < room; p++)
	{
		while (range != NULL && range->first + range->count <= p)
			range = QC_AT(st, QcAbortedRange, range->next);
		fresh += range == NULL || p < range->first;
	}
	return retry + fresh < room ? retry + fresh : room;
}

/* What processes wait for in a group, and what they have been woken for. */
typedef struct Waits
{
	uint32_t	listed;
	uint32_t	any;			/* of these, those that wait for any partition */
	uint64_t	turns;
	uint64_t	weight;
} Waits;

static Waits
count_waits(SimServer *server, const QcGroup *group)
{
	Waits		waits = {0};

	for (uint32_t i = 0; i < SIM_PROCS; i++)
	{
		const QcWaiter *waiter = qc_waiter(server->st, i);

		if (waiter->group != QC_REF(server->st, group))
			continue;
		if (waiter->state == QC_WAITER_LISTED)
		{
			waits.listed++;
			waits.any += waiter->partition_hash == 0;
			continue;
		}
		waits.turns++;
		waits.weight += waiter->weight;
	}
	return waits;
}

static bool
check_group(SimServer *server, const QcGroup *group)
{
	QcState    *st = server->st;
	Waits		waits = count_waits(server, group);
	uint64_t	places = (uint64_t) qc_group_options(st, group)->value[QC_OPT_CONCURRENCY_LIMIT];
	uint64_t	ordered = 0;
	uint64_t	competing = 0;

	if (waits.listed != group->nlisted || waits.turns != group->nturns ||
		waits.weight != group->turns_weight)
		return sim_world_fail(server->world, "waiters of a group are miscounted");

	/* Nobody need be woken for more messages than the group's limits allow. */
	if (waits.any == 0 || qc_group_is_paused(st, group) || group->is_sought || (places != 0 && group->nleased + waits.weight >= places))
		return true;
	if (group->allowance.throttled || (group->allowance.seen != 0 && waits.weight >= group->allowance.seen))
		return true;
	for (const QcCursor *cursor = QC_AT(st, QcCursor, group->ready.head); cursor != NULL;
		 cursor = QC_AT(st, QcCursor, cursor->ready.next))
	{
		const QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);

		if (partition->name_len > 0 || qc_partition_ordered(st, partition))
			ordered++;
		else
			competing += count_messages(st, cursor);
	}
	if (ordered > 0 ? ordered + competing <= waits.turns : competing <= waits.weight)
		return true;
	return sim_world_fail(server->world, "somebody waits, something is deliverable, and nobody was woken for it");
}

bool
sim_wait_check(SimServer *server)
{
	QcState    *st = server->st;
	uint32_t	woken[SIM_PROCS];

	(void) qc_wakes_take(st, server->world->monotonic, woken, SIM_PROCS);
	for (QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL;
		 queue = QC_AT(st, QcQueue, queue->all.next))
	{
		for (QcGroup *group = queue->state == QC_QUEUE_DEAD ? NULL : QC_AT(st, QcGroup, queue->groups);
			 group != NULL; group = QC_AT(st, QcGroup, group->next))
		{
			if (!check_group(server, group))
				return false;
		}
	}
	return true;
}
