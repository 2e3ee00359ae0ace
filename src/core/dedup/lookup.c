/*
 * lookup.c
 *		Finding the message that holds a dedup id (lookup.h).
 */
#include "core/dedup/lookup.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/checkpoint/rouse.h"
#include "core/delivery/finish.h"
#include "core/delivery/side_queue.h"
#include "core/format/number.h"
#include "core/state/clock.h"
#include "core/state/range.h"
#include "core/state/steps.h"

/* One lookup. */
typedef struct Lookup
{
	QcDedupFiles *files;
	QcDedupKey	key;
	int64_t		now;
	int64_t		window;
	QcDedupTwin *twin;
	const QcDedupPassed *passed;	/* NULL unless only unfinished messages are sought */
	uint64_t	fresh;			/* the ring's head at the call */
	uint32_t	depth;			/* cells that were passed although they count */
} Lookup;

/* Judge a position that is not stable by its own entry, which may be settled before earlier ones. */
static QcDedupVerdict
lookup_judge_pending(QcState *st, const QcPartition *partition, const QcDedupCell *cell)
{
	const QcPending *pending = QC_AT(st, QcPending, partition->pending.tail);

	for (; pending != NULL && pending->first > cell->position; pending = QC_AT(st, QcPending, pending->of_partition.prev))
		qc_step(st);
	if (pending == NULL || cell->position >= pending->first + pending->count || pending->settled == 2)
		return QC_DEDUP_VOID;
	return pending->settled != 0 ? QC_DEDUP_TAKEN : QC_DEDUP_UNSETTLED;
}

/* Return the time since a cell's push. No step of the clock makes it younger. */
static int64_t
lookup_age(const QcState *st, const QcDedupCell *cell, uint64_t number, int64_t now)
{
	const QcDedupStep *step = st->dedups.steps;
	const QcDedupStep *none = step + st->dedups.nsteps;
	int64_t		at = cell->pushed_at;
	int64_t		told;

	while (step < none && number >= step->end)
		step++;
	if (step == none)
		return now - qc_clock_aged(st, at, now);

	/* The ranges of undone pushes are freed by the told time, so no cell may be younger than that. */
	told = qc_clock_told(st, at, now);
	at += (at <= step->behind_to ? step->jump : 0) - (step->offset - st->dedups.offset);
	return now - (at < told ? at : told);
}

/* Had the cell left the window when that was lengthened? A jump forward moves both times alike. */
static bool
lookup_is_forgotten(const QcState *st, const QcQueue *queue, const QcDedupCell *cell, int64_t now)
{
	int64_t		since = queue->options.value[QC_OPT_DEDUP_SINCE];

	return since != 0 && (qc_clock_told(st, cell->pushed_at, now) < since ||
						  (cell->pushed_at < since && since <= st->clock.behind_to));
}

/* Judge a settled cell that lingers. `partition` is NULL if it sleeps. */
static QcDedupVerdict
lookup_judge_lingering(QcState *st, const QcQueue *queue, QcPartition *partition, const QcDedupCell *cell)
{
	QcHolders	found;

	/*
	 * A sleeper has no flights. So it is finished if every group has seen it and none has a
	 * backlog in it.
	 */
	if (partition == NULL)
		return queue->ngroups > 0 && queue->nscanning == 0 && qc_sleeper_backlogs(st, cell->partition) == 0 ?
			QC_DEDUP_VOID : QC_DEDUP_ASLEEP;

	/*
	 * A message that was withdrawn while it is leased may never be retried, so it must not stand
	 * in for another push.
	 */
	if (qc_range_covered(st, partition, cell->position, (uint64_t) cell->position + 1) > 0)
		return QC_DEDUP_VOID;
	qc_finish_holders(st, partition, cell->position, &found);
	return found.unfinished || found.unsettled ? QC_DEDUP_TAKEN : QC_DEDUP_VOID;
}

/* A cell at one moment. */
typedef struct Case
{
	const QcDedupCell *cell;
	int64_t		age;
	int64_t		now;
	bool		exact;			/* otherwise one that is not stable is UNSETTLED, which saves a
								 * search */
	bool		lingers;		/* set by lookup_judge */
} Case;

