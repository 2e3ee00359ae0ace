/*
 * retain_judge.c
 *		Retention: deciding which messages of a partition may be removed (see retain.h).
 *
 * A judgement walks the flights of all groups side by side, under the state lock. A budget bounds
 * the walk; once it is used up, the remaining messages are kept.
 */
#include "core/delivery/retain.h"

#include "core/base/mutant.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/format/record.h"
#include "core/state/claim.h"
#include "core/state/range.h"

#define FLIGHTS_MAX 4096		/* looked at by one judgement, all groups together */
#define LOCKS_MAX	128			/* runs of locked messages that one judgement tells apart */
#define RANGE_COST	16			/* passing a range uses up the budget of this many flights */

/* One group in a judgement. It has not finished its flights, nor any position from `reach` on. */
typedef struct JudgedGroup
{
	QcGroup    *group;
	uint64_t	reach;
	QcRef		flight;			/* next one to look at; those before it lie below */
} JudgedGroup;

/* The working state of one call of qc_retain_judge. */
typedef struct Judge
{
	QcState    *st;
	QcPartition *partition;
	uint64_t	done_to;
	uint64_t	any_to;
	uint32_t	budget;			/* flights that may still be examined */
	uint32_t	count_budget;	/* the same, for counting unread messages */
	uint32_t	locks;			/* runs of locked messages that it has passed */
	uint32_t	n;
	JudgedGroup standing[QC_GROUPS_MAX];
} Judge;

/*
 * Return the first position not yet delivered to a live group, at most `stable`. If that is
 * uncertain, during a seek or before a start by time is resolved, assume the partition's start.
 */
static uint64_t
judge_group_reach(QcState *st, const QcPartition *partition, const QcGroup *group)
{
	const QcCursor *cursor = qc_cursor_of(st, partition, group);
	uint64_t	position;

	qc_assert(group->state == QC_GROUP_LIVE);
	if (cursor != NULL && cursor->fetch != QC_UNSET)
		position = cursor->seeking ? partition->start : cursor->fetch;
	else if (!qc_group_start(group, partition, &position))
		position = partition->start;
	return position < partition->stable ? position : partition->stable;
}

/*
 * Collect the live groups, and limit both bounds to settled positions. done_to is further limited
 * to the reach of the slowest group.
 */
static void
judge_begin(Judge *j, const QcRetainBounds *bounds)
{
	const QcQueue *queue = QC_AT(j->st, QcQueue, j->partition->queue);
	uint64_t	stable = j->partition->stable;

	qc_assert(j->n == 0 && !qc_partition_stale(j->st, j->partition));
	j->done_to = bounds->done_to < stable ? bounds->done_to : stable;
	j->any_to = bounds->any_to < stable ? bounds->any_to : stable;

	/*
	 * Such a bound has found nothing too old, so it says nothing about the flights below the
	 * start.
	 */
	if (j->any_to <= j->partition->start)
		j->any_to = 0;
	for (QcGroup *group = QC_AT(j->st, QcGroup, queue->groups); group != NULL;
		 group = QC_AT(j->st, QcGroup, group->next))
	{
		JudgedGroup *standing = &j->standing[j->n];
		const QcCursor *cursor = qc_cursor_of(j->st, j->partition, group);

		if (group->state != QC_GROUP_LIVE || j->n == QC_GROUPS_MAX)
			continue;
		standing->group = group;
		standing->reach = judge_group_reach(j->st, j->partition, group);
		standing->flight = cursor == NULL ? 0 : cursor->flights.head;
		if (standing->reach < j->done_to)
			j->done_to = standing->reach;
		j->n++;
	}

	/* Nobody has finished anything in a queue without groups. */
	if (j->n == 0)
		j->done_to = 0;
}

