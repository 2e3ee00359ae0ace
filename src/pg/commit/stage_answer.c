/*
 * stage_answer.c
 *		Staged answers: the leased messages and the dead letters that this transaction finishes.
 *
 * Each answer is an effect for the log, and a note by which later calls of the transaction know of
 * it.
 */
#include "pg/commit/stage_int.h"

#include "utils/hsearch.h"

#include "pg/shared/shmem.h"

#define LETTERS_MAX 1000		/* that one operation takes out of a side queue */
#define INDEX_FROM 32			/* fewer answers are searched without an index */

/*
 * All answers to a lease lie at [first, end) of qlog_stage.done.  Other answers may lie there too.
 */
typedef struct AnswerSpan
{
	uint64		lease;
	uint32		first;
	uint32		end;
} AnswerSpan;

/* Remember positions of a lease that end with the transaction, through the newest operation. */
static void
stage_add_done(uint64 lease, uint64 partition, uint64 first, uint32 count)
{
	qlog_stage.done = qlog_stage_grow(qlog_stage.done, qlog_stage.ndone, &qlog_stage.maxdone,
									  sizeof(QlogDone), 16);
	qlog_stage.done[qlog_stage.ndone++] = (QlogDone)
	{
		lease, partition, first, count, qlog_stage.nops - 1
	};
	if (count > 0)
		qlog_stage.ops[qlog_stage.nops - 1].removes += count;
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
qlog_stage_dead(const QcDead *dead, const QlogTarget *side, const QcMessage *message)
{
	qlog_stage_letter(dead, side, message);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
}

void
qlog_stage_drop(const QcDead *dead)
{
	Assert(dead->side == 0);
	qlog_stage_items(0, QC_EFFECT_DEAD, dead, NULL, 0, 0);
	stage_add_done(dead->lease, dead->partition, dead->position, 1);
}

void
qlog_stage_repeated(uint64 lease)
{
	qlog_stage_charge(sizeof(QlogDone));
	stage_add_done(lease, 0, 0, 0);
}

/*
 * Add the newest answers to the index. A rollback to a savepoint takes nothing out: it only leaves
 * spans too wide.
 */
static void
stage_index_done(void)
{
	if (qlog_stage.done_index == NULL)
	{
		HASHCTL		control = {.keysize = sizeof(uint64), .entrysize = sizeof(AnswerSpan),
			.hcxt = qlog_stage_context()};

		qlog_stage.done_index = hash_create("qlog answered leases", INDEX_FROM, &control,
											HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	for (; qlog_stage.nindexed < qlog_stage.ndone; qlog_stage.nindexed++)
	{
		uint32		i = qlog_stage.nindexed;
		bool		found;
		AnswerSpan *span = hash_search(qlog_stage.done_index, &qlog_stage.done[i].lease, HASH_ENTER, &found);

		span->first = found ? Min(span->first, i) : i;
		span->end = i + 1;
	}
}

/* Where to look for the answers to a lease; end <= first if there are none. */
static AnswerSpan
stage_span(uint64 lease)
{
	const AnswerSpan *span;

	Assert(!qlog_holds_state());
	if (qlog_stage.ndone < INDEX_FROM)
		return (AnswerSpan) {lease, 0, qlog_stage.ndone};
	stage_index_done();
	span = hash_search(qlog_stage.done_index, &lease, HASH_FIND, NULL);
	if (span == NULL)
		return (AnswerSpan) {lease, 0, 0};
	return (AnswerSpan) {lease, span->first, Min(span->end, qlog_stage.ndone)};
}

bool
qlog_stage_is_done(uint64 lease, uint64 partition, uint64 position)
{
	AnswerSpan	span = stage_span(lease);

	for (uint32 i = span.end; i-- > span.first;)
	{
		const QlogDone *done = &qlog_stage.done[i];

		if (position - done->first < done->count && done->lease == lease && done->partition == partition)
			return true;
	}
	return false;
}

uint64
qlog_stage_done_behind(uint64 lease, uint64 partition, uint64 position)
{
	AnswerSpan	span = stage_span(lease);

	for (uint32 i = span.first; i < span.end; i++)
	{
		const QlogDone *done = &qlog_stage.done[i];

		if (done->lease == lease && done->partition == partition && done->first > position)
			return done->first;
	}
	return 0;
}

uint32
qlog_stage_last_answer(uint64 lease)
{
	uint32		i = stage_span(lease).end - 1;

	while (qlog_stage.done[i].lease != lease)
		i--;
	return qlog_stage.done[i].op;
}

/* Remember that these letters are taken. */
static void
stage_add_taken(uint64 side, uint64 first, uint32 count)
{
	qlog_stage.taken = qlog_stage_grow(qlog_stage.taken, qlog_stage.ntaken, &qlog_stage.maxtaken,
									   sizeof(QlogTaken), 8);
	qlog_stage.taken[qlog_stage.ntaken++] = (QlogTaken)
	{
		side, first, count
	};
}

/*
 * Stage the removal of a range of letters, as operations that each fit into a short hold of the
 * state lock.
 */
static void
stage_letters(QcEffectKind kind, const void *fixed, uint64 side, uint64 first, uint32 count)
{
	for (uint64 at = 0; at < count; at += LETTERS_MAX)
	{
		uint32		n = (uint32) Min(count - at, LETTERS_MAX);
		QcRedriveItem redrive = {.first = first + at, .count = n};
		QcPurgeDeadItem purge = {.first = first + at, .count = n};

		qlog_stage_items(0, kind, fixed, kind == QC_EFFECT_REDRIVE ? (void *) &redrive : (void *) &purge, 0, 1);
		qlog_stage.ops[qlog_stage.nops - 1].removes = n;
	}
	stage_add_taken(side, first, count);
}

void
qlog_stage_redrive(uint64 side, const QcRedriveItem *ranges, uint32 nranges)
{
	QcRedrive	redrive = {.side = side};

	for (uint32 i = 0; i < nranges; i++)
		stage_letters(QC_EFFECT_REDRIVE, &redrive, side, ranges[i].first, ranges[i].count);
}

void
qlog_stage_purge_dead(uint64 side, const QcPurgeDeadItem *ranges, uint32 nranges)
{
	QcPurgeDead purge = {.side = side};

	for (uint32 i = 0; i < nranges; i++)
		stage_letters(QC_EFFECT_PURGE_DEAD, &purge, side, ranges[i].first, ranges[i].count);
}

bool
qlog_stage_is_taken(uint64 side, uint64 position)
{
	for (uint32 i = qlog_stage.ntaken; i-- > 0;)
	{
		const QlogTaken *taken = &qlog_stage.taken[i];

		if (taken->side == side && position >= taken->first &&
			position - taken->first < taken->count)
			return true;
	}
	return false;
}
