/*
 * pop.c
 *		Choosing the messages that a pop takes.
 */
#include "core/delivery/pop.h"

#include "core/delivery/purge.h"
#include "core/delivery/ready.h"
#include "core/state/range.h"
#include "core/state/steps.h"

/* Collects runs of a delivery. */
typedef struct Chosen
{
	QcRun	   *runs;
	uint32_t	max_runs;
	uint32_t	nruns;
	uint32_t	count;
	uint32_t	batch;
	bool		closed;			/* nothing may be added: a message that is handed out alone */
} Chosen;

/* Add up to count messages from first on; returns how many were added. */
static uint32_t
choose_run(Chosen *chosen, uint64_t partition, uint64_t first, uint64_t count, uint32_t attempt)
{
	uint32_t	n = chosen->batch - chosen->count;
	QcRun	   *last = chosen->nruns == 0 ? NULL : &chosen->runs[chosen->nruns - 1];

	if (count < n)
		n = (uint32_t) count;
	if (n == 0)
		return 0;
	if (last != NULL && last->partition == partition && last->first + last->count == first &&
		last->attempt == attempt)
		last->count += n;

	else if (chosen->nruns == chosen->max_runs)
		return 0;
	else
		chosen->runs[chosen->nruns++] = (QcRun) {partition, first, n, attempt};
	chosen->count += n;
	return n;
}

/*
 * Add a slot that can be taken again.  One that is handed out alone comes first or not at all: in its turn it then ends the
 * batch, and so is the first one of the next.	false = this is the end of the batch.
 */
static bool
choose_flight(Chosen *chosen, uint64_t partition, const QcFlight *flight)
{
	if (flight->alone)
	{
		chosen->closed = true;
		if (chosen->count > 0)
			return false;
	}
	return choose_run(chosen, partition, flight->position, 1, flight->attempt + 1) > 0 && !flight->alone;
}

/* Messages never delivered, from fetch on, `room` of them at most. */
static void
choose_fresh(QcState *st, const QcCursor *cursor, Chosen *chosen, uint32_t room)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	uint64_t	p = cursor->fetch;

	while (room > 0 && p < partition->stable)
	{
		uint64_t	end = qc_range_next(st, partition, p);
		uint64_t	want = end - p < room ? end - p : room;
		uint32_t	n = choose_run(chosen, partition->id, p, want, 1);

		if (n == 0)
			return;
		room -= n;
		p = qc_skip_aborted(st, partition, p + n);
	}
}

/* In order: slots first, and nothing behind one that still waits, or is exhausted. */
static void
choose_ordered(QcState *st, const QcCursor *cursor, Chosen *chosen)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	QcFlight	   *flight = QC_AT(st, QcFlight, cursor->flights.head);
	uint32_t	room = qc_cursor_room(st, cursor);

	for (; flight != NULL && room > 0; flight = QC_AT(st, QcFlight, flight->of_cursor.next), room--)
	{
		qc_step(st);
		if (flight->state != QC_FLIGHT_RETRY || !choose_flight(chosen, partition->id, flight))
			return;
	}
	choose_fresh(st, cursor, chosen, room);
}

static void
choose_unordered(QcState *st, const QcCursor *cursor, Chosen *chosen)
{
	QcPartition *partition = QC_AT(st, QcPartition, cursor->partition);
	QcFlight	   *flight = QC_AT(st, QcFlight, cursor->retry.head);
	uint32_t	room = qc_cursor_room(st, cursor);

	for (; flight != NULL && room > 0; flight = QC_AT(st, QcFlight, flight->of_lease.next), room--)
	{
		qc_step(st);
		if (!choose_flight(chosen, partition->id, flight))
			return;
	}
	choose_fresh(st, cursor, chosen, room);
}

static void
choose_from(QcState *st, QcCursor *cursor, Chosen *chosen)
{
	if (qc_partition_ordered(st, QC_AT(st, QcPartition, cursor->partition)))
		choose_ordered(st, cursor, chosen);
	else
		choose_unordered(st, cursor, chosen);
}

/* From the head of the ready list on; the cursors that were chosen from then go to its tail, so that others get their turn. */
static void
choose_from_list(QcState *st, const QcPopRequest *request, Chosen *chosen)
{
	uint32_t	n = 0;

	for (QcCursor *cursor = QC_AT(st, QcCursor, request->group->ready.head);
		 cursor != NULL && n < request->max_partitions && chosen->count < request->batch && !chosen->closed;
		 cursor = QC_AT(st, QcCursor, cursor->ready.next))
	{
		uint32_t	before = chosen->count;

		choose_from(st, cursor, chosen);
		if (chosen->count == before)
			break;
		n++;
	}
	while (n-- > 0 && !request->look)
		qc_cursor_rotate(st, QC_AT(st, QcCursor, request->group->ready.head));
}

uint32_t
qc_pop_choose(QcState *st, const QcPopRequest *request, QcRun *runs, uint32_t max_runs,
			  uint32_t *nruns)
{
	Chosen		chosen = {.runs = runs, .max_runs = max_runs, .batch = request->batch};

	*nruns = 0;
	if (request->queue->flags & QC_QUEUE_NO_POP)
		return 0;
	if (request->partition == NULL)
		choose_from_list(st, request, &chosen);
	else
	{
		QcCursor   *cursor;

		qc_partition_touch(st, request->partition);
		cursor = qc_cursor_of(st, request->partition, request->group);
		if (cursor != NULL && cursor->is_ready)
		{
			choose_from(st, cursor, &chosen);
			if (!request->look)
				qc_cursor_rotate(st, cursor);
		}
	}
	*nruns = chosen.nruns;
	return chosen.count;
}