/* Does the flight protect its message? Below any_to, only a leased or exhausted flight does. */
static bool
judge_flight_keeps(const Judge *j, const QcFlight *flight)
{
	if (QC_MUTATED(QC_MUTANT_RETAIN_HELD))
		return false;
	return flight->position >= j->any_to || flight->state == QC_FLIGHT_LEASED ||
		flight->state == QC_FLIGHT_EXHAUSTED;
}

/*
 * Return the first position in [p, end) that a flight of the group protects, or `end`. The walk
 * resumes where it stopped, so p must not decrease between calls.
 */
static uint64_t
judge_next_kept_by_group(Judge *j, JudgedGroup *standing, uint64_t p, uint64_t end)
{
	QcFlight   *flight;

	while ((flight = QC_AT(j->st, QcFlight, standing->flight)) != NULL && flight->position < end)
	{
		if (flight->position >= p && judge_flight_keeps(j, flight))
			return flight->position;

		/* Out of budget: treat this message as protected. */
		if (j->budget == 0)
			return flight->position < p ? p : flight->position;
		j->budget--;
		standing->flight = flight->of_cursor.next;
	}
	return end;
}

/* Return the first position in [p, end) that a lock or any group protects, or `end`. */
static uint64_t
judge_next_kept(Judge *j, uint64_t p, uint64_t end)
{
	const QcClaim *locked = p < end ? qc_claim_find(j->st, j->partition->id, p, end - p) : NULL;

	qc_assert(end <= j->partition->stable);
	if (locked != NULL)
		end = locked->first > p ? locked->first : p;
	for (uint32_t i = 0; i < j->n; i++)
		end = judge_next_kept_by_group(j, &j->standing[i], p, end);
	return end;
}

/*
 * Return the position behind a protected one, or behind its run of locked messages, but at most `end`. After
 * many such runs it passes all the others at once, so that the messages behind the last can still go.
 */
static uint64_t
judge_pass_kept(Judge *j, uint64_t kept, uint64_t end)
{
	uint64_t	behind;

	if (!qc_claimed(j->st, j->partition->id, kept))
		return kept + 1;
	behind = qc_claim_last_end(j->st, j->partition->id, ++j->locks < LOCKS_MAX ? kept + 1 : end);

	/* Walking over the flights of a long run would use up the budget. */
	for (JudgedGroup *standing = j->standing; standing < j->standing + j->n; standing++)
	{
		const QcFlight *flight = QC_AT(j->st, QcFlight, standing->flight);

		if (flight != NULL && flight->position + RANGE_COST < behind)
			standing->flight = QC_REF(j->st, qc_cursor_seek(j->st, QC_AT(j->st, QcCursor, flight->cursor), behind));
	}
	return behind < end ? behind : end;
}

/* Return the end of the ranges at p, or the first message in them that was withdrawn while it is leased. */
static uint64_t
judge_skip_ranges(Judge *j, uint64_t p)
{
	uint64_t	end = qc_skip_aborted(j->st, j->partition, p);
	uint64_t	settled = end < j->partition->stable ? end : j->partition->stable;
	uint64_t	kept = p < settled ? judge_next_kept(j, p, settled) : settled;

	return kept < settled ? kept : end;
}

/* Count the messages in the settled positions [from, end). */
static uint64_t
judge_count_messages(const Judge *j, uint64_t from, uint64_t end)
{
	return from >= end ? 0 : end - from - qc_range_covered(j->st, j->partition, from, end);
}

/*
 * Count the group's unleased flights in [from, end). The result is too low if the budget runs out.
 */
static uint64_t
judge_count_waiting(Judge *j, const QcGroup *group, uint64_t from, uint64_t end)
{
	const QcCursor *cursor = qc_cursor_of(j->st, j->partition, group);
	uint64_t	n = 0;

	for (const QcFlight *flight = cursor == NULL ? NULL : qc_cursor_seek(j->st, cursor, from);
		 flight != NULL && flight->position < end && j->count_budget > 0;
		 flight = QC_AT(j->st, QcFlight, flight->of_cursor.next))
	{
		j->count_budget--;
		n += flight->state != QC_FLIGHT_LEASED;
	}
	return n;
}

