/*
 * stage_answer.c
 *		Staged answers: the leased messages and the dead letters that this transaction finishes.
 *
 * Each answer is an effect for the log, and a note by which later calls of the transaction know of it.
 */
#include "pg/commit/stage_int.h"

/* Remember positions of a lease that end with the transaction. */
static void
stage_add_done(uint64 lease, uint64 partition, uint64 first, uint32 count)
{
	qlog_stage.done = qlog_stage_grow(qlog_stage.done, qlog_stage.ndone, &qlog_stage.maxdone,
						   sizeof(QlogDone), 16);
	qlog_stage.done[qlog_stage.ndone++] = (QlogDone)
	{
		lease, partition, first, count
	};
}

void
qlog_stage_ack(uint64 lease, uint64 group, const QcAckItem *ranges, uint32 nranges)
{
	QcAck		ack = {.lease = lease, .group = group};

	qlog_stage_items(0, QC_EFFECT_ACK, &ack, ranges, sizeof(*ranges), nranges);
	for (uint32 i = 0; i < nranges; i++)
		stage_add_done(lease, ranges[i].partition, ranges[i].first, ranges[i].count);
}

void
qlog_stage_dead(const QcDead *dead, const QlogTarget *lane, const QcMessage *message)
{
	qlog_stage_letter(dead, lane, message);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
}

void
qlog_stage_drop(const QcDead *dead)
{
	Assert(dead->lane == 0);
	qlog_stage_items(0, QC_EFFECT_DEAD, dead, NULL, 0, 0);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
}

void
qlog_stage_repeated(uint64 lease)
{
	qlog_stage_charge(sizeof(QlogDone));
	stage_add_done(lease, 0, 0, 0);
}

bool
qlog_stage_is_done(uint64 lease, uint64 partition, uint64 position)
{
	for (uint32 i = qlog_stage.ndone; i-- > 0;)
	{
		const QlogDone *done = &qlog_stage.done[i];

		if (done->lease == lease && done->partition == partition && position >= done->first &&
			position - done->first < done->count)
			return true;
	}
	return false;
}

uint64
qlog_stage_done_behind(uint64 lease, uint64 partition, uint64 position)
{
	for (uint32 i = 0; i < qlog_stage.ndone; i++)
	{
		const QlogDone *done = &qlog_stage.done[i];

		if (done->lease == lease && done->partition == partition && done->first > position)
			return done->first;
	}
	return 0;
}

/* Remember that these letters are taken. */
static void
stage_add_taken(uint64 lane, uint64 first, uint32 count)
{
	qlog_stage.taken = qlog_stage_grow(qlog_stage.taken, qlog_stage.ntaken, &qlog_stage.maxtaken,
							sizeof(QlogTaken), 8);
	qlog_stage.taken[qlog_stage.ntaken++] = (QlogTaken)
	{
		lane, first, count
	};
}

void
qlog_stage_redrive(uint64 lane, const QcRedriveItem *ranges, uint32 nranges)
{
	QcRedrive	redrive = {.lane = lane};

	qlog_stage_items(0, QC_EFFECT_REDRIVE, &redrive, ranges, sizeof(*ranges), nranges);
	for (uint32 i = 0; i < nranges; i++)
		stage_add_taken(lane, ranges[i].first, ranges[i].count);
}

void
qlog_stage_purge_dead(uint64 lane, const QcPurgeDeadItem *ranges, uint32 nranges)
{
	QcPurgeDead purge = {.lane = lane};

	qlog_stage_items(0, QC_EFFECT_PURGE_DEAD, &purge, ranges, sizeof(*ranges), nranges);
	for (uint32 i = 0; i < nranges; i++)
		stage_add_taken(lane, ranges[i].first, ranges[i].count);
}

bool
qlog_stage_is_taken(uint64 lane, uint64 position)
{
	for (uint32 i = qlog_stage.ntaken; i-- > 0;)
	{
		const QlogTaken *taken = &qlog_stage.taken[i];

		if (taken->lane == lane && position >= taken->first &&
			position - taken->first < taken->count)
			return true;
	}
	return false;
}
