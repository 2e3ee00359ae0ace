/*
 * retain_judge.c
 *		Retention: deciding which messages of a partition may be removed (see retain.h).
 *
 * A judgement walks the flights of all groups side by side, under the state lock. A budget bounds
 * the walk; once it is used up, the verdict says where the next judgement goes on.
 */
#include "core/delivery/retain.h"

#include "core/base/mutant.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/standing.h"
#include "core/format/record.h"
#include "core/state/claim.h"
#include "core/state/range.h"
#include "core/state/share.h"
#include "core/state/steps.h"

#define SEARCH_COST 16			/* a search among ranges or locks costs as much as this many
								 * flights */
#define SHARE_MAX	0.5			/* of a queue's state memory, up to which small runs become ranges */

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
	bool		waits;			/* the last protected message that was found has no lease or lock */
	double		share;			/* QcShareUse.full, or negative if it is not known yet */
	const QcAbortedRange *range;	/* the first one that the walk has not passed, or NULL */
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

/* Is a transaction subscribing a group to new messages? It will get those since its call, which the others may have finished. */
static bool
judge_awaits_group(const QcState *st, const QcPartition *partition)
{
	for (const QcCall *call = NULL; st->calls != 0 && (call = qc_call_next(st, partition, call)) != NULL && call->partition == 0;)
	{
		if (call->kind == QC_CALL_SEEK && !call->is_logged && call->group == QC_NO_GROUP)
			return true;
	}
	return false;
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
	if (j->n == 0 || judge_awaits_group(j->st, j->partition))
		j->done_to = 0;
}

/* Does the flight protect its message? Below any_to, only a leased, exhausted or paused flight does. */
static bool
judge_flight_keeps(const Judge *j, const QcFlight *flight)
{
	if (QC_MUTATED(QC_MUTANT_RETAIN_HELD))
		return false;
	return flight->position >= j->any_to || flight->state == QC_FLIGHT_LEASED ||
		flight->state == QC_FLIGHT_EXHAUSTED || qc_flight_is_paused(flight);
}

static void
judge_charge(Judge *j, uint32_t cost)
{
	j->budget -= j->budget < cost ? j->budget : cost;
}

/* Move each group to its first flight at or above p, and return the lowest position of these flights, or UINT64_MAX. */
static uint64_t
judge_next_flight(Judge *j, uint64_t p)
{
	uint64_t	lowest = UINT64_MAX;

	for (JudgedGroup *standing = j->standing; standing < j->standing + j->n; standing++)
	{
		const QcFlight *flight = QC_AT(j->st, QcFlight, standing->flight);

		if (flight != NULL && flight->position < p)
		{
			/*
			 * Flights below the start go only when the start rises, so a walk that stopped among
			 * them would never remove any. They are free.
			 */
			judge_charge(j, flight->position >= j->partition->start);
			qc_step(j->st);
			flight = QC_AT(j->st, QcFlight, flight->of_cursor.next);
		}
		if (flight != NULL && flight->position < p)
			flight = qc_cursor_seek(j->st, QC_AT(j->st, QcCursor, flight->cursor), p);
		standing->flight = flight == NULL ? 0 : QC_REF(j->st, flight);
		if (flight != NULL && flight->position < lowest)
			lowest = flight->position;
	}
	return lowest;
}

/* Does a flight at the position of judge_next_flight protect its message? Sets j->waits. */
static bool
judge_flights_keep(Judge *j, uint64_t position)
{
	bool		keeps = false;

	for (const JudgedGroup *standing = j->standing; standing < j->standing + j->n; standing++)
	{
		const QcFlight *flight = QC_AT(j->st, QcFlight, standing->flight);

		if (flight == NULL || flight->position != position || !judge_flight_keeps(j, flight))
			continue;
		keeps = true;
		j->waits |= flight->state != QC_FLIGHT_LEASED;
	}
	return keeps;
}

/*
 * Return the first position in [p, end) that a lock or any group protects, or `end`. Without budget,
 * every flight counts as protecting. The walk only goes forward, so p must not decrease between calls.
 */
static uint64_t
judge_next_kept(Judge *j, uint64_t p, uint64_t end)
{
	const QcClaim *locked = p < end ? qc_claim_find(j->st, j->partition->id, p, end - p) : NULL;

	qc_assert(end <= j->partition->stable);
	if (locked != NULL)
		end = locked->first > p ? locked->first : p;
	j->waits = false;
	while ((p = judge_next_flight(j, p)) < end)
	{
		if (judge_flights_keep(j, p) || j->budget == 0)
			return p;
		p++;
	}
	return end;
}