/*
 * Count the unfinished messages in [from, end) for the group that has most. Only positions below
 * any_to can be removed unread.
 */
static uint64_t
judge_count_unread(Judge *j, uint64_t from, uint64_t end)
{
	uint64_t	most = 0;

	if (end > j->any_to)
		end = j->any_to;
	for (uint32_t i = 0; i < j->n && from < end; i++)
	{
		const JudgedGroup *standing = &j->standing[i];
		uint64_t	n = judge_count_messages(j, standing->reach > from ? standing->reach : from, end) +
			judge_count_waiting(j, standing->group, from, end);

		most = n > most ? n : most;
	}

	/* In a queue without groups, all messages are unread. */
	return j->n == 0 ? judge_count_messages(j, from, end) : most;
}

/* Does the run deserve a range? It does if it begins below any_to or is about a record's size. */
static bool
judge_is_worth_range(const Judge *j, uint64_t from, uint64_t end)
{
	const QcPartition *partition = j->partition;

	return from < j->any_to || partition->next == 0 ||
		(double) partition->bytes / (double) partition->next * (double) (end - from) >=
		QC_RECORD_RAW_TARGET;
}

/*
 * Add to the verdict the parts of [from, end) that still hold messages, if the run deserves a
 * range. It is judged as a whole, because its parts merge with the ranges between them. Sets
 * verdict->more if they do not all fit.
 */
static void
judge_add_ranges(Judge *j, QcRetainVerdict *verdict, uint64_t from, uint64_t end)
{
	qc_assert(verdict->nranges <= QC_RETAIN_RANGES);
	if (from >= end || !judge_is_worth_range(j, from, end))
		return;
	while ((from = qc_skip_aborted(j->st, j->partition, from)) < end && !verdict->more)
	{
		uint64_t	stop = qc_range_next(j->st, j->partition, from);
		QcRetainRange *range = &verdict->ranges[verdict->nranges];

		if (stop > end)
			stop = end;
		if (stop - from > UINT32_MAX)
			stop = from + UINT32_MAX;
		verdict->more = verdict->nranges == QC_RETAIN_RANGES;
		if (verdict->more)
			return;
		range->first = from;
		range->count = (uint32_t) (stop - from);
		range->unread = (uint32_t) judge_count_unread(j, from, stop);
		verdict->nranges++;
		if (stop < end)
		{
			j->budget -= j->budget < RANGE_COST ? j->budget : RANGE_COST;
			if (j->budget == 0)
				return;
		}
		from = stop;
	}
}

bool
qc_retain_judge(QcState *st, QcPartition *partition, const QcRetainBounds *bounds,
				QcRetainVerdict *verdict)
{
	Judge		j = {.st = st, .partition = partition, .budget = FLIGHTS_MAX,
		.count_budget = FLIGHTS_MAX};
	uint64_t	end;
	uint64_t	kept;

	qc_assert_locked(st);
	qc_partition_touch(st, partition);
	verdict->nranges = 0;
	verdict->more = false;
	judge_begin(&j, bounds);
	end = j.done_to > j.any_to ? j.done_to : j.any_to;

	/* A flight that has survived a purge lies below the start, and a higher start would end it. */
	kept = judge_next_kept(&j, 0, end);
	verdict->start = kept < partition->start ? partition->start : judge_skip_ranges(&j, kept);
	verdict->unread = judge_count_unread(&j, partition->start, verdict->start);
	while (kept < end && j.budget > 0 && !verdict->more)
	{
		uint64_t	from = kept < partition->start ? partition->start : judge_pass_kept(&j, kept, end);

		kept = judge_next_kept(&j, from, end);
		judge_add_ranges(&j, verdict, from, kept);
	}
	return verdict->start > partition->start || verdict->nranges > 0;
}
