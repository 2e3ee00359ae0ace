/*
 * lapses.c
 *		The ring of the messages that leases have lost (lapses.h).
 */
#include "pg/shared/lapses.h"

#include "miscadmin.h"

#include "pg/shared/shmem.h"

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

static QlogLapse *
lapses_at(uint64 number)
{
	return &qlog_shared->lapses.ring[number % QLOG_LAPSES];
}

/* Is the run with this number still in the ring? */
static bool
lapses_has(uint64 number)
{
	Assert(qlog_holds_state());
	return number != 0 && qlog_shared->lapses.count - number < QLOG_LAPSES;
}

/* Return the number of the next run of a chain, or 0. */
static uint64
lapses_older(uint64 number, QlogLapseChain chain)
{
	uint16		distance = lapses_at(number)->older[chain];

	qc_step(qlog_state);
	return distance == 0 ? 0 : number - distance;
}

static uint64 *
lapses_head(QlogLapseChain chain, uint64 key, uint64 partition)
{
	return &qlog_shared->lapses.newest[chain][qc_hash_id(qc_hash_id(partition) + key) % QLOG_LAPSE_CHAINS];
}

/* The runs that leases held share their chains, whatever their kind. */
static QlogLapseKind
lapses_filed_as(QlogLapseKind kind)
{
	return kind == QLOG_LAPSE_TAKEN_AWAY ? QLOG_LAPSE_EXPIRED : kind;
}

static uint64
lapses_block_size(QlogLapseKind kind)
{
	return lapses_filed_as(kind) == QLOG_LAPSE_EXPIRED ? HELD_BLOCK : ANSWER_BLOCK;
}

static uint64 *
lapses_head_of_block(QlogLapseKind kind, uint64 partition, uint64 block)
{
	return lapses_head(QLOG_LAPSES_BY_PLACE, block * (QLOG_LAPSE_GIVEN_BACK + 1) + lapses_filed_as(kind), partition);
}

/* Return the number of the newest run of a kind that has a message, or 0. It must be of this lease, or with ANY_LEASE of this group. */
static uint64
lapses_find_at(QlogLapseKind kind, uint64 lease, uint32 group, uint64 partition, uint64 position)
{
	uint64		last = position / lapses_block_size(kind);
	uint64		found = 0;

	for (uint64 block = last - Min(last, 1); block <= last; block++)
	{
		for (uint64 at = *lapses_head_of_block(kind, partition, block); at > found && lapses_has(at); at = lapses_older(at, QLOG_LAPSES_BY_PLACE))
		{
			const QlogLapse *run = lapses_at(at);

			if (run->partition == partition && position - run->first < run->count && lapses_filed_as(run->kind) == kind &&
				(lease == ANY_LEASE ? run->group == group : run->lease == lease))
				found = at;
		}
	}
	return found;
}

/* Return the number of a lease's newest first run, or 0. */
static uint64
lapses_find_first(uint64 lease)
{
	for (uint64 at = *lapses_head(QLOG_LAPSES_BY_LEASE, lease, NO_PARTITION); lapses_has(at); at = lapses_older(at, QLOG_LAPSES_BY_LEASE))
	{
		if (lapses_at(at)->lease == lease && lapses_at(at)->is_first)
			return at;
	}
	return 0;
}

/* Return the newest run from the number `from` on that a lease has given back in a partition, and that begins no later than a position. */
static const QlogLapse *
lapses_find_give_back(uint64 lease, uint64 from, uint64 partition, uint64 position)
{
	for (uint64 at = *lapses_head(QLOG_LAPSES_BY_LEASE, lease, partition); at >= from && lapses_has(at); at = lapses_older(at, QLOG_LAPSES_BY_LEASE))
	{
		const QlogLapse *run = lapses_at(at);

		if (run->lease == lease && run->kind == QLOG_LAPSE_GIVEN_BACK && run->partition == partition && run->first <= position)
			return run;
	}
	return NULL;
}

/* Put the newest run at the head of a chain. */
static void
lapses_link(QlogLapseChain chain, uint64 *head)
{
	uint64		number = qlog_shared->lapses.count;

	lapses_at(number)->older[chain] = lapses_has(*head) ? (uint16) (number - *head) : 0;
	*head = number;
}

void
qlog_lapses_add(const QlogLapse *run)
{
	QlogLapse  *added = lapses_at(++qlog_shared->lapses.count);
	uint64		first = qlog_shared->lapses.count;

	Assert(qlog_holds_state_exclusive() && run->count <= lapses_block_size(run->kind));
	*added = *run;
	lapses_link(QLOG_LAPSES_BY_PLACE, lapses_head_of_block(run->kind, run->partition, run->first / lapses_block_size(run->kind)));
	if (run->is_first)
		lapses_link(QLOG_LAPSES_BY_LEASE, lapses_head(QLOG_LAPSES_BY_LEASE, run->lease, NO_PARTITION));
	else if (run->kind == QLOG_LAPSE_INHERITED || (first = lapses_find_first(run->lease)) == 0)
		return;
	if (qlog_lapse_was_held(run))
		lapses_at(first)->nheld += run->count;
	else
	{
		const QlogLapse *previous = lapses_find_give_back(run->lease, first, run->partition, PG_UINT64_MAX);

		added->lowest = previous == NULL ? run->first : Min(run->first, previous->lowest);
		lapses_link(QLOG_LAPSES_BY_LEASE, lapses_head(QLOG_LAPSES_BY_LEASE, run->lease, run->partition));
		lapses_at(first)->has_given_back = true;
	}
}

