/*
 * lapses.c
 *		The ring of the messages that leases have lost (lapses.h).
 */
#include "core/delivery/lapses.h"

#include "core/delivery/lease.h"
#include "core/state/steps.h"

#define NO_PARTITION 0			/* in the key of a first run */
#define ANY_LEASE	0

/*
 * A run is filed under the block of positions in which it begins. It is no longer than a block, so the run of a
 * message is filed under the message's block or the one before.
 */
#define HELD_BLOCK	1024		/* more than a slice */
#define ANSWER_BLOCK QC_SLICE_RUNS

static QcLapse *
lapses_at(QcLapses *lapses, uint64_t number)
{
	return &lapses->ring[number % QC_LAPSES];
}

/* Is the run with this number still in the ring? */
static bool
lapses_has(QcLapses *lapses, uint64_t number)
{
	qc_assert_locked(lapses->st);
	return number != 0 && lapses->count - number < QC_LAPSES;
}

/* Return the number of the next run of a chain, or 0. */
static uint64_t
lapses_older(QcLapses *lapses, uint64_t number, QcLapseChain chain)
{
	uint16_t	distance = lapses_at(lapses, number)->older[chain];

	qc_step(lapses->st);
	return distance == 0 ? 0 : number - distance;
}

static uint64_t *
lapses_head(QcLapses *lapses, QcLapseChain chain, uint64_t key, uint64_t partition)
{
	return &lapses->newest[chain][qc_hash_id(qc_hash_id(partition) + key) % QC_LAPSE_CHAINS];
}

/* The runs that leases held share their chains, whatever their kind. */
static QcLapseKind
lapses_filed_as(QcLapseKind kind)
{
	return kind == QC_LAPSE_TAKEN_AWAY ? QC_LAPSE_EXPIRED : kind;
}

static uint64_t
lapses_block_size(QcLapseKind kind)
{
	return lapses_filed_as(kind) == QC_LAPSE_EXPIRED ? HELD_BLOCK : ANSWER_BLOCK;
}

static uint64_t *
lapses_head_of_block(QcLapses *lapses, QcLapseKind kind, uint64_t partition, uint64_t block)
{
	return lapses_head(lapses, QC_LAPSES_BY_PLACE, block * (QC_LAPSE_GIVEN_BACK + 1) + lapses_filed_as(kind), partition);
}

/* Return the number of the newest run of a kind that has a message, or 0. It must be of this lease, or with ANY_LEASE of this group. */
static uint64_t
lapses_find_at(QcLapses *lapses, QcLapseKind kind, uint64_t lease, uint32_t group, uint64_t partition, uint64_t position)
{
	uint64_t	last = position / lapses_block_size(kind);
	uint64_t	found = 0;

	for (uint64_t block = last - (last > 0); block <= last; block++)
	{
		for (uint64_t at = *lapses_head_of_block(lapses, kind, partition, block); at > found && lapses_has(lapses, at); at = lapses_older(lapses, at, QC_LAPSES_BY_PLACE))
		{
			const QcLapse *run = lapses_at(lapses, at);

			if (run->partition == partition && position - run->first < run->count && lapses_filed_as(run->kind) == kind &&
				(lease == ANY_LEASE ? run->group == group : run->lease == lease))
				found = at;
		}
	}
	return found;
}

/* Return the number of a lease's newest first run, or 0. */
static uint64_t
lapses_find_first(QcLapses *lapses, uint64_t lease)
{
	for (uint64_t at = *lapses_head(lapses, QC_LAPSES_BY_LEASE, lease, NO_PARTITION); lapses_has(lapses, at); at = lapses_older(lapses, at, QC_LAPSES_BY_LEASE))
	{
		if (lapses_at(lapses, at)->lease == lease && lapses_at(lapses, at)->is_first)
			return at;
	}
	return 0;
}

/* Return the newest run from the number `from` on that a lease has given back in a partition, and that begins no later than a position. */
static const QcLapse *
lapses_find_give_back(QcLapses *lapses, uint64_t lease, uint64_t from, uint64_t partition, uint64_t position)
{
	for (uint64_t at = *lapses_head(lapses, QC_LAPSES_BY_LEASE, lease, partition); at >= from && lapses_has(lapses, at); at = lapses_older(lapses, at, QC_LAPSES_BY_LEASE))
	{
		const QcLapse *run = lapses_at(lapses, at);

		if (run->lease == lease && run->kind == QC_LAPSE_GIVEN_BACK && run->partition == partition && run->first <= position)
			return run;
	}
	return NULL;
}

/* Put the newest run at the head of a chain. */
static void
lapses_link(QcLapses *lapses, QcLapseChain chain, uint64_t *head)
{
	uint64_t	number = lapses->count;

	lapses_at(lapses, number)->older[chain] = lapses_has(lapses, *head) ? (uint16_t) (number - *head) : 0;
	*head = number;
}

void
qc_lapses_add(QcLapses *lapses, const QcLapse *run)
{
	QcLapse    *added = lapses_at(lapses, ++lapses->count);
	uint64_t	first = lapses->count;

	qc_assert_exclusive(lapses->st);
	qc_assert(run->count <= lapses_block_size(run->kind));
	*added = *run;
	lapses_link(lapses, QC_LAPSES_BY_PLACE, lapses_head_of_block(lapses, run->kind, run->partition, run->first / lapses_block_size(run->kind)));
	if (run->is_first)
		lapses_link(lapses, QC_LAPSES_BY_LEASE, lapses_head(lapses, QC_LAPSES_BY_LEASE, run->lease, NO_PARTITION));
	else if (run->kind == QC_LAPSE_INHERITED || (first = lapses_find_first(lapses, run->lease)) == 0)
		return;
	if (qc_lapse_was_held(run))
		lapses_at(lapses, first)->nheld += run->count;
	else
	{
		const QcLapse *previous = lapses_find_give_back(lapses, run->lease, first, run->partition, UINT64_MAX);

		added->lowest = previous != NULL && previous->lowest < run->first ? previous->lowest : run->first;
		lapses_link(lapses, QC_LAPSES_BY_LEASE, lapses_head(lapses, QC_LAPSES_BY_LEASE, run->lease, run->partition));
		lapses_at(lapses, first)->has_given_back = true;
	}
}

