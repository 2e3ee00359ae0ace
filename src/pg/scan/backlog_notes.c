/*
 * backlog_notes.c
 *		Noting the unfinished messages of a queue, a slice at a time (backlog_notes.h).
 */
#include "pg/scan/backlog_notes.h"

#include "miscadmin.h"

#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/group/group.h"
#include "pg/group/progress.h"
#include "pg/scan/ready_skip.h"
#include "pg/shared/shmem.h"
#include "pg/shared/wall_offset.h"
#include "pg/xact/stage_answer.h"

#include "core/base/search.h"
#include "core/delivery/flight.h"
#include "core/delivery/letters.h"
#include "core/state/range.h"
#include "core/state/sleep.h"

#define HOLD_SEEKS	32			/* searches for a partition in one hold of the lock */
#define FEW_LEASED	4096		/* messages and leases that one hold may list */
#define HOLD_RUNS	16			/* of dead letters in one hold */

int
qlog_name_compare(const void *a, const void *b)
{
	const QlogName *x = a;
	const QlogName *y = b;

	return x->len != y->len ? (int) x->len - (int) y->len : memcmp(x->text, y->text, x->len);
}

bool
qlog_choice_has(const QlogChoice *choice, QlogName value)
{
	return !choice->given || bsearch(&value, choice->values, choice->n, sizeof(QlogName), qlog_name_compare) != NULL;
}

/* Make room for more notes. This allocates, so it comes before the lock. */
static void
notes_reserve(QlogNotes *notes, uint32 more)
{
	if (notes->n + more <= notes->cap)
		return;
	notes->cap = Max(notes->cap * 2, notes->n + more);
	if (notes->notes == NULL)
	{
		notes->notes = palloc(notes->cap * sizeof(QlogNote));
		notes->locs = palloc(notes->cap * sizeof(QlogLocation));
		return;
	}
	notes->notes = repalloc(notes->notes, notes->cap * sizeof(QlogNote));
	notes->locs = repalloc(notes->locs, notes->cap * sizeof(QlogLocation));
}

/* The caller describes its holder. */
static QlogNote *
notes_add(QlogNotes *notes, const QlogNotedGroup *group, uint64 target)
{
	QlogNote   *note = &notes->notes[notes->n++];

	Assert(notes->n <= notes->cap);
	note->group = group;
	note->target = target;
	return note;
}

/* The same for a message in a side queue. */
static QlogNote *
notes_add_aside(QlogNotes *notes, const QlogNotedGroup *group, QlogState state, uint64 target, int64 visible_at)
{
	QlogNote   *note = notes_add(notes, group, target);

	qlog_holder_describe(&note->holder, group->id, NULL, 0);
	note->holder.state = state;
	note->holder.visible_at = visible_at;
	return note;
}

/* ---- groups ---- */

/* A group of the state. */
typedef struct LiveGroup
{
	uint64		id;
	uint64		side;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} LiveGroup;

/* Add the group of this name if the transaction sees it, unless it is there already. `live` is what the state has under that name. */
static void
notes_add_group(QlogNotes *notes, QlogName name, const LiveGroup *live)
{
	QlogNotedGroup *group = &notes->groups[notes->ngroups];
	QlogGroupFound found = qlog_group_find(notes->queue, name, &group->id);

	for (uint32 i = 0; i < notes->ngroups; i++)
		if (qlog_name_compare(&notes->groups[i].name, &name) == 0)
			return;
	if (found == QLOG_GROUP_MISSING)
		return;
	group->own = found == QLOG_GROUP_OWN;
	group->dead_side = group->own || live == NULL ? 0 : live->side;

	/*
	 * The new id that a seek of this transaction gives to the group means nothing to the state
	 * yet.
	 */
	if (!group->own && live != NULL)
		group->id = live->id;
	group->name = (QlogName) {pnstrdup(name.text, name.len), name.len};
	notes->ngroups++;
}