/* Return the next run of a lease, without its positions. A lease that expires in slices has noted some before. */
static QlogLapse
lapses_describe(const QcLease *lease, QlogLapseKind kind)
{
	return (QlogLapse)
	{
		.lease = lease->id, .group = (uint32) QC_AT(qlog_state, QcGroup, lease->group)->id, .kind = (uint8) kind,
			.pid = MyProcPid, .popper = (int) lease->pid, .consumer = lease->consumer,
			.is_first = !qc_lease_expiring(lease), .had_lost = qc_lease_has_lost(lease) || lease->taken_away, .had_followers = lease->took_followers,
			.was_whole = lease->nflights == lease->taken
	};
}

void
qlog_lapses_note_slice(const QcLease *lease, const QcPutBackItem *items, uint32 n)
{
	QlogLapse	run = lapses_describe(lease, QLOG_LAPSE_EXPIRED);

	for (uint32 i = 0; i < n; i++)
	{
		run.partition = items[i].partition;
		run.first = items[i].first;
		run.count = (uint16) items[i].count;
		qlog_lapses_add(&run);
		run.is_first = false;
	}
}

void
qlog_lapses_note_rest(const QcLease *lease, QlogLapseKind kind)
{
	QlogLapse	run = lapses_describe(lease, kind);

	for (const QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head); flight != NULL;)
	{
		QcRef		cursor = flight->cursor;

		run.partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, cursor)->partition)->id;
		run.first = flight->position;
		for (run.count = 0; run.count < HELD_BLOCK && flight != NULL && flight->cursor == cursor && flight->position == run.first + run.count; run.count++)
			flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next);
		qlog_lapses_add(&run);
		run.is_first = false;
	}
}

void
qlog_lapses_spoil(uint64 lease)
{
	uint64		first = lapses_find_first(lease);

	Assert(qlog_holds_state_exclusive());
	if (first != 0)
		lapses_at(first)->is_spoiled = true;
}

bool
qlog_lapses_find(uint64 lease, QlogLapsed *lapsed)
{
	lapsed->number = lapses_find_first(lease);
	if (lapsed->number != 0)
		lapsed->first = *lapses_at(lapsed->number);
	return lapsed->number != 0;
}

bool
qlog_lapses_knows(const QlogLapsed *lapsed)
{
	return lapses_has(lapsed->number);
}

uint32
qlog_lapses_copy_held(const QlogLapsed *lapsed, QlogLapse *runs)
{
	uint32		n = 0;
	uint32		messages = 0;

	for (uint64 at = lapsed->number; lapses_has(at) && messages < lapsed->first.nheld; at++)
	{
		const QlogLapse *run = lapses_at(at);

		if (run->lease != lapsed->first.lease || !qlog_lapse_was_held(run))
			continue;
		runs[n++] = *run;
		messages += run->count;
	}
	return n;
}

/* Older runs with the lease's id belong to another lease, or to a nack that has not happened after all. */
static uint64
lapses_find_of_lease(const QlogLapsed *lapsed, QlogLapseKind kind, uint64 partition, uint64 position)
{
	uint64		number = lapses_find_at(kind, lapsed->first.lease, 0, partition, position);

	return number >= lapsed->number ? number : 0;
}

uint64
qlog_lapses_find_held(const QlogLapsed *lapsed, uint64 partition, uint64 position)
{
	return lapses_find_of_lease(lapsed, QLOG_LAPSE_EXPIRED, partition, position);
}

const QlogLapse *
qlog_lapses_find_answer(const QlogLapsed *lapsed, QlogLapseKind kind, uint64 partition, uint64 position)
{
	uint64		number = lapses_find_of_lease(lapsed, kind, partition, position);

	return number == 0 ? NULL : lapses_at(number);
}

bool
qlog_lapses_gave_back_up_to(const QlogLapsed *lapsed, uint64 partition, uint64 position)
{
	const QlogLapse *newest = lapses_find_give_back(lapsed->first.lease, lapsed->number, partition, PG_UINT64_MAX);

	return newest != NULL && newest->lowest <= position;
}

const QlogLapse *
qlog_lapses_find_give_back_up_to(const QlogLapsed *lapsed, uint64 partition, uint64 position)
{
	return lapses_find_give_back(lapsed->first.lease, lapsed->number, partition, position);
}

bool
qlog_lapses_is_last(uint64 lease, uint32 group, uint64 partition, uint64 position)
{
	uint64		number = lapses_find_at(QLOG_LAPSE_EXPIRED, ANY_LEASE, group, partition, position);

	return number != 0 && lapses_at(number)->lease == lease;
}
