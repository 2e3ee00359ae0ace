/*
 * backlog_notes.c
 *		Noting the unfinished messages of a queue, a slice at a time (backlog_notes.h).
 */
#include "pg/message/backlog_notes.h"

#include "access/xlog.h"

#include "pg/base/times.h"
#include "pg/files/sleepers.h"
#include "pg/log/flush.h"
#include "pg/message/group.h"
#include "pg/message/places.h"
#include "pg/message/search.h"
#include "pg/shared/shmem.h"

#include "core/delivery/flight.h"
#include "core/delivery/side_queue.h"
#include "core/state/range.h"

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

static QlogNote *
notes_add(QlogNotes *notes, const QlogNotedGroup *group, QlogState state, uint64 target)
{
	QlogNote   *note = &notes->notes[notes->n++];

	Assert(notes->n <= notes->cap);
	note->group = group;
	note->state = state;
	note->target = target;
	note->lease = 0;
	note->leased_at = note->lease_us = 0;
	note->visible_at = 0;
	note->not_before = PG_INT64_MIN;
	return note;
}

/* ---- groups ---- */

/* Add the group of this name if the transaction sees it, unless it is there already. */
static void
notes_add_group(QlogNotes *notes, QlogName name, uint64 dead_side)
{
	QlogNotedGroup *group = &notes->groups[notes->ngroups];
	QlogGroupFound found = qlog_group_find(notes->queue, name, &group->id);

	for (uint32 i = 0; i < notes->ngroups; i++)
		if (qlog_name_compare(&notes->groups[i].name, &name) == 0)
			return;
	if (found == QLOG_GROUP_MISSING)
		return;
	group->own = found == QLOG_GROUP_OWN;
	group->dead_side = group->own ? 0 : dead_side;
	group->name = (QlogName) {pnstrdup(name.text, name.len), name.len};
	notes->ngroups++;
}

void
qlog_notes_groups(QlogNotes *notes, const QlogChoice *wanted)
{
	QlogDeadGroup live[QC_GROUPS_MAX];
	uint32		n = 0;
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, notes->queue->id);
	for (QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL && n < QC_GROUPS_MAX; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE)
			continue;
		live[n].side = group->dead_partition;
		live[n].name_len = group->name_len;
		memcpy(live[n++].name, qc_name_at(qlog_state, group->name), group->name_len);
	}
	qlog_unlock_state();
	notes->groups = palloc((n + qlog_stage.ngroups + 1) * sizeof(QlogNotedGroup));
	if (notes->queue->own)
		notes_add_group(notes, (QlogName) {"", 0}, 0);
	for (uint32 i = 0; i < n; i++)
		notes_add_group(notes, (QlogName) {live[i].name, live[i].name_len}, live[i].side);
	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
		if (qlog_stage.groups[i].queue == notes->queue->id)
			notes_add_group(notes, (QlogName) {qlog_stage.groups[i].name, qlog_stage.groups[i].name_len}, 0);

	/* A queue without groups keeps its messages for those to come, so they are still its backlog. */
	if (notes->ngroups == 0 && !wanted->given)
		notes->groups[notes->ngroups++] = (QlogNotedGroup) {.id = QC_NO_GROUP};
	n = 0;
	for (uint32 i = 0; i < notes->ngroups && n < QC_GROUPS_MAX; i++)
		if (qlog_choice_has(wanted, notes->groups[i].name))
			notes->groups[n++] = notes->groups[i];
	notes->ngroups = n;
}

/* ---- partitions ---- */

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
	const QcGroup *group = noted->name.text == NULL ? NULL :
		qc_group_by_name(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), noted->name.text, noted->name.len);

	qc_assert_locked(qlog_state);
	place->flight = NULL;
	place->fetch = UINT64_MAX;
	if (noted->own || (group == NULL && noted->name.text !=NULL))
		return;
	place->progress = qlog_group_progress(group, partition);
	if (place->progress.cursor != NULL)
		place->flight = qlog_progress_flight(&place->progress, QC_REF(qlog_state, qc_cursor_seek(qlog_state, place->progress.cursor, at)));
	if (notes->states & QLOG_STATE_BIT(QLOG_STATE_READY))
		place->fetch = qc_skip_aborted(qlog_state, partition, Max(at, place->progress.fetch));
}