void
qlog_notes_groups(QlogNotes *notes, const QlogChoice *wanted)
{
	LiveGroup	live[QC_GROUPS_MAX];
	uint32		n = 0;
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, notes->queue->id);
	for (QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE)
			continue;
		live[n].id = group->id;
		live[n].side = group->dead_partition;
		live[n].name_len = group->name_len;
		memcpy(live[n++].name, qc_name_at(qlog_state, group->name), group->name_len);
	}
	qlog_unlock_state();
	notes->groups = palloc((n + qlog_stage.ngroups + 1) * sizeof(QlogNotedGroup));
	if (notes->queue->own)
		notes_add_group(notes, (QlogName) {"", 0}, NULL);
	for (uint32 i = 0; i < n; i++)
		notes_add_group(notes, (QlogName) {live[i].name, live[i].name_len}, &live[i]);
	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
		if (qlog_stage.groups[i].queue == notes->queue->id)
			notes_add_group(notes, (QlogName) {qlog_stage.groups[i].name, qlog_stage.groups[i].name_len}, NULL);

	/* A queue without groups keeps its messages for those to come, so they are still its backlog. */
	if (notes->ngroups == 0 && !wanted->given)
		notes->groups[notes->ngroups++] = (QlogNotedGroup) {.id = QC_NO_GROUP};
	n = 0;
	for (uint32 i = 0; i < notes->ngroups && n < QC_GROUPS_MAX; i++)
		if (qlog_choice_has(wanted, notes->groups[i].name))
			notes->groups[n++] = notes->groups[i];
	notes->ngroups = n;
}

void
qlog_notes_check_groups(const QlogNotes *notes, bool partial)
{
	for (const QlogNotedGroup *noted = notes->groups; noted < notes->groups + notes->ngroups; noted++)
	{
		const QcGroup *group;
		bool		same;

		if (noted->own || noted->name.text == NULL)
			continue;
		qlog_lock_state_shared();
		group = qlog_group_in_state(notes->queue->id, noted->name);
		same = group == NULL ? !partial : group->id == noted->id;
		qlog_unlock_state();
		if (!same)
			ereport(ERROR,
					(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
					 errmsg("consumer group \"%.*s\" was dropped or moved while its messages were read", QLOG_NAME(noted->name)),
					 errhint("Repeat the statement.")));
	}
}

/* Return a group's object, or NULL if it has none. The caller holds the state lock. */
static const QcGroup *
notes_live_group(const QcQueue *queue, const QlogNotedGroup *noted)
{
	return noted->name.text == NULL ? NULL : qc_group_by_name(qlog_state, queue, noted->name.text, noted->name.len);
}

static bool
notes_want(const QlogNotes *notes, QlogState state)
{
	return (notes->states & QLOG_STATE_BIT(state)) != 0;
}

uint64
qlog_notes_estimate(const QlogNotes *notes)
{
	const QcQueue *queue;
	uint64		n = 0;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, notes->queue->id);
	for (uint32 g = 0; queue != NULL && g < notes->ngroups; g++)
	{
		const QcGroup *group = notes_live_group(queue, &notes->groups[g]);

		if (notes_want(notes, QLOG_STATE_READY))
			n += group == NULL ? queue->visible : qc_group_lag(group);
		else if (group != NULL)
			n += group->nflights;
		n += notes_want(notes, QLOG_STATE_DELAYED) ? queue->delayed : 0;
	}
	n += queue != NULL && notes_want(notes, QLOG_STATE_DEAD) ? queue->dead : 0;
	qlog_unlock_state();
	return n;
}

/* ---- finding partitions; the static functions need the state lock ---- */

/* May a flight of the cursor be in a wanted state? Unless it is a retry, it counts as ready or delayed. */
static bool
notes_want_flights(const QlogNotes *notes, const QcCursor *cursor)
{
	bool		has_due = cursor->retry.head != 0 || qlog_ready_may_be_parked(QC_AT(qlog_state, QcGroup, cursor->group));

	return (notes_want(notes, QLOG_STATE_LEASED) && cursor->nleased > 0) ||
		(notes_want(notes, QLOG_STATE_RETRYING) && cursor->nflights > cursor->nleased) ||
		(notes_want(notes, QLOG_STATE_PAUSED) && cursor->nwaiting > 0) ||
		(cursor->untried && ((notes_want(notes, QLOG_STATE_READY) && has_due) || notes_want(notes, QLOG_STATE_DELAYED)));
}

/* Are the ready messages the only ones in partitions that are wanted? */
static bool
notes_want_only_ready(const QlogNotes *notes)
{
	return (notes->states & ~QLOG_STATE_BIT(QLOG_STATE_DEAD)) == QLOG_STATE_BIT(QLOG_STATE_READY);
}

