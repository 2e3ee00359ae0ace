/*
 * lapses.c
 *		The ring of the messages that leases have lost (lapses.h).
 */
#include "pg/shared/lapses.h"

#include "miscadmin.h"

#include "pg/shared/shmem.h"

#include "core/delivery/lease.h"

static QlogLapse *
lapses_at(uint64 number)
{
	return &qlog_shared->lapses.ring[number % QLOG_LAPSES];
}

void
qlog_lapses_add(const QlogLapse *run)
{
	Assert(qlog_holds_state_exclusive());
	*lapses_at(qlog_shared->lapses.count++) = *run;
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
		for (run.count = 0; flight != NULL && flight->cursor == cursor && flight->position == run.first + run.count; run.count++)
			flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next);
		qlog_lapses_add(&run);
		run.is_first = false;
	}
}

uint32
qlog_lapses_find(uint64 lease, QlogLapse *runs, uint32 room)
{
	uint64		end = qlog_shared->lapses.count;
	uint64		oldest = end - Min(end, QLOG_LAPSES);
	uint64		at = end;
	uint32		n = 0;

	Assert(qlog_holds_state());
	do
	{
		if (at == oldest)
			return 0;
		at--;
	} while (lapses_at(at)->lease != lease || !lapses_at(at)->is_first);
	for (; at < end; at++)
	{
		if (lapses_at(at)->lease == lease && n++ < room)
			runs[n - 1] = *lapses_at(at);
	}
	return n;
}

bool
qlog_lapses_is_last(uint64 lease, uint32 group, uint64 partition, uint64 position)
{
	uint64		end = qlog_shared->lapses.count;

	Assert(qlog_holds_state());
	for (uint64 at = end; at > end - Min(end, QLOG_LAPSES); at--)
	{
		const QlogLapse *run = lapses_at(at - 1);

		if (qlog_lapse_was_held(run) && run->partition == partition && run->group == group && position - run->first < run->count)
			return run->lease == lease;
	}
	return false;
}
