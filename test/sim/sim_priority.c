/*
 * sim_priority.c
 *		Priorities in a simulated server: its bands and raises, and what must hold for them.
 *
 * To the oracle a band is one more partition without order. A push into any other partition has a priority that follows
 * from the number of its transaction, so that a message tells which raise it needs.
 */
#include "sim_server.h"

#include "core/space/live.h"
#include "core/state/raise.h"
#include "core/state/ranks.h"

static const int8_t band_priorities[SIM_PARTITIONS_MAX - SIM_FIRST_BAND] = {1, -QC_PRIORITY_MAX};

uint64_t
sim_band_id(const QcQueue *queue, uint32_t number)
{
	return qc_band_id(queue->default_partition_id, band_priorities[number - SIM_FIRST_BAND]);
}

uint32_t
sim_partition_number(const QcState *st, const QcPartition *partition)
{
	if (qc_is_band(partition->id))
		return SIM_FIRST_BAND + (qc_band_priority(partition->id) != band_priorities[0]);
	return sim_name_number(qc_name_at(st, partition->name), partition->name_len);
}

QcPartition *
sim_partition_by_number(QcState *st, const QcQueue *queue, uint32_t number)
{
	QcStr		name;

	if (number >= SIM_FIRST_BAND)
		return qc_partition_by_id(st, sim_band_id(queue, number));
	name = sim_partition_name(number);
	return qc_partition_by_name(st, queue, (const char *) name.bytes, name.len);
}

/* The priority with which a message of this transaction enters a partition. */
int8_t
sim_raise(const SimWorld *w, uint32_t txn, uint64_t partition)
{
	return w->config.priorities && !qc_is_band(partition) ? (int8_t) ((int) (txn * 7 % 5) - 2) : 0;
}

/* Does the partition give a message at least its own priority? */
bool
sim_check_raise(SimServer *server, const QcPartition *partition, uint64_t position, uint32_t txn)
{
	int8_t		has = 0;

	for (const QcRaise *raise = qc_raise_newest(server->st, partition); raise != NULL && raise->end > position;
		 raise = QC_AT(server->st, QcRaise, raise->older))
		has = raise->priority;

	/* The messages without a raise of their own lend their 0. */
	if (has < 0 && partition->stable > qc_raise_newest(server->st, partition)->end)
		has = 0;
	return partition->side != QC_SIDE_NONE || has >= sim_raise(server->world, txn, partition->id) ||
		sim_world_fail(server->world, "a message of transaction %u has lost its priority", txn);
}

/* Is the ready list sorted, linked in both directions, and has each cursor its rank? A push that is not settled may yet change that. */
bool
sim_check_ranks(SimServer *server, const QcGroup *group)
{
	QcState    *st = server->st;
	const QcCursor *before = NULL;

	for (const QcCursor *cursor = QC_AT(st, QcCursor, group->ready.head); cursor != NULL; before = cursor, cursor = QC_AT(st, QcCursor, cursor->ready.next))
	{
		if ((before != NULL && before->dirty.rank < cursor->dirty.rank) || (cursor->dirty.rank != 0 && !group->is_ranked) ||
			qc_ranks_before(st, QC_READY_RANKS, &group->ready, QC_REF(st, cursor)) != QC_REF(st, before))
			return sim_world_fail(server->world, "a ready list is out of order");
		if (QC_AT(st, QcPartition, cursor->partition)->pending.head == 0 && cursor->dirty.rank != qc_cursor_rank(st, cursor).rank)
			return sim_world_fail(server->world, "a cursor is listed with the rank %d instead of %d", cursor->dirty.rank, qc_cursor_rank(st, cursor).rank);
	}
	return group->ready.tail == QC_REF(st, before) || sim_world_fail(server->world, "a ready list has a wrong tail");
}

/* A start judges records by a state that has yet to replay their entries. So those of a band that a live queue lacks must count as needed. */
bool
sim_check_missing_bands(SimServer *server, const QcQueue *queue)
{
	for (uint32_t number = SIM_FIRST_BAND; number < SIM_PARTITIONS_MAX; number++)
	{
		if (sim_partition_by_number(server->st, queue, number) == NULL && !qc_live_position(server->st, sim_band_id(queue, number), queue->first_position))
			return sim_world_fail(server->world, "the messages of a band that is yet to be created count as gone");
	}
	return true;
}