/* Return the id from which resident partitions may be wanted. It is `from` unless the cursors count all wanted messages. */
static uint64
notes_skip_residents(const QlogNotes *notes, const QcQueue *queue, uint64 from, bool backward)
{
	if (!notes_want_only_ready(notes))
		return from;
	for (uint32 g = 0; g < notes->ngroups; g++)
	{
		const QcGroup *group = notes_live_group(queue, &notes->groups[g]);

		if (group == NULL || group->unscanned > 0 || qlog_ready_may_be_parked(group))
			return from;
	}
	return qlog_ready_skip_partitions(queue, from, backward);
}

/* May a resident partition have wanted messages, or some that are not visible yet? */
static bool
notes_want_resident(const QlogNotes *notes, const QcPartition *partition)
{
	for (uint32 g = 0; g < notes->ngroups && partition->side == QC_SIDE_NONE; g++)
	{
		QlogGroupProgress progress = qlog_group_progress(notes_live_group(QC_AT(qlog_state, QcQueue, partition->queue), &notes->groups[g]),
														 partition);

		if ((notes_want(notes, QLOG_STATE_READY) && progress.fetch < partition->next) ||
			(progress.cursor != NULL && notes_want_flights(notes, progress.cursor)))
			return true;
	}
	return false;
}

/* The nearest of the ids that a search has reached from several sides, and whether its partition is wanted. */
typedef struct Nearest
{
	bool		backward;
	uint64		id;				/* 0 or UINT64_MAX if all sides have ended */
	bool		wanted;
} Nearest;

static void
notes_offer(Nearest *nearest, uint64 id, bool wanted)
{
	if (id == nearest->id)
		nearest->wanted |= wanted;
	else if (nearest->backward ? id > nearest->id : id < nearest->id)
		*nearest = (Nearest) {nearest->backward, id, wanted};
}

/* Go from an id to the next one that may have wanted messages, or some way toward it. */
static Nearest
notes_seek(const QlogNotes *notes, const QcQueue *queue, uint64 from, bool backward)
{
	Nearest		nearest = {backward, backward ? 0 : PG_UINT64_MAX, false};
	uint64		resident_from = notes_skip_residents(notes, queue, from, backward);
	bool		undelivered = false;

	for (uint32 g = 0; g < notes->ngroups; g++)
	{
		const QcGroup *group = notes_live_group(queue, &notes->groups[g]);
		const QcCursor *cursor = group == NULL ? NULL : qc_busy_cursor(qlog_state, group, resident_from, backward);
		uint64		id = from;
		bool		found;

		if (cursor != NULL)
			notes_offer(&nearest, QC_AT(qlog_state, QcPartition, cursor->partition)->id, notes_want_flights(notes, cursor));

		/* The lag does not count the messages that are on their way into a partition. */
		if (!notes_want(notes, QLOG_STATE_READY) || (group != NULL && qc_group_lag(group) == 0 && queue->nappending == 0))
			continue;
		undelivered = true;

		/* Until a new group has found its start everywhere, any sleeper may have messages for it. */
		found = qc_sleeper_seek(qlog_state, queue, group != NULL && group->unscanned == 0 ? group : NULL, &id, backward);
		notes_offer(&nearest, id, found);
	}
	if (undelivered)
	{
		const QcPartition *resident = backward ? qc_resident_before(qlog_state, queue, resident_from + 1) :
			qc_resident_after(qlog_state, queue, resident_from - 1);

		if (resident != NULL)
			notes_offer(&nearest, resident->id, notes_want_resident(notes, resident));
	}
	return nearest;
}

bool
qlog_notes_find_partition(const QlogNotes *notes, uint64 *id, uint64 last, bool backward)
{
	Nearest		nearest = {0};

	Assert(*id > 0 && last > 0 && *id < PG_UINT64_MAX && last < PG_UINT64_MAX);
	for (bool ended = false; !ended && !nearest.wanted;)
	{
		const QcQueue *queue;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, notes->queue->id);
		ended = queue == NULL || queue->state == QC_QUEUE_DEAD;
		for (uint32 seeks = 0; seeks < HOLD_SEEKS && !ended && !nearest.wanted; seeks += notes->ngroups)
		{
			nearest = notes_seek(notes, queue, *id, backward);
			nearest.wanted &= backward ? nearest.id >= last : nearest.id <= last;
			ended = backward ? nearest.id <= last : nearest.id >= last;
			*id = nearest.wanted || ended ? nearest.id : backward ? nearest.id - 1 : nearest.id + 1;
		}

		/* The next sleepers are likely to be wanted too, and are cheaper to rouse together. */
		if (nearest.wanted && !backward && qc_partition_sleeps(qlog_state, *id))
			(void) qlog_rouse_after(notes->queue->id, *id - 1);
		qlog_unlock_state();
	}
	return nearest.wanted;
}