/* Return the position behind a protected one, or behind its run of locked messages. */
static uint64_t
judge_pass_kept(Judge *j, uint64_t kept)
{
	if (!qc_claimed(j->st, j->partition->id, kept))
		return kept + 1;
	judge_charge(j, SEARCH_COST);
	return qc_claim_last_end(j->st, j->partition->id, kept + 1);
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

/* Count the group's unleased flights in [from, end). The walk has passed them, so the budget has paid for them. */
static uint64_t
judge_count_waiting(const Judge *j, const QcGroup *group, uint64_t from, uint64_t end)
{
	const QcCursor *cursor = qc_cursor_of(j->st, j->partition, group);
	uint64_t	n = 0;

	for (const QcFlight *flight = cursor == NULL ? NULL : qc_cursor_seek(j->st, cursor, from);
		 flight != NULL && flight->position < end; flight = QC_AT(j->st, QcFlight, flight->of_cursor.next))
		n += flight->state != QC_FLIGHT_LEASED;
	return n;
}

/*
 * Count the unfinished messages in [from, end) for the group that has most. Only positions below
 * any_to can be removed unread.
 */
static uint64_t
judge_count_unread(const Judge *j, uint64_t from, uint64_t end)
{
	uint64_t	kept_from = from > j->partition->start ? from : j->partition->start;
	uint64_t	most = 0;

	if (end > j->any_to)
		end = j->any_to;
	for (uint32_t i = 0; i < j->n && from < end; i++)
	{
		const JudgedGroup *standing = &j->standing[i];
		uint64_t	n = judge_count_messages(j, standing->reach > kept_from ? standing->reach : kept_from, end) +
			judge_count_waiting(j, standing->group, from, end);

		most = n > most ? n : most;
	}

	/* In a queue without groups, all messages are unread. */
	return j->n == 0 ? judge_count_messages(j, kept_from, end) : most;
}

/* Does one range cover all of [from, end)? Most runs are found so, because an earlier pass has removed them. */
static bool
judge_is_gone(Judge *j, uint64_t from, uint64_t end)
{
	if (j->range != NULL && j->range->first + j->range->count <= from)
		j->range = QC_AT(j->st, QcAbortedRange, j->range->next);
	if (j->range == NULL || j->range->first + j->range->count <= from)
		j->range = qc_range_seek(j->st, j->partition, from);
	return j->range != NULL && j->range->first <= from && j->range->first + j->range->count >= end;
}

/* Does the run deserve a range, which takes state memory? `lasts` says that the start will not pass it soon. */
static bool
judge_is_worth_range(Judge *j, uint64_t from, uint64_t end, bool lasts)
{
	const QcPartition *partition = j->partition;

	if (from < j->any_to || partition->next == 0 ||
		(double) partition->bytes / (double) partition->next * (double) (end - from) >= QC_RECORD_RAW_TARGET)
		return true;
	if (lasts && j->share < 0)
	{
		QcShareUse	use;

		qc_share_use(j->st, QC_AT(j->st, QcQueue, partition->queue), &use);
		j->share = use.full;
	}
	return lasts && j->share < SHARE_MAX;
}

static void
judge_stop(QcRetainVerdict *verdict, uint64_t next)
{
	verdict->more = true;
	verdict->next = next;
}

/* Add to the verdict the parts of [from, end) that still hold messages. Stops the judgement if they do not all fit. */
static void
judge_add_ranges(Judge *j, QcRetainVerdict *verdict, uint64_t from, uint64_t end)
{
	qc_assert(verdict->nranges <= QC_RETAIN_RANGES);
	judge_charge(j, SEARCH_COST);
	while ((from = qc_skip_aborted(j->st, j->partition, from)) < end)
	{
		uint64_t	stop = qc_range_next(j->st, j->partition, from);
		QcRetainRange *range = &verdict->ranges[verdict->nranges];

		if (verdict->nranges == QC_RETAIN_RANGES)
		{
			judge_stop(verdict, from);
			return;
		}
		if (stop > end)
			stop = end;
		if (stop - from > UINT32_MAX)
			stop = from + UINT32_MAX;
		range->first = from;
		range->count = (uint32_t) (stop - from);
		range->unread = (uint32_t) judge_count_unread(j, from, stop);
		verdict->nranges++;
		from = stop;
	}
}

/* Raise the verdict's start as far as the messages may go, and return the position at which the walk goes on. */
static uint64_t
judge_start(Judge *j, QcRetainVerdict *verdict, uint64_t end)
{
	uint64_t	kept = judge_next_kept(j, 0, end);

	/* A flight that has survived a purge lies below the start, and a higher start would end it. */
	if (kept < j->partition->start)
		return j->partition->start;
	verdict->start = judge_skip_ranges(j, kept);
	if (verdict->start > j->partition->start)
		verdict->unread = judge_count_unread(j, 0, verdict->start);
	return verdict->start;
}

bool
qc_retain_judge(QcState *st, QcPartition *partition, const QcRetainBounds *bounds,
				QcRetainVerdict *verdict)
{
	Judge		j = {.st = st, .partition = partition, .share = -1};
	uint32_t	budget = bounds->budget != 0 ? bounds->budget : QC_RETAIN_FLIGHTS;
	uint64_t	from = bounds->from;
	uint64_t	end;

	qc_assert_locked(st);
	qc_partition_touch(st, partition);
	verdict->start = partition->start;
	verdict->unread = verdict->nranges = 0;
	verdict->more = false;
	judge_begin(&j, bounds);
	end = j.done_to > j.any_to ? j.done_to : j.any_to;

	/* A judgement stops within a run only if that run deserves a range. */
	j.waits = from > partition->start;

	/* Finding the place again is free, so that each judgement gets further than the last. */
	if (from > partition->start)
		(void) judge_next_flight(&j, from);
	j.budget = budget;
	if (from <= partition->start)
		from = judge_start(&j, verdict, end);
	while (from < end && !verdict->more)
	{
		bool		lasts = j.waits || bounds->thorough;
		uint64_t	kept = judge_next_kept(&j, from, end);

		/* A run is judged as a whole, because its parts merge with the ranges between them. */
		if (from < kept && !judge_is_gone(&j, from, kept) && judge_is_worth_range(&j, from, kept, lasts))
			judge_add_ranges(&j, verdict, from, kept);
		if (kept < end && j.budget == 0 && !verdict->more)
			judge_stop(verdict, kept);
		from = kept < end ? judge_pass_kept(&j, kept) : end;
	}
	verdict->cost = budget - j.budget;
	return verdict->start > partition->start || verdict->nranges > 0;
}

QcRetainKept
qc_retain_count_kept(QcState *st, QcPartition *partition, uint64_t first, uint64_t end)
{
	Judge		j = {.st = st, .partition = partition};
	uint64_t	start = qc_partition_start(st, partition);
	uint64_t	unfinished = 0;
	uint64_t	passed;

	qc_assert_locked(st);
	first = first > start ? first : start;

	/*
	 * The cursors of a partition that a purge has yet to reach have passed nothing above its
	 * start.
	 */
	if (!qc_partition_stale(st, partition))
		judge_begin(&j, &(QcRetainBounds) {.done_to = end});
	passed = j.done_to > first ? j.done_to : first;
	for (uint64_t p = first; p < passed && (p = judge_next_flight(&j, p)) < passed; p++)
		unfinished++;

	/* A message that was withdrawn while it is leased has a flight, but lies in a range. */
	if (unfinished > judge_count_messages(&j, first, passed))
		unfinished = judge_count_messages(&j, first, passed);
	return (QcRetainKept)
	{
		.finished = (uint32_t) (judge_count_messages(&j, first, passed) - unfinished),
			.unfinished = (uint32_t) (unfinished + judge_count_messages(&j, passed, end))
	};
}

bool
qc_retain_group_needs(QcState *st, const QcPartition *partition, const QcGroup *group, uint64_t position)
{
	const QcCursor *cursor;
	const QcFlight *flight;

	qc_assert_locked(st);
	if (group->state != QC_GROUP_LIVE)
		return false;
	if (qc_partition_stale(st, partition) || position >= judge_group_reach(st, partition, group))
		return true;
	cursor = qc_cursor_of(st, partition, group);
	flight = cursor == NULL ? NULL : qc_cursor_seek(st, cursor, position);
	return flight != NULL && flight->position == position;
}