/* Judge a cell by the shorter of the queue's window and this one. */
static QcDedupVerdict
lookup_judge(QcState *st, Case *c, int64_t window)
{
	const QcDedupCell *cell = c->cell;
	QcPartition *partition = qc_resident_by_id(st, cell->partition);
	const QcQueue *queue = partition != NULL ? QC_AT(st, QcQueue, partition->queue) : qc_partition_queue(st, cell->partition);
	QcDedupVerdict verdict = QC_DEDUP_TAKEN;

	qc_assert_locked(st);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return QC_DEDUP_VOID;
	if (partition != NULL && cell->kind != QC_DEDUP_FORGOTTEN && cell->position >= partition->stable)
		verdict = c->exact ? lookup_judge_pending(st, partition, cell) : QC_DEDUP_UNSETTLED;
	if (verdict != QC_DEDUP_TAKEN)
		return verdict;
	if (qc_options_dedup_window(&queue->options) < window)
		window = qc_options_dedup_window(&queue->options);
	if (window == 0)
		return QC_DEDUP_VOID;
	c->lingers = qc_options_until_done(&queue->options) || c->age >= window || lookup_is_forgotten(st, queue, cell, c->now);
	if (cell->kind == QC_DEDUP_FORGOTTEN)
		return c->lingers ? QC_DEDUP_VOID : QC_DEDUP_FREED;
	if (c->lingers)
		return lookup_judge_lingering(st, queue, partition, cell);
	if (partition == NULL)
		return qc_sleeper_is_intact(st, cell->partition) ? QC_DEDUP_TAKEN : QC_DEDUP_ASLEEP;
	if (partition->side == QC_SIDE_DELAY ? qc_side_find(st, partition, cell->position) == NULL :
		qc_range_undone(st, partition, cell->position))
		return QC_DEDUP_VOID;
	return QC_DEDUP_TAKEN;
}

bool
qc_dedup_is_void(QcState *st, const QcDedupCell *cell, uint64_t number, int64_t now)
{
	Case		c = {.cell = cell, .age = lookup_age(st, cell, number, now), .now = now};

	return lookup_judge(st, &c, INT64_MAX) == QC_DEDUP_VOID;
}

/* Judge a cell that counts once more, as if it lingered. VOID means that the lookup passes it. */
static QcDedupVerdict
lookup_judge_unfinished(const Lookup *lookup, Case *c)
{
	QcState    *st = lookup->files->st;

	if (qc_id_micros(c->cell->id) < lookup->passed->before)
		return QC_DEDUP_VOID;
	for (uint32_t i = 0; i < lookup->passed->count; i++)
	{
		if (memcmp(c->cell->id, lookup->passed->ids[i], QC_ID_SIZE) == 0)
			return QC_DEDUP_VOID;
	}
	if (c->lingers)
		return QC_DEDUP_TAKEN;
	c->lingers = true;
	return lookup_judge_lingering(st, qc_partition_queue(st, c->cell->partition), qc_resident_by_id(st, c->cell->partition), c->cell);
}

/* Judge a cell of the key. Unless it is void or passed, it replaces the answer. */
static QcDedupVerdict
lookup_consider(Lookup *lookup, const QcDedupCell *cell, uint64_t number, uint64_t seq)
{
	QcState    *st = lookup->files->st;
	Case		c = {.cell = cell, .age = lookup_age(st, cell, number, lookup->now), .now = lookup->now, .exact = true};
	QcDedupVerdict verdict = lookup_judge(st, &c, INT64_MAX);
	QcDedupVerdict own = verdict;
	bool		counts;

	if (verdict == QC_DEDUP_TAKEN && lookup->passed != NULL && number < lookup->fresh)
	{
		own = lookup_judge_unfinished(lookup, &c);

		/* An id that is pushed again and again may have any number of finished messages. */
		if (own == QC_DEDUP_VOID)
			return ++lookup->depth < QC_DEDUP_DEPTH ? QC_DEDUP_PASSED : QC_DEDUP_FREED;
	}

	/* The caller's transaction may have shortened the window. For others, the cell still counts. */
	else if (verdict == QC_DEDUP_TAKEN && c.age >= lookup->window)
		own = lookup_judge(st, &c, lookup->window);
	counts = own == QC_DEDUP_TAKEN || own == QC_DEDUP_UNSETTLED;
	if (verdict == QC_DEDUP_VOID)
		lookup->twin->met_void = true;
	else
		*lookup->twin = (QcDedupTwin) {counts ? own : QC_DEDUP_VOID, *cell, seq, c.lingers, lookup->twin->met_void};
	return own == QC_DEDUP_ASLEEP ? own : verdict;
}