/* Add a stretch for each run of the group's leased messages. The caller holds the state lock. */
static void
notes_list_leased(const QcGroup *group, QlogStretch *stretches, uint32 *n)
{
	for (const QcLease *lease = QC_AT(qlog_state, QcLease, group->leases.head); lease != NULL;
		 lease = QC_AT(qlog_state, QcLease, lease->of_group.next))
	{
		for (const QcFlight *flight = QC_AT(qlog_state, QcFlight, lease->flights.head); flight != NULL && *n < FEW_LEASED;
			 flight = QC_AT(qlog_state, QcFlight, flight->of_lease.next))
		{
			uint64		partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, flight->cursor)->partition)->id;

			if (*n > 0 && stretches[*n - 1].partition == partition && stretches[*n - 1].end == flight->position)
				stretches[*n - 1].end++;
			else
				stretches[(*n)++] = (QlogStretch) {.partition = partition, .at = flight->position, .end = flight->position + 1};
		}
	}
}

static int
notes_compare_stretches(const void *a, const void *b)
{
	const QlogStretch *x = a;
	const QlogStretch *y = b;

	return x->partition != y->partition ? qc_compare_u64(&x->partition, &y->partition) : qc_compare_u64(&x->at, &y->at);
}

QlogStretch *
qlog_notes_few_leased(const QlogNotes *notes, uint32 *n)
{
	const QcGroup *groups[QC_GROUPS_MAX] = {0};
	const QcQueue *queue;
	QlogStretch *stretches;
	uint64		listed = 0;
	uint64		flights = 0;
	uint32		found = 0;
	bool		few;

	if (notes->states != QLOG_STATE_BIT(QLOG_STATE_LEASED))
		return NULL;
	stretches = palloc(FEW_LEASED * sizeof(QlogStretch));
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, notes->queue->id);
	for (uint32 g = 0; queue != NULL && queue->state != QC_QUEUE_DEAD && g < notes->ngroups; g++)
	{
		groups[g] = notes_live_group(queue, &notes->groups[g]);
		listed += groups[g] == NULL ? 0 : Max(groups[g]->nleased, groups[g]->nleases);
		flights += groups[g] == NULL ? 0 : groups[g]->nflights;
	}
	few = listed < FEW_LEASED && flights > 2 * listed;
	for (uint32 g = 0; few && g < notes->ngroups; g++)
		if (groups[g] != NULL)
			notes_list_leased(groups[g], stretches, &found);
	qlog_unlock_state();
	if (!few || found == FEW_LEASED)
	{
		pfree(stretches);
		return NULL;
	}

	/* Several groups may have leased the same message, which must be in only one stretch. */
	qsort(stretches, found, sizeof(QlogStretch), notes_compare_stretches);
	*n = 0;
	for (uint32 i = 0; i < found; i++)
	{
		if (*n > 0 && stretches[*n - 1].partition == stretches[i].partition && stretches[*n - 1].end >= stretches[i].at)
			stretches[*n - 1].end = Max(stretches[*n - 1].end, stretches[i].end);
		else
			stretches[(*n)++] = stretches[i];
	}
	return stretches;
}