/*
 * Describe a message in flight. Without a failed attempt it counts as ready or delayed, as it does
 * for the consumers. `wall_offset` is the wall clock minus the monotonic one.
 */
static void
notes_describe_flight(QlogNote *note, const QcFlight *flight, int64 wall_offset)
{
	const QcLease *lease = QC_AT(qlog_state, QcLease, flight->lease);

	note->state = QLOG_STATE_RETRYING;
	note->visible_at = 0;
	if (flight->state == QC_FLIGHT_LEASED)
	{
		note->state = QLOG_STATE_LEASED;
		note->lease = lease->id;
		note->leased_at = lease->leased_at;
		note->lease_us = lease->lease_us;
		note->visible_at = lease->owner != 0 ? 0 : lease->deadline + wall_offset;
	}
	else if (flight->state != QC_FLIGHT_EXHAUSTED)
	{
		note->visible_at = flight->state == QC_FLIGHT_WAITING ? flight->due : QLOG_SINCE_PUSH;
		if (flight->attempt == 0)
			note->state = flight->state == QC_FLIGHT_WAITING ? QLOG_STATE_DELAYED : QLOG_STATE_READY;
	}
}

/*
 * Note up to `steps` messages. The groups advance together, so that a record is read only once. The
 * caller holds the state lock.
 */
static void
notes_walk_partition(QlogNotes *notes, QcPartition *partition, QlogStretch *stretch, uint32 steps)
{
	GroupPlace	places[QC_GROUPS_MAX];
	int64		wall_offset = qlog_now() - qlog_monotonic();
	QcRef		hint = 0;

	stretch->end = Min(stretch->end, partition->stable);
	for (uint32 g = 0; g < notes->ngroups; g++)
		notes_place_group(notes, &notes->groups[g], partition, stretch->at, &places[g]);
	for (; steps > 0; steps--)
	{
		uint64		p = stretch->end;

		for (uint32 g = 0; g < notes->ngroups; g++)
			p = Min(p, places[g].flight != NULL ? places[g].flight->position : places[g].fetch);
		stretch->at = Min(p + 1, stretch->end);
		if (p == stretch->end)
			return;
		for (uint32 g = 0; g < notes->ngroups; g++)
		{
			GroupPlace *place = &places[g];
			const QcFlight *flight = place->flight;
			QlogNote   *note;

			if ((flight != NULL ? flight->position : place->fetch) != p)
				continue;
			qlog_locate(partition, p, flight != NULL ? flight->attempt : 0, &hint, &notes->locs[notes->n]);
			note = notes_add(notes, &notes->groups[g], QLOG_STATE_READY, partition->id);
			note->visible_at = QLOG_SINCE_PUSH;
			if (place->progress.by_time)
				note->not_before = place->progress.time;
			if (flight == NULL)
				place->fetch = qc_skip_aborted(qlog_state, partition, p + 1);
			else
			{
				notes_describe_flight(note, flight, wall_offset);
				place->flight = qlog_progress_flight(&place->progress, flight->of_cursor.next);
			}
			if ((notes->states & QLOG_STATE_BIT(note->state)) == 0)
				notes->n--;
		}
	}
}

void
qlog_notes_partition(QlogNotes *notes, QlogStretch *stretch)
{
	uint32		steps = (uint32) Min(Max(QC_WALK_SLICE / notes->ngroups, 1), stretch->end - stretch->at);
	uint32		before = notes->n;
	QcPartition *partition;
	uint64		seq;

	notes_reserve(notes, steps * notes->ngroups);
	qlog_lock_state_shared();
	partition = qlog_rouse_id(stretch->partition);
	if (partition == NULL)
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
			notes_add(notes, &notes->groups[g], QLOG_STATE_DELAYED, walk->messages[i].target)->visible_at = walk->messages[i].due;
		}
	}
}

