/*
 * time_skip.c
 *		Probing a stretch for the messages that lie outside a page by time (time_skip.h).
 */
#include "pg/scan/time_skip.h"

#include "miscadmin.h"

#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/scan/time_runs.h"
#include "pg/shared/shmem.h"

#include "core/delivery/purge.h"
#include "core/delivery/side_queue.h"
#include "core/state/range.h"
#include "core/state/walk.h"

#define FEW_MESSAGES	8		/* reading so many costs about as much as a probe */
#define WORTH_A_CHECK	256		/* undelivered messages; fewer would only crowd the cache of runs */
#define PATIENCE		16		/* after so many short stretches in vain, only one in so many gets
								 * a first probe */

/* One message, as a probe has found it. */
typedef struct Probe
{
	uint64		position;
	uint64		seq;
	int			side;			/* -1 if it is too early for the page, 1 if too late, otherwise 0 */
} Probe;

/* The skipping of one walk. */
struct QlogTimeSkip
{
	const QlogPage *page;
	const QlogNotes *notes;
	uint32		stretches;
	uint32		failures;		/* to shorten a short stretch, in a row */

	/* The current stretch. */
	uint64		partition;
	uint64		pace;			/* messages from one probe to the next; it doubles while they are
								 * in vain */
	uint64		left;			/* until the next probe */
	uint64		undelivered;	/* where the first survey found these messages to begin */
	bool		has_checked;
	QlogSurvey	survey;
};

QlogTimeSkip *
qlog_time_skip_begin(const QlogPage *page, const QlogNotes *notes)
{
	QlogTimeSkip *skip = palloc(sizeof(QlogTimeSkip));

	*skip = (QlogTimeSkip) {.page = page, .notes = notes};
	return skip;
}

/* ---- probes ---- */

/* Find the first or last message of some positions, finished or not. It may give up in a long gap. The caller holds the state lock. */
static bool
skip_find_message(const QcPartition *partition, QlogPositions among, bool last, uint64 *position)
{
	uint64		first = Max(among.first, qc_partition_start(qlog_state, partition));

	if (first >= among.end)
		return false;
	*position = qc_skip_aborted(qlog_state, partition, last ? qc_range_back(qlog_state, partition, first, among.end, 1) : first);
	return *position < among.end;
}

/* The same for a delayed message. */
static bool
skip_find_delayed(const QcPartition *side, QlogPositions among, bool last, uint64 *position)
{
	for (uint64 i = 0; i < QC_WALK_SLICE && among.first + i < among.end; i++)
	{
		const QcSideItem *item;

		*position = last ? among.end - 1 - i : among.first + i;
		item = qc_side_find(qlog_state, side, *position);
		if (item != NULL && item->state == QC_SIDE_ITEM_LIVE)
			return true;
	}
	return false;
}

/* Read the first or last message of some positions. Returns false if that fails. Takes the state lock, shared. */
static bool
skip_probe(const QlogTimeSkip *skip, QlogPositions among, bool last, Probe *probe)
{
	QcPartition *partition;
	QlogLocation loc;
	QcRef		hint = 0;
	QcMessage	message;
	QcError		ignored;
	int64		time;
	int64		low = PG_INT64_MIN;
	int64		high = PG_INT64_MAX;
	bool		found;

	CHECK_FOR_INTERRUPTS();
	qlog_lock_state_shared();
	partition = qlog_rouse_id(skip->partition);
	found = partition != NULL &&
		(partition->side == QC_SIDE_NONE ? skip_find_message : skip_find_delayed) (partition, among, last, &probe->position);
	if (found)
		qlog_locate(partition, probe->position, 0, &hint, &loc);
	qlog_unlock_state();
	if (!found)
		return false;
	qlog_write(skip->survey.seq);
	if (qlog_fetch_try(&loc, &message, &time, &ignored) != QC_OK)
		return false;
	time = qlog_time_of(skip->page->order, &message, time);
	qlog_page_values(skip->page, &low, &high);
	probe->seq = qlog_fetch_seq();
	probe->side = time < low ? -1 : time > high ? 1 : 0;
	return true;
}

/* Does the state vouch for the order of this message? */
static bool
skip_ascends(const QlogTimeSkip *skip, const Probe *probe)
{
	return probe->seq >= skip->survey.ascends_from;
}

/* May both messages be passed over, with all between them? They lie in one run, unless the state vouches for the first. */
static bool
skip_is_alike(const QlogTimeSkip *skip, const Probe *near, const Probe *far)
{
	return far->side == near->side && (!skip_ascends(skip, near) || skip_ascends(skip, far));
}