/* A shared log also holds records of other queues. */
bool
qlog_notes_describe(const QlogNotes *notes, QlogStretch *stretch)
{
	const QcQueue *queue;
	const QcPartition *resident;
	bool		wanted = false;

	qlog_lock_state_shared();
	queue = qc_partition_queue(qlog_state, stretch->partition);
	resident = qc_resident_by_id(qlog_state, stretch->partition);
	stretch->side = resident == NULL ? QC_SIDE_NONE : resident->side;
	if (queue == NULL || queue->id != notes->queue->id || queue->state == QC_QUEUE_DEAD)
		wanted = false;
	else if (resident == NULL)
	{
		Nearest		nearest = notes_seek(notes, queue, stretch->partition, false);

		wanted = nearest.wanted && nearest.id == stretch->partition;
	}
	else if (resident->side == QC_SIDE_NONE)
		wanted = notes_want_resident(notes, resident);
	else
		wanted = notes_want(notes, resident->side == QC_SIDE_DEAD ? QLOG_STATE_DEAD : QLOG_STATE_DELAYED);
	qlog_unlock_state();
	for (uint32 g = 0; g < notes->ngroups; g++)
		if (notes->groups[g].dead_side == stretch->partition)
			stretch->group = &notes->groups[g];
	return wanted && (stretch->side != QC_SIDE_DEAD || stretch->group != NULL);
}

/* ---- the messages of a partition ---- */

/* The place of one group within a hold of the lock. */
typedef struct GroupPlace
{
	QlogGroupProgress progress;
	const QcFlight *flight;		/* the next one, or NULL */
	uint64		fetch;			/* the next undelivered position, or UINT64_MAX if none is wanted */
} GroupPlace;

/* Find a group's first unfinished messages from `at` on. The caller holds the state lock. */
static void
notes_place_group(const QlogNotes *notes, const QlogNotedGroup *noted, const QcPartition *partition, uint64 at,
				  GroupPlace *place)
{
	const QcGroup *group = notes_live_group(QC_AT(qlog_state, QcQueue, partition->queue), noted);

	qc_assert_locked(qlog_state);
	*place = (GroupPlace) {.fetch = UINT64_MAX};
	if (noted->own ? !notes->committed : group == NULL && noted->name.text !=NULL)
		return;
	place->progress = qlog_group_progress(group, partition);
	if (place->progress.cursor != NULL && notes_want_flights(notes, place->progress.cursor))
	{
		uint64		from = notes_want_only_ready(notes) ? qlog_ready_skip_flights(place->progress.cursor, at) : at;

		place->flight = qlog_progress_flight(&place->progress, QC_REF(qlog_state, qc_cursor_seek(qlog_state, place->progress.cursor, from)));
	}
	if (notes_want(notes, QLOG_STATE_READY))
		place->fetch = qc_skip_aborted(qlog_state, partition, Max(at, place->progress.fetch));
}

/*
 * For a backward walk, return where the group's last n messages in [at, end) begin. The result may cover fewer
 * of them, and the next step then finds the rest. The caller holds the state lock.
 */
static uint64
notes_start_of_last(const QlogNotes *notes, const QlogNotedGroup *noted, const QcPartition *partition, uint64 at, uint64 end, uint32 n)
{
	GroupPlace	first;
	const QcCursor *cursor;
	const QcFlight *flight;

	notes_place_group(notes, noted, partition, at, &first);

	/* The undelivered messages come after all flights, so they are the last ones. */
	if (first.fetch < end)
		return qc_range_back(qlog_state, partition, first.fetch, end, n);

	/* Without a flight in the range either, the group has nothing there. */
	if (first.flight == NULL || first.flight->position >= end)
		return at;

	/* Find the last flight before `end`, and count back from it. */
	cursor = first.progress.cursor;
	flight = qc_cursor_seek(qlog_state, cursor, end);
	flight = QC_AT(qlog_state, QcFlight, flight == NULL ? cursor->flights.tail : flight->of_cursor.prev);
	while (--n > 0 && flight != first.flight)
		flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.prev);
	return flight->position;
}

/* Leave the positions that are not visible yet to the end of the scan. The caller holds the state lock. */
static void
notes_end_at_stable(const QcPartition *partition, QlogStretch *stretch)
{
	if (stretch->end <= partition->stable)
		return;
	stretch->late_at = Max(stretch->at, partition->stable);
	stretch->late_end = Min(stretch->end, partition->next);
	stretch->end = partition->stable;
}