void
qlog_notes_letter(QlogNotes *notes, const QlogNotedGroup *group, const QlogDeadLetter *letter)
{
	notes_reserve(notes, 1);
	notes->locs[notes->n] = letter->loc;
	notes_add(notes, group, QLOG_STATE_DEAD, 0)->letter = *letter;
}

/* ---- one id ---- */

/* The search for the copies of one message. */
typedef struct NotesSearch
{
	QlogNotes  *notes;
	bool		met_aside;		/* a copy in a side queue, which need not wait there any more */
	bool		met_unsettled;	/* a copy that is not settled, and newer than any such one before: */
	QcLocation	unsettled;
} NotesSearch;

static bool
notes_lies_behind(const QcLocation *a, const QcLocation *b)
{
	return a->file != b->file ? a->file > b->file : a->position > b->position;
}

/* A QlogSearchVisit that notes a copy, unless it has notes already. */
static bool
notes_visit_copy(void *context, const QlogLocation *loc, const QcMessage *message)
{
	NotesSearch *search = context;
	QlogNotes  *notes = search->notes;
	QlogStretch stretch = {loc->partition, loc->position, loc->position + 1};
	const QcPartition *partition;
	const QcSideItem *item;
	QlogDeadLetter letter;
	uint8		side;

	(void) message;
	for (uint32 i = 0; i < notes->n; i++)
		if (notes->locs[i].partition == loc->partition && notes->locs[i].position == loc->position)
			return false;
	notes_reserve(notes, notes->ngroups);
	qlog_lock_state_shared();
	partition = qlog_rouse_id(loc->partition);
	if (partition == NULL || QC_AT(qlog_state, QcQueue, partition->queue)->id != notes->queue->id)
	{
		qlog_unlock_state();
		return false;
	}
	side = partition->side;
	search->met_aside |= side != QC_SIDE_NONE;
	if (loc->position >= partition->stable && notes_lies_behind(&loc->location, &search->unsettled))
	{
		search->met_unsettled = true;
		search->unsettled = loc->location;
	}
	item = side == QC_SIDE_DELAY ? qc_side_find(qlog_state, partition, loc->position) : NULL;
	for (uint32 g = 0; item != NULL && item->state == QC_SIDE_ITEM_LIVE && g < notes->ngroups; g++)
	{
		notes->locs[notes->n] = *loc;
		notes_add(notes, &notes->groups[g], QLOG_STATE_DELAYED, item->target)->visible_at = (int64) item->origin;
	}
	qlog_unlock_state();
	if (side == QC_SIDE_NONE)
		qlog_notes_partition(notes, &stretch);
	for (uint32 g = 0; side == QC_SIDE_DEAD && g < notes->ngroups; g++)
		if (notes->groups[g].dead_side == loc->partition && qlog_dead_find(loc->partition, loc->position, &letter))
			qlog_notes_letter(notes, &notes->groups[g], &letter);
	return false;
}

void
qlog_notes_id(QlogNotes *notes, const uint8 *id)
{
	NotesSearch search = {.notes = notes};

	Assert(notes->n == 0);
	(void) qlog_search(notes->queue->log, id, notes_visit_copy, &search);
	if (notes->n > 0 || !search.met_aside || !search.met_unsettled)
		return;
	qlog_delayed_await_moves(false);
	(void) qlog_search(notes->queue->log, id, notes_visit_copy, &search);
}

void
qlog_notes_number(QlogNotes *notes, uint64 number)
{
	NotesSearch search = {.notes = notes};
	QlogPlace	place;

	Assert(notes->n == 0);
	if (qlog_place_find(notes->queue->id, number, &place))
		qlog_notes_partition(notes, &(QlogStretch) {place.partition, place.position, place.position + 1});
	if (notes->n > 0)
		return;
	for (;;)
	{
		search.met_unsettled = false;
		(void) qlog_search_number(notes->queue->log, number, notes_visit_copy, &search);
		if (notes->n > 0 || !search.met_unsettled)
			return;

		/*
		 * Its sender may know the number, while its entry or an earlier one is still to be
		 * settled. After the wait the message may be on the move again.
		 */
		qlog_delayed_await_moves(!RecoveryInProgress());
	}
}