/* Return the positions that may be passed over, from `near` on in the direction of the walk. `run` has them all. */
static QlogPositions
skip_bisect(const QlogTimeSkip *skip, const Probe *near, QlogPositions run, bool backward)
{
	QlogPositions unknown = {backward ? run.first : near->position + 1, backward ? near->position : run.end};
	uint64		reached = near->position;
	Probe		far;

	/* Behind a message that is too late, so are all others. */
	if (!backward && near->side > 0)
		return (QlogPositions) {reached, run.end};

	/* Most often the whole run lies outside the page. */
	if (skip_probe(skip, unknown, !backward, &far) && skip_is_alike(skip, near, &far))
	{
		reached = far.position;
		unknown.end = unknown.first;
	}
	while (unknown.end - unknown.first > FEW_MESSAGES)
	{
		uint64		middle = unknown.first + (unknown.end - unknown.first) / 2;
		QlogPositions half = {backward ? unknown.first : middle, backward ? middle : unknown.end};
		bool		alike = skip_probe(skip, half, backward, &far) && skip_is_alike(skip, near, &far);

		if (alike)
			reached = far.position;
		if (backward)
			unknown = alike ? (QlogPositions) {unknown.first, reached} : (QlogPositions) {middle, unknown.end};
		else
			unknown = alike ? (QlogPositions) {reached + 1, unknown.end} : (QlogPositions) {unknown.first, middle};
	}
	return backward ? (QlogPositions) {reached, near->position + 1} : (QlogPositions) {near->position, reached + 1};
}

/* ---- stretches ---- */

/* Narrow *run to the run of a message for which the state does not vouch. Returns false if it is in none. */
static bool
skip_find_run(QlogTimeSkip *skip, uint64 position, QlogPositions *run)
{
	QlogTimeRuns known = qlog_time_runs_recall(skip->partition, skip->page->order);

	/* Any number of finished messages may lie between flights, so a check begins behind them. */
	QlogPositions undelivered = {skip->undelivered, run->end};

	if (!skip->has_checked && !qlog_positions_have(known.checked, position) && qlog_positions_have(undelivered, position) &&
		undelivered.end - undelivered.first >= WORTH_A_CHECK)
	{
		skip->has_checked = true;
		qlog_time_runs_check(&known, undelivered, skip->survey.ascends_from);
	}
	for (const QlogPositions *found = known.runs; found < known.runs + QLOG_TIME_RUNS; found++)
	{
		if (!qlog_positions_have(*found, position))
			continue;
		*run = (QlogPositions) {Max(run->first, found->first), Min(run->end, found->end)};
		return true;
	}
	return false;
}

/* Find positions at the near end of the stretch whose messages lie outside the page. Returns false if none are known. */
static bool
skip_find_outside(QlogTimeSkip *skip, const QlogStretch *stretch, QlogPositions *outside)
{
	QlogPositions run = {stretch->at, stretch->end};
	QlogPositions gap;
	Probe		near;

	if (!skip_probe(skip, run, stretch->backward, &near) || near.side == 0)
		return false;

	/*
	 * The probe may have passed a gap, in which a lease can have outlived the removal of its
	 * message.
	 */
	gap = stretch->backward ? (QlogPositions) {near.position + 1, run.end} : (QlogPositions) {run.first, near.position};
	if (gap.first < Min(gap.end, skip->survey.flights_end))
		return false;
	if (!skip_ascends(skip, &near) && (stretch->side != QC_SIDE_NONE || !skip_find_run(skip, near.position, &run)))
		return false;
	*outside = skip_bisect(skip, &near, run, stretch->backward);
	return true;
}

/* Shorten the stretch as far as probes allow. Returns false if they were in vain. */
static bool
skip_shorten(QlogTimeSkip *skip, QlogStretch *stretch, QlogStretch *flights)
{
	QlogPositions outside;

	qlog_notes_survey(skip->notes, stretch, &skip->survey);
	skip->undelivered = Min(skip->undelivered, skip->survey.undelivered);
	if (stretch->at >= stretch->end)
		return false;
	if (stretch->end - stretch->at == 1 || !qlog_page_is_bounded(skip->page) || !skip_find_outside(skip, stretch, &outside))
	{
		skip->failures = stretch->end - stretch->at < WORTH_A_CHECK ? skip->failures + 1 : 0;
		return false;
	}
	skip->failures = 0;

	/*
	 * A walk over delayed messages is slow to cross a gap, so it goes on from the last one that
	 * was probed.
	 */
	if (stretch->backward)
		stretch->end = outside.first + (stretch->side == QC_SIDE_DELAY && outside.first > stretch->at);
	else
		stretch->at = outside.end - (stretch->side == QC_SIDE_DELAY && outside.end < stretch->end);
	if (skip->page->order == QLOG_BY_TIME)
	{
		*flights = (QlogStretch) {.partition = stretch->partition, .at = outside.first, .only_timed = true};
		flights->end = Min(outside.end, skip->survey.flights_end);
	}
	return outside.end - outside.first > skip->pace;
}

void
qlog_time_skip(QlogTimeSkip *skip, QlogStretch *stretch, QlogStretch *flights)
{
	if (stretch->partition != skip->partition)
	{
		skip->partition = stretch->partition;
		skip->undelivered = UINT64_MAX;
		skip->has_checked = false;
		skip->pace = 0;
		skip->left = skip->failures >= PATIENCE && ++skip->stretches % PATIENCE != 0 ? QC_WALK_SLICE : 0;
	}
	if (skip->left == 0)
	{
		skip->pace = skip_shorten(skip, stretch, flights) ? FEW_MESSAGES : Max(2 * skip->pace, FEW_MESSAGES);

		/* The rows that the page lacks must be read in any case. */
		skip->left = Max(skip->pace, skip->page->size - skip->page->n);
	}
	stretch->most = (uint32) Min(skip->left, Max(QC_WALK_SLICE / skip->notes->ngroups, 1));
	skip->left -= stretch->most;
}