/* The caller holds the state lock. */
static void
notes_survey_partition(const QlogNotes *notes, const QcPartition *partition, QlogStretch *stretch, QlogSurvey *survey)
{
	uint64		first = UINT64_MAX;

	notes_end_at_stable(partition, stretch);
	for (uint32 g = 0; g < notes->ngroups; g++)
	{
		GroupPlace	place;

		notes_place_group(notes, &notes->groups[g], partition, stretch->at, &place);
		survey->undelivered = Min(survey->undelivered, place.fetch);
		first = Min(first, place.flight != NULL ? place.flight->position : place.fetch);
		if (place.flight != NULL)
			survey->flights_end = Max(survey->flights_end, QC_AT(qlog_state, QcFlight, place.progress.cursor->flights.tail)->position + 1);
	}
	if (survey->undelivered >= stretch->end)
		stretch->end = Min(stretch->end, survey->flights_end);
	stretch->at = Min(first, stretch->end);
}

void
qlog_notes_survey(const QlogNotes *notes, QlogStretch *stretch, QlogSurvey *survey)
{
	const QcPartition *partition;
	uint64		ascends_from;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(stretch->partition);
	ascends_from = partition == NULL ? 0 : QC_AT(qlog_state, QcQueue, partition->queue)->ascends_from;
	*survey = (QlogSurvey) {.seq = qlog_state->seq, .ascends_from = ascends_from != 0 ? ascends_from : UINT64_MAX, .undelivered = UINT64_MAX};
	if (partition != NULL && stretch->side == QC_SIDE_NONE)
		notes_survey_partition(notes, partition, stretch, survey);
	else if (partition != NULL && partition->items.head != 0)
	{
		stretch->at = Max(stretch->at, QC_AT(qlog_state, QcSideItem, partition->items.head)->position);
		stretch->end = Min(stretch->end, QC_AT(qlog_state, QcSideItem, partition->items.tail)->position + 1);
	}
	else
		stretch->end = 0;
	qlog_unlock_state();
}

/*
 * Note up to `steps` messages for each group. The groups advance together, so that a record is read only once. The
 * caller holds the state lock.
 */
static void
notes_walk_partition(QlogNotes *notes, QcPartition *partition, QlogStretch *stretch, uint32 steps)
{
	GroupPlace	places[QC_GROUPS_MAX];
	int64		wall_offset = qlog_wall_offset();
	QcRef		hint = 0;
	uint64		from = stretch->at;
	uint64		end;

	notes_end_at_stable(partition, stretch);
	end = stretch->end;
	if (stretch->backward && from < end)
	{
		for (uint32 g = 0; g < notes->ngroups; g++)
			from = notes_start_of_last(notes, &notes->groups[g], partition, from, end, steps);
		stretch->end = from;
		steps *= notes->ngroups;
	}
	for (uint32 g = 0; g < notes->ngroups; g++)
	{
		notes_place_group(notes, &notes->groups[g], partition, from, &places[g]);
		if (stretch->only_timed)
			places[g].fetch = UINT64_MAX;
	}
	for (; steps > 0; steps--)
	{
		uint64		p = end;

		for (uint32 g = 0; g < notes->ngroups; g++)
			p = Min(p, places[g].flight != NULL ? places[g].flight->position : places[g].fetch);
		if (!stretch->backward)
			stretch->at = Min(p + 1, end);
		if (p == end)
			return;
		for (uint32 g = 0; g < notes->ngroups; g++)
		{
			GroupPlace *place = &places[g];
			const QcFlight *flight = place->flight;
			QlogNote   *note;

			if ((flight != NULL ? flight->position : place->fetch) != p)
				continue;
			note = notes_add(notes, &notes->groups[g], partition->id);
			qlog_holder_describe(&note->holder, notes->groups[g].id, flight, wall_offset);
			if (place->progress.by_time)
				note->holder.not_before = place->progress.time;
			if (flight == NULL)
				place->fetch = qc_skip_aborted(qlog_state, partition, p + 1);
			else
				place->flight = qlog_progress_flight(&place->progress, flight->of_cursor.next);
			if (notes_want(notes, note->holder.state) && !(stretch->only_timed && note->holder.visible_at == QLOG_SINCE_PUSH))
				qlog_locate(partition, p, note->holder.attempt, &hint, &notes->locs[notes->n - 1]);
			else
				notes->n--;
		}
	}
}