/* Search the ring. Void cells of the key are unlinked, or pushing and cancelling one id would grow its chain. */
static QcDedupVerdict
lookup_in_ring(Lookup *lookup, uint64_t since)
{
	QcState    *st = lookup->files->st;
	uint64_t   *at = qc_dedup_bucket(st, lookup->key);

	qc_assert_exclusive(st);
	while (*at >= since && *at >= st->dedups.tail)
	{
		QcDedupSlot *slot = qc_dedup_slot(st, *at);
		QcDedupVerdict verdict;

		if (!qc_dedup_same(slot->cell.key, lookup->key) ||
			(verdict = lookup_consider(lookup, &slot->cell, *at, slot->seq)) == QC_DEDUP_PASSED)
			at = &slot->older;
		else if (verdict == QC_DEDUP_VOID && !QC_MUTATED(QC_MUTANT_VOID_HIDES_TWIN))
			*at = slot->older;
		else
			return verdict;
	}
	return QC_DEDUP_VOID;
}

bool
qc_dedup_blame(QcDedupFiles *files, const QcDedupRun *run, QcStatus status)
{
	QcDedups   *dedups = &files->st->dedups;
	bool		damaged = status == QC_DAMAGED || status == QC_MISSING;
	bool		listed = false;
	bool		news = false;

	qc_dedup_lock(files, true);
	for (uint32_t i = 0; i < dedups->nruns; i++)
	{
		if (dedups->runs[i].id != run->id)
			continue;
		listed = true;
		news = damaged && !dedups->runs[i].damaged;
		dedups->runs[i].damaged |= damaged;
	}
	qc_dedup_lock(files, false);
	if (news)
		(void) files->io->unlink(files->io->context, QC_DEDUP_LIST);
	return listed;
}

/*
 * Search the runs from the newest on, without the state lock except to judge. Returns QC_RETRY if
 * the search must be repeated.
 */
static QcStatus
lookup_in_runs(Lookup *lookup, uint64_t since, QcError *err)
{
	QcDedupFiles *files = lookup->files;
	QcDedupRun	runs[QC_RUNS_MAX];
	uint32_t	n = files->st->dedups.nruns;
	QcDedupCells cells = {0};
	QcDedupVerdict verdict = QC_DEDUP_VOID;
	QcStatus	status = QC_OK;

	memcpy(runs, files->st->dedups.runs, n * sizeof(QcDedupRun));
	qc_dedup_lock(files, false);
	while (status == QC_OK && verdict == QC_DEDUP_VOID && n > 0 && runs[--n].end > since)
	{
		cells.count = 0;
		status = qc_run_search(files, &runs[n], lookup->key, &cells, err);
		if (status != QC_OK && !qc_dedup_blame(files, &runs[n], status))
			status = QC_RETRY;
		while (status == QC_OK && verdict == QC_DEDUP_VOID && cells.count > 0)
		{
			if (!qc_dedup_same(cells.at[--cells.count].key, lookup->key))
				continue;
			qc_dedup_lock(files, true);
			while (status == QC_OK &&
				   (verdict = lookup_consider(lookup, &cells.at[cells.count], runs[n].end - 1, runs[n].seq)) == QC_DEDUP_ASLEEP)
				status = qc_rouse_id(files->st, lookup->twin->cell.partition, err);
			qc_dedup_lock(files, false);
			if (verdict == QC_DEDUP_PASSED)
				verdict = QC_DEDUP_VOID;
		}
	}
	free(cells.at);
	qc_dedup_lock(files, true);
	return status;
}

/* After each look at the runs, the cells that have come meanwhile are searched. They override its answer. */
QcStatus
qc_dedup_find(QcDedupFiles *files, QcDedupKey key, uint64_t since, int64_t now, int64_t window,
			  const QcDedupPassed *passed, QcDedupTwin *twin, QcError *err)
{
	QcState    *st = files->st;
	Lookup		lookup = {files, key, now, window, twin, passed, st->dedups.head, 0};
	QcStatus	status = QC_OK;

	/* The filter is far larger than the caches. Its line can arrive while the ring is searched. */
	if (st->dedups.nruns > 0 && st->dedups.tail > since)
		__builtin_prefetch(qc_dedup_filter(st, qc_dedup_spread(qc_dedup_prefix(key), st->dedups.filter_blocks)));
	twin->verdict = QC_DEDUP_VOID;
	twin->met_void = false;
	while (status == QC_OK || status == QC_RETRY)
	{
		uint64_t	head = st->dedups.head;
		QcDedupVerdict verdict = lookup_in_ring(&lookup, since);

		if (verdict == QC_DEDUP_ASLEEP)
		{
			since = 0;
			lookup.depth = 0;
			status = qc_rouse_id(st, twin->cell.partition, err);
		}
		else if (verdict != QC_DEDUP_VOID || st->dedups.tail <= since || !qc_dedup_filter_has(st, key))
			return QC_OK;
		else if ((status = lookup_in_runs(&lookup, since, err)) == QC_OK)
			since = head;
		else if (status == QC_RETRY)
			qc_error_clear(err);
	}
	return status;
}