/* Return the next run of a lease, without its positions. A lease that expires in slices has noted some before. */
static QcLapse
lapses_describe(const QcState *st, const QcLease *lease, QcLapseKind kind, uint32_t pid)
{
	return (QcLapse)
	{
		.lease = lease->id, .group = (uint32_t) QC_AT(st, QcGroup, lease->group)->id, .kind = (uint8_t) kind,
			.pid = pid, .popper = lease->pid, .consumer = lease->consumer,
			.is_first = !qc_lease_expiring(lease), .had_lost = qc_lease_has_lost(lease) || lease->taken_away, .had_followers = lease->took_followers,
			.had_acks = lease->acked > 0, .was_whole = lease->nflights == lease->taken
	};
}

void
qc_lapses_note_slice(QcLapses *lapses, const QcLease *lease, const QcPutBackItem *items, uint32_t n)
{
	QcLapse		run = lapses_describe(lapses->st, lease, QC_LAPSE_EXPIRED, 0);

	for (uint32_t i = 0; i < n; i++)
	{
		run.partition = items[i].partition;
		run.first = items[i].first;
		run.count = (uint16_t) items[i].count;
		qc_lapses_add(lapses, &run);
		run.is_first = false;
	}
}

void
qc_lapses_note_rest(QcLapses *lapses, const QcLease *lease, QcLapseKind kind, uint32_t pid)
{
	const QcState *st = lapses->st;
	QcLapse		run = lapses_describe(st, lease, kind, pid);

	for (const QcFlight *flight = QC_AT(st, QcFlight, lease->flights.head); flight != NULL;)
	{
		QcRef		cursor = flight->cursor;

		run.partition = QC_AT(st, QcPartition, QC_AT(st, QcCursor, cursor)->partition)->id;
		run.first = flight->position;
		for (run.count = 0; run.count < HELD_BLOCK && flight != NULL && flight->cursor == cursor && flight->position == run.first + run.count; run.count++)
			flight = QC_AT(st, QcFlight, flight->of_lease.next);
		qc_lapses_add(lapses, &run);
		run.is_first = false;
	}
}

void
qc_lapses_spoil(QcLapses *lapses, uint64_t lease)
{
	uint64_t	first = lapses_find_first(lapses, lease);

	qc_assert_exclusive(lapses->st);
	if (first != 0)
		lapses_at(lapses, first)->is_spoiled = true;
}

bool
qc_lapses_find(QcLapses *lapses, uint64_t lease, QcLapsed *lapsed)
{
	lapsed->number = lapses_find_first(lapses, lease);
	if (lapsed->number != 0)
		lapsed->first = *lapses_at(lapses, lapsed->number);
	return lapsed->number != 0;
}

bool
qc_lapses_knows(QcLapses *lapses, const QcLapsed *lapsed)
{
	return lapses_has(lapses, lapsed->number);
}

uint32_t
qc_lapses_copy_held(QcLapses *lapses, const QcLapsed *lapsed, QcLapse *runs)
{
	uint32_t	n = 0;
	uint32_t	messages = 0;

	for (uint64_t at = lapsed->number; lapses_has(lapses, at) && messages < lapsed->first.nheld; at++)
	{
		const QcLapse *run = lapses_at(lapses, at);

		if (run->lease != lapsed->first.lease || !qc_lapse_was_held(run))
			continue;
		runs[n++] = *run;
		messages += run->count;
	}
	return n;
}

/* Older runs with the lease's id belong to another lease, or to a nack that has not happened after all. */
static uint64_t
lapses_find_of_lease(QcLapses *lapses, const QcLapsed *lapsed, QcLapseKind kind, uint64_t partition, uint64_t position)
{
	uint64_t	number = lapses_find_at(lapses, kind, lapsed->first.lease, 0, partition, position);

	return number >= lapsed->number ? number : 0;
}

uint64_t
qc_lapses_find_held(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position)
{
	return lapses_find_of_lease(lapses, lapsed, QC_LAPSE_EXPIRED, partition, position);
}

const QcLapse *
qc_lapses_find_answer(QcLapses *lapses, const QcLapsed *lapsed, QcLapseKind kind, uint64_t partition, uint64_t position)
{
	uint64_t	number = lapses_find_of_lease(lapses, lapsed, kind, partition, position);

	return number == 0 ? NULL : lapses_at(lapses, number);
}

bool
qc_lapses_gave_back_up_to(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position)
{
	const QcLapse *newest = lapses_find_give_back(lapses, lapsed->first.lease, lapsed->number, partition, UINT64_MAX);

	return newest != NULL && newest->lowest <= position;
}

const QcLapse *
qc_lapses_find_give_back_up_to(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position)
{
	return lapses_find_give_back(lapses, lapsed->first.lease, lapsed->number, partition, position);
}

bool
qc_lapses_is_last(QcLapses *lapses, uint64_t lease, uint32_t group, uint64_t partition, uint64_t position)
{
	uint64_t	number = lapses_find_at(lapses, QC_LAPSE_EXPIRED, ANY_LEASE, group, partition, position);

	return number != 0 && lapses_at(lapses, number)->lease == lease;
}