void
qlog_notes_partition(QlogNotes *notes, QlogStretch *stretch)
{
	uint32		steps = (uint32) Min(stretch->most != 0 ? stretch->most : Max(QC_WALK_SLICE / notes->ngroups, 1), stretch->end - stretch->at);
	uint32		before = notes->n;
	QcPartition *partition;
	uint64		seq;

	notes_reserve(notes, steps * notes->ngroups);
	qlog_lock_state_shared();
	partition = qlog_rouse_id(stretch->partition);
	if (partition == NULL || partition->side != QC_SIDE_NONE)
		stretch->at = stretch->end;
	else
		notes_walk_partition(notes, partition, stretch, steps);
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (notes->n > before)
		qlog_write(seq);
}

/* ---- side queues ---- */

void
qlog_notes_delayed(QlogNotes *notes, const QlogDelayedWalk *walk)
{
	notes_reserve(notes, walk->n * notes->ngroups);
	for (uint32 i = 0; i < walk->n; i++)
	{
		for (uint32 g = 0; g < notes->ngroups; g++)
		{
			notes->locs[notes->n] = walk->messages[i].loc;
			(void) notes_add_aside(notes, &notes->groups[g], QLOG_STATE_DELAYED, walk->messages[i].target, walk->messages[i].due);
		}
	}
}

static void
notes_add_letter(QlogNotes *notes, const QlogNotedGroup *group, const QlogDeadLetter *letter)
{
	if (qlog_stage_was_taken(letter->loc.partition, letter->loc.position, notes->takes))
		return;
	notes_reserve(notes, 1);
	notes->locs[notes->n] = letter->loc;
	notes_add_aside(notes, group, QLOG_STATE_DEAD, 0, 0)->letter = *letter;
}

/* Locate the letters of a slice, and return their number. The caller holds the state lock. */
static uint32
notes_walk_letters(QcPartition *side, QlogStretch *stretch, QlogDeadLetter *letters)
{
	uint64		end = Min(stretch->end, side->next);
	uint64		p = stretch->backward ? qc_range_back(qlog_state, side, Max(stretch->at, side->start), end, QC_WALK_SLICE) : stretch->at;
	uint64		stop;
	QcRef		hint = 0;
	uint32		n = 0;

	stretch->end = !stretch->backward ? end : p > side->start ? p : 0;

	/* A backward slice is short already, and must be noted whole. */
	for (uint32 runs = 0; p < end && n < QC_WALK_SLICE && (runs < HOLD_RUNS || stretch->backward); runs++)
	{
		if (!qc_letters_next(qlog_state, side, p, &p, &stop))
			p = end;
		for (; p < Min(stop, end) && n < QC_WALK_SLICE; p++)
			qlog_dead_locate(side, p, &hint, &letters[n++]);
	}
	if (!stretch->backward)
		stretch->at = p;
	return n;
}

void
qlog_notes_dead(QlogNotes *notes, QlogStretch *stretch)
{
	QlogDeadLetter letters[QC_WALK_SLICE];
	QcPartition *side;
	uint32		n = 0;
	uint64		seq;

	qlog_lock_state_shared();
	side = qc_resident_by_id(qlog_state, stretch->partition);
	if (side == NULL)
		stretch->at = stretch->end;
	else
		n = notes_walk_letters(side, stretch, letters);
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (n > 0)
		qlog_write(seq);
	for (uint32 i = 0; i < n; i++)
		notes_add_letter(notes, stretch->group, &letters[i]);
}

/* ---- one copy ---- */

bool
qlog_notes_copy(QlogNotes *notes, const QlogCopy *copy, uint64 done)
{
	notes_reserve(notes, notes->ngroups);
	for (uint32 g = 0; g < notes->ngroups; g++)
	{
		const QlogNotedGroup *group = &notes->groups[g];

		/* A group that this transaction creates will get the delayed messages too. */
		const QlogHolder *holder = qlog_copy_holder(copy, group->own && copy->side == QC_SIDE_DELAY ? QLOG_ALL_GROUPS : group->id);
		QlogDeadLetter letter;
		QlogNote   *note;

		if (holder == NULL || (done >> g & 1) != 0)
			continue;
		if (holder->state == QLOG_STATE_DEAD)
		{
			if (!qlog_dead_find_committed(copy->loc.partition, copy->loc.position, &letter))
				return false;
			notes_add_letter(notes, group, &letter);
			continue;
		}
		notes->locs[notes->n] = copy->loc;
		notes->locs[notes->n].attempt = holder->attempt;
		note = notes_add(notes, group, copy->target);
		note->holder = *holder;
		note->holder.group = group->id;
	}
	return true;
}
