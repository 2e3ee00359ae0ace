/*
 * clock.c
 *		The wall clock, and the correction of timestamps after it has been set (see clock.h).
 */
#include "core/state/clock.h"

#include <string.h>

#define BACK_US		INT64_C(1000000)	/* a smaller step back is not followed */
#define FORWARD_US	INT64_C(60000000)	/* a smaller step forward counts as drift */
#define JITTER_US	100			/* between the readings of the two clocks */
#define DAY_US		INT64_C(86400000000)

/* Record that the clock was set back to `now`. A forward step that this undoes is forgotten. */
static void
clock_note_set_back(QcState *st, int64_t now)
{
	QcClock    *clock = &st->clock;

	qc_assert(now < st->last_created_at - BACK_US);
	clock->back_at = now;
	clock->back_us = st->last_created_at - now;

	/* The wrong times began with the current run, if its beginning is known. */
	clock->wrong_from = clock->run_from != 0 ? clock->run_from : st->last_created_at;
	if (clock->ahead_at > now)
		clock->behind_from = clock->behind_to = clock->ahead_at = 0;
	clock->run_from = now;
	st->last_created_at = now;
}

void
qc_clock_replay(QcState *st, int64_t created_at)
{
	/* A time of 0 is unknown (core/format/legacy.h). */
	if (created_at != 0 && created_at < st->last_created_at - BACK_US)
		clock_note_set_back(st, created_at);
	else if (created_at > st->last_created_at)
		st->last_created_at = created_at;
}

/* Note a large step back, even if no entry is recent enough to show it. A forward step that it undoes is forgotten. */
static void
clock_look_back(QcState *st, int64_t now, int64_t offset)
{
	QcClock    *clock = &st->clock;
	QcDedups   *dedups = &st->dedups;

	/* The same step is seen again until the next entry. A cell goes by the first step after it. */
	if (clock->offset - offset > FORWARD_US && (dedups->nsteps == 0 || dedups->steps[dedups->nsteps - 1].end != dedups->head))
	{
		/* The oldest step then stands for the next one too, whose cells may expire early. */
		if (dedups->nsteps == QC_DEDUP_STEPS)
		{
			dedups->steps[0].end = dedups->steps[1].end;
			memmove(&dedups->steps[1], &dedups->steps[2], (--dedups->nsteps - 1) * sizeof(QcDedupStep));
		}
		dedups->steps[dedups->nsteps++] =
			(QcDedupStep) {dedups->head, clock->offset, clock->behind_to, clock->ahead_at - clock->behind_to};
	}
	if (dedups->nsteps > 0)
		dedups->offset = offset;
	if (clock->ahead_at > now + FORWARD_US)
		clock->behind_from = clock->behind_to = clock->ahead_at = 0;
}

void
qc_clock_look(QcState *st, int64_t now, int64_t monotonic)
{
	QcClock    *clock = &st->clock;
	int64_t		offset = now - monotonic;

	if (!clock->running)
		return;
	clock_look_back(st, now, offset);
	if (offset - clock->offset <= FORWARD_US)
		return;

	/* Distrust all timestamps of the run that ends here. An earlier step back was the mistake. */
	clock->behind_from = clock->run_from;
	clock->behind_to = monotonic + clock->offset > st->last_created_at ? monotonic + clock->offset : st->last_created_at;
	clock->ahead_at = now;
	clock->run_from = now;
	clock->back_at = clock->back_us = clock->wrong_from = 0;
	clock->offset = offset;
}

int64_t
qc_clock_take(QcState *st, int64_t now, int64_t monotonic)
{
	QcClock    *clock = &st->clock;
	int64_t		offset = now - monotonic;

	qc_assert_exclusive(st);
	qc_clock_look(st, now, monotonic);
	if (now < st->last_created_at - BACK_US)
	{
		clock_note_set_back(st, now);

		/* A running server knows the exact step, however old the newest entry is. */
		if (clock->running)
			clock->back_us = clock->offset - offset;
	}
	else if (now > st->last_created_at)
		st->last_created_at = now;

	/* Other cores keep their copies of the struct as long as nobody writes it. */
	if (clock->running && offset > clock->offset - JITTER_US && offset < clock->offset + JITTER_US)
		return st->last_created_at;
	if (!clock->running)
		clock->run_from = now;
	clock->running = 1;
	clock->offset = offset;
	return st->last_created_at;
}

void
qc_clock_loaded(QcState *st, int64_t now)
{
	if (now < st->last_created_at - BACK_US)
		clock_note_set_back(st, now);
}

int64_t
qc_clock_told(const QcState *st, int64_t at, int64_t now)
{
	const QcClock *clock = &st->clock;
	int64_t		set_at = clock->back_at != 0 ? clock->back_at : clock->ahead_at;

	/*
	 * Only a time beyond the newest entry stems from before the clock was set.  Any other time
	 * beyond `now` is fresh: the caller may have read the clock before that entry was made.
	 */
	if (at > now)
		at = set_at != 0 && at > st->last_created_at ? set_at : now;
	else if (clock->ahead_at != 0 && at >= clock->behind_from && at <= clock->behind_to)
		at = clock->ahead_at;
	return at < now ? at : now;
}

int64_t
qc_clock_aged(const QcState *st, int64_t at, int64_t now)
{
	const QcClock *clock = &st->clock;
	int64_t		told = qc_clock_told(st, at, now);

	if (clock->back_at != 0 && at > now && at > st->last_created_at)
		at -= clock->back_us;
	else if (clock->ahead_at != 0 && at >= clock->behind_from && at <= clock->behind_to)
		at += clock->ahead_at - clock->behind_to;
	return at < told ? at : told;
}

int64_t
qc_clock_earliest(const QcState *st, int64_t since)
{
	const QcClock *clock = &st->clock;

	return clock->ahead_at != 0 && clock->ahead_at >= since && clock->behind_from < since ?
		clock->behind_from : since;
}

int64_t
qc_clock_due(const QcState *st, int64_t due)
{
	const QcClock *clock = &st->clock;

	/* A correct retry time that is this late cannot be distinguished from a wrong one. */
	return clock->back_us >= DAY_US && due >= clock->wrong_from && due != QC_NEVER ? due - clock->back_us : due;
}
