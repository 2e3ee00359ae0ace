/*
 * backlog.c
 *		The course of a scan over a queue's unfinished messages, and its rows (backlog.h).
 */
#include "pg/message/backlog.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/uuid.h"
#include "pg/files/sleepers.h"
#include "pg/message/ttl.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

#include "core/base/search.h"
#include "core/format/number.h"
#include "core/state/sleep.h"

#define IN_PARTITIONS (QLOG_ALL_STATES & ~QLOG_STATE_BIT(QLOG_STATE_DEAD) & ~QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED))

/* The parts of a scan, in their order. A scan by id has only the first and the last. */
typedef enum BacklogPhase
{
	PHASE_IDS,
	PHASE_DELAYED,
	PHASE_PARTITIONS,
	PHASE_DEAD,
	PHASE_OWN
} BacklogPhase;

/* One scan of one queue. */
struct QlogBacklog
{
	MemoryContext memory;
	const QlogListed *queue;
	const QlogBacklogFilter *filter;
	BacklogPhase phase;
	uint32		item;			/* the next id, partition name, group or operation of the phase */
	QlogDelayedWalk *delayed;
	bool		had_delayed;
	QlogStretch stretch;
	uint64		partitions_end; /* partitions from this id on are younger than the scan */
	QlogDeadWalk *dead;

	QlogNotes	notes;
	uint32		at;				/* the next note */
	uint32		ahead;			/* the first note that has not been read ahead */

	/* A copy of the staged operation whose messages are being returned. */
	QcOp		op;
	uint8	   *frames;
	QcReader	reader;
	QcMessage	own;
	uint32		own_group;		/* the next one for `own` */

	/* The partition that was named last. */
	uint64		named;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];

	QlogLocation returned;		/* the message of the last row */
	MemoryContext twins;		/* for the search for other copies, or NULL */
	QlogBacklogRow row;
};

QlogHorizon
qlog_backlog_horizon(void)
{
	QlogHorizon horizon = {.nops = qlog_stage.nops, .nfinishes = qlog_stage_finishes()};

	if (horizon.nops > 0)
		qlog_uuid_make(horizon.id);
	return horizon;
}

static bool
backlog_wants(const QlogBacklog *scan, uint32 states)
{
	return (scan->notes.states & states) != 0;
}

/* ---- the phases: each adds the notes of a slice, or returns false at its end ---- */

static bool
backlog_step_ids(QlogBacklog *scan)
{
	const QlogChoice *ids = &scan->filter->ids;

	if (scan->item == ids->n || !backlog_wants(scan, IN_PARTITIONS | QLOG_STATE_BIT(QLOG_STATE_DEAD)))
		return false;
	if (scan->filter->numbers != NULL)
		qlog_notes_number(&scan->notes, scan->filter->numbers[scan->item++]);
	else
		qlog_notes_id(&scan->notes, (const uint8 *) ids->values[scan->item++].text);
	return true;
}

/* With a choice of partitions, each has a walk of its own. */
static bool
backlog_step_delayed(QlogBacklog *scan)
{
	const QlogChoice *partitions = &scan->filter->partitions;

	if (!scan->had_delayed || !backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_DELAYED)) || scan->filter->by_position)
		return false;
	if (scan->delayed != NULL && qlog_delayed_next(scan->delayed))
	{
		qlog_notes_delayed(&scan->notes, scan->delayed);
		return true;
	}
	if (scan->delayed != NULL)
		pfree(scan->delayed);
	scan->delayed = NULL;
	if (scan->item < (partitions->given ? partitions->n : 1))
	{
		scan->delayed = qlog_delayed_begin_in(scan->queue->queue.id,
											  partitions->given ? partitions->values[scan->item] : (QlogName) {NULL, 0});
		scan->item++;
		return true;
	}
	if (backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_READY)))
		qlog_delayed_await_moves(scan->filter->patient);
	return false;
}

/*
 * Return the id up to which the next partitions sleep and have nothing for the groups, so that they need
 * not be roused. The caller holds the state lock.
 */
static uint64
backlog_pass_sleepers(const QlogBacklog *scan, const QcQueue *queue, uint64 after)
{
	const QcPartition *resident = qc_resident_after(qlog_state, queue, after);
	uint64		passed = resident == NULL ? PG_UINT64_MAX : resident->id - 1;

	/* A sleeper has no messages in flight, so it can have only ready ones. */
	for (uint32 g = 0; g < scan->notes.ngroups && backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_READY)); g++)
	{
		QlogName	name = scan->notes.groups[g].name;
		QcGroup    *group = name.text == NULL ? NULL : qc_group_by_name(qlog_state, queue, name.text, name.len);
		uint64		finished = group == NULL || group->unscanned > 0 ? after : qc_sleep_pass_finished(qlog_state, group, after);

		passed = Min(passed, finished);
	}
	return passed;
}

/* Is it known that no group has anything left in the partitions? The caller holds the state lock. */
static bool
backlog_all_finished(const QlogBacklog *scan, const QcQueue *queue)
{
	for (uint32 g = 0; g < scan->notes.ngroups; g++)
	{
		QlogName	name = scan->notes.groups[g].name;
		const QcGroup *group = name.text == NULL ? NULL : qc_group_by_name(qlog_state, queue, name.text, name.len);

		if (group == NULL || qc_group_lag(group) > 0)
			return false;
	}
	return true;
}

/*
 * Return the id of the next partition, or 0 at the end. *ordinary is false for an id that is only to be
 * passed over. Takes the state lock, shared.
 */
static uint64
backlog_next_partition(QlogBacklog *scan, bool *ordinary)
{
	const QlogChoice *names = &scan->filter->partitions;
	uint64		queue_id = scan->queue->queue.id;
	uint64		after = scan->stretch.partition;
	const QcQueue *queue;
	const QcPartition *partition = NULL;
	uint64		id = 0;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD || backlog_all_finished(scan, queue))
		scan->item = names->n;
	else if (names->given)
	{
		partition = qlog_rouse_name(queue_id, names->values[scan->item].text, names->values[scan->item].len);
		scan->item++;
	}
	else if ((id = backlog_pass_sleepers(scan, queue, after)) == after)
	{
		partition = qlog_rouse_after(queue_id, after);
		id = 0;
	}
	if (partition != NULL)
		id = partition->id;
	if (id >= scan->partitions_end)
		id = 0;
	*ordinary = id != 0 && partition != NULL && partition->side == QC_SIDE_NONE;
	qlog_unlock_state();
	return id;
}

static bool
backlog_step_partitions(QlogBacklog *scan)
{
	const QlogBacklogFilter *filter = scan->filter;
	bool		ordinary;
	uint64		id;

	if (scan->stretch.at < scan->stretch.end)
	{
		qlog_notes_partition(&scan->notes, &scan->stretch);
		return true;
	}
	if (!backlog_wants(scan, IN_PARTITIONS) || (filter->partitions.given && scan->item == filter->partitions.n))
		return false;
	id = backlog_next_partition(scan, &ordinary);
	scan->stretch = (QlogStretch) {id, (uint64) filter->low, ordinary ? (uint64) filter->high + 1 : 0};
	return id != 0 || filter->partitions.given;
}

static bool
backlog_step_dead(QlogBacklog *scan)
{
	const QlogNotedGroup *group = &scan->notes.groups[scan->item];

	if (scan->item == scan->notes.ngroups || !backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_DEAD)))
		return false;
	if (scan->dead == NULL && group->dead_side != 0)
		scan->dead = qlog_dead_begin_walk(group->dead_side);
	if (scan->dead != NULL && qlog_dead_next_letters(scan->dead))
	{
		for (uint32 i = 0; i < scan->dead->n; i++)
			qlog_notes_letter(&scan->notes, group, &scan->dead->letters[i]);
		return true;
	}
	if (scan->dead != NULL)
		pfree(scan->dead);
	scan->dead = NULL;
	scan->item++;
	return true;
}

/* Replace the notes by those of the next slice, which may have none. */
static void
backlog_step(QlogBacklog *scan)
{
	static bool (*const steps[]) (QlogBacklog *) = {
		backlog_step_ids, backlog_step_delayed, backlog_step_partitions, backlog_step_dead
	};
	MemoryContext caller = MemoryContextSwitchTo(scan->memory);

	scan->notes.n = scan->at = scan->ahead = 0;
	if (!steps[scan->phase] (scan))
	{
		scan->phase = scan->phase == PHASE_IDS ? PHASE_OWN : scan->phase + 1;
		scan->item = 0;
	}
	MemoryContextSwitchTo(caller);
}

/* ---- rows ---- */

/* Give the row the name of a partition. Returns false if that is gone. Takes the state lock, shared. */
static bool
backlog_name_partition(QlogBacklog *scan, uint64 id)
{
	if (id != scan->named)
	{
		const QcPartition *partition;

		qlog_lock_state_shared();
		partition = qlog_rouse_id(id);
		if (partition != NULL)
		{
			scan->name_len = partition->name_len;
			memcpy(scan->name, qc_name_at(qlog_state, partition->name), partition->name_len);
		}
		qlog_unlock_state();
		if (partition == NULL && id == scan->queue->queue.default_partition)
			scan->name_len = 0;
		else if (partition == NULL && !qlog_stage_name_partition(id, scan->name, &scan->name_len))
			return false;
		scan->named = id;
	}
	scan->row.partition = (QlogName) {scan->name, scan->name_len};
	return true;
}

/*
 * Does the row meet the filter, whose groups and ids have been applied already? A letter that was redriven
 * to one group has no rows for the others.
 */
static bool
backlog_row_passes(const QlogBacklog *scan)
{
	const QlogBacklogFilter *filter = scan->filter;
	const QlogBacklogRow *row = &scan->row;

	if (row->state != QLOG_STATE_DEAD && !qc_message_is_for(&row->message, row->group.text, row->group.len))
		return false;
	return (filter->states & QLOG_STATE_BIT(row->state)) != 0 && qlog_choice_has(&filter->partitions, row->partition) &&
		(!filter->by_position || (row->position >= filter->low && row->position <= filter->high));
}

/* Show the row as the transaction's deletes and reschedules will leave it. Returns false if it is deleted. */
static bool
backlog_apply_requests(QlogBacklog *scan, const QlogNotedGroup *group)
{
	QlogBacklogRow *row = &scan->row;
	uint32		before = Min(scan->filter->horizon.nfinishes, qlog_stage_finishes());
	int64		due;

	if (before == 0 || row->state == QLOG_STATE_DEAD ||
		!qlog_stage_finished(scan->queue->queue.id, row->message.id, row->loc.partition, row->loc.position, group->id, before, &due))
		return true;
	row->visible_at = due;

	/*
	 * The delivery that a reschedule ends does not count as an attempt, unless the queue is
	 * numbered.
	 */
	if (row->state == QLOG_STATE_LEASED && scan->queue->queue.options.value[QC_OPT_NUMBERED] == 0)
		row->attempt = qc_message_attempts(&row->message, --row->loc.attempt);
	if (row->state != QLOG_STATE_UNCOMMITTED)
		row->state = row->loc.attempt > 0 ? QLOG_STATE_RETRYING : due > qlog_now() ? QLOG_STATE_DELAYED : QLOG_STATE_READY;
	return due != QLOG_DELETE;
}

/* Fill in the row of a dead letter. Its record has the time of its death, so the push is dated by its id. */
static bool
backlog_read_letter(QlogBacklog *scan, QlogDeadLetter *letter)
{
	QlogBacklogRow *row = &scan->row;
	int64		created_at;
	QcError		err;
	QcStatus	status = qlog_dead_read(letter, &row->message, &created_at, &err);

	if (status == QC_NOTFOUND)
		return false;
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not read a message");
	row->lost = letter->cause == QC_DEAD_UNREADABLE;
	row->partition = qlog_dead_partition_name(letter, &row->message);
	row->position = (int64) letter->origin;
	row->attempt = qc_message_attempts(&row->message, letter->loc.attempt);
	row->pushed_at = qc_message_pushed_at(&row->message, row->lost ? created_at : qc_id_time(row->message.id));
	return true;
}

/* Fill in the row of any other committed message. Returns false if no pop will ever get it. */
static bool
backlog_read_message(QlogBacklog *scan, const QlogNote *note)
{
	QlogBacklogRow *row = &scan->row;
	int64		created_at;

	if (note->lease != 0 && qlog_stage_is_done(note->lease, row->loc.partition, row->loc.position))
	{
		const QlogDone *reject = qlog_stage_find_reject(note->lease, row->loc.partition, row->loc.position);

		if (reject == NULL)
			return false;
		if (!qlog_stage_overrides_reject(reject, Min(scan->filter->horizon.nfinishes, qlog_stage_finishes())))
		{
			row->state = QLOG_STATE_DEAD;
			row->visible_at = 0;
		}
	}
	if (!backlog_name_partition(scan, note->target) || !qlog_fetch_if_there(&row->loc, &row->message, &created_at))
		return false;
	if ((note->lease == 0 && qlog_ttl_is_over(&row->message)) ||
		(note->not_before != PG_INT64_MIN && qlog_told(created_at) < note->not_before))
		return false;
	row->position = note->target == row->loc.partition ? (int64) row->loc.position : QLOG_NO_POSITION;
	row->attempt = qc_message_attempts(&row->message, row->loc.attempt);
	row->pushed_at = qc_message_pushed_at(&row->message, created_at);
	if (note->visible_at == QLOG_SINCE_PUSH)
		row->visible_at = created_at;
	return true;
}

/* Make the row of the next note. Returns false if it has none. */
static bool
backlog_read_note(QlogBacklog *scan)
{
	QlogBacklogRow *row = &scan->row;
	uint32		at = scan->at++;
	QlogNote   *note = &scan->notes.notes[at];

	if (at >= scan->ahead)
		scan->ahead = at + qlog_fetch_ahead(&scan->notes.locs[at], scan->notes.n - at);
	row->loc = scan->notes.locs[at];
	if (scan->filter->once && row->loc.partition == scan->returned.partition && row->loc.position == scan->returned.position)
		return false;
	row->group = note->group->name;
	row->state = note->state;
	row->visible_at = note->visible_at;
	row->leased_at = note->leased_at;
	row->lease_us = note->lease_us;
	row->lost = false;
	if (!(note->state == QLOG_STATE_DEAD ? backlog_read_letter(scan, &note->letter) : backlog_read_message(scan, note)) ||
		!backlog_apply_requests(scan, note->group) || !backlog_row_passes(scan))
		return false;
	scan->returned = row->loc;
	return true;
}

/* ---- the transaction's own pushes ---- */

/* Copy the next operation that pushes to the queue. The stage may spill or shrink before the next row. */
static bool
backlog_next_op(QlogBacklog *scan)
{
	while (scan->item < Min(scan->filter->horizon.nops, qlog_stage.nops))
	{
		uint32		number = scan->item++;
		const QlogStaged *staged = qlog_stage_op(number);

		CHECK_FOR_INTERRUPTS();
		if (!qlog_staged_messages(staged) || !qlog_staged_survives(staged) || staged->queue != scan->queue->queue.id)
			continue;
		scan->op = qlog_stage_read(number);
		if (scan->frames != NULL)
			pfree(scan->frames);
		scan->frames = MemoryContextAllocHuge(scan->memory, scan->op.frames_len);
		memcpy(scan->frames, scan->op.frames, scan->op.frames_len);
		if (number < qlog_stage.nspilled)
			pfree(unconstify(uint8 *, scan->op.frames));
		qc_reader_init(&scan->reader, scan->frames, scan->op.frames_len);
		return true;
	}
	return false;
}

/* Advance to the next message that the transaction pushed before this statement. */
static bool
backlog_next_own(QlogBacklog *scan)
{
	const QlogBacklogFilter *filter = scan->filter;

	for (;;)
	{
		uint64		number;

		while (scan->frames == NULL || qc_frame_get(&scan->reader, &scan->own, NULL) != QC_OK)
			if (!backlog_next_op(scan))
				return false;

		/*
		 * A later push may have joined an earlier operation. Copies keep their ids, and so tell
		 * nothing.
		 */
		if (qc_id_instant(scan->own.id) > qc_id_instant(filter->horizon.id) && !scan->op.moved &&
			(scan->own.flags & QC_FRAME_IMPORTED) == 0)
			continue;
		number = qc_id_number(scan->own.id);
		if (filter->numbers != NULL ? bsearch(&number, filter->numbers, filter->ids.n, sizeof(uint64), qc_compare_u64) != NULL :
			qlog_choice_has(&filter->ids, (QlogName) {(const char *) scan->own.id, QC_ID_SIZE}))
			return true;
	}
}

/* Make the next row of an uncommitted message, or return false at the end. */
static bool
backlog_read_own(QlogBacklog *scan)
{
	QlogBacklogRow *row = &scan->row;

	while (backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED)))
	{
		const QlogNotedGroup *group;
		bool		delayed;

		if (scan->own_group >= scan->notes.ngroups)
		{
			if (!backlog_next_own(scan))
				return false;
			scan->own_group = 0;
		}
		group = &scan->notes.groups[scan->own_group++];
		delayed = scan->op.kind == QC_OP_DELAY;
		*row = (QlogBacklogRow)
		{
			.group = group->name, .position = QLOG_NO_POSITION, .state = QLOG_STATE_UNCOMMITTED,
			.attempt = qc_message_attempts(&scan->own, 0), .message = scan->own,
			.pushed_at = qc_message_pushed_at(&scan->own, qc_id_time(scan->own.id)),
			.visible_at = delayed ? scan->op.delay.due : qlog_unix_us(GetCurrentTransactionStartTimestamp())
		};
		if (!backlog_name_partition(scan, delayed ? scan->op.delay.partition : scan->op.partition) ||
			!backlog_apply_requests(scan, group) || !backlog_row_passes(scan))
			continue;
		if (scan->filter->once)
			scan->own_group = scan->notes.ngroups;
		return true;
	}
	return false;
}

QlogBacklog *
qlog_backlog_begin(const QlogListed *queue, const QlogBacklogFilter *filter)
{
	QlogBacklog *scan = palloc0(sizeof(QlogBacklog));
	const QcQueue *object;

	if (queue->damaged)
		qlog_refuse_damaged(queue->name, queue->queue.log, queue->damage_file, queue->damage_position);
	scan->memory = CurrentMemoryContext;
	scan->queue = queue;
	scan->filter = filter;
	scan->notes.queue = &queue->queue;
	qlog_notes_groups(&scan->notes, &filter->groups);
	scan->notes.states = scan->notes.ngroups == 0 ? 0 : filter->states;

	/*
	 * A reschedule changes the state that a row shows, so then the rows of any state may be
	 * wanted.
	 */
	if (filter->horizon.nfinishes > 0 && backlog_wants(scan, IN_PARTITIONS & ~QLOG_STATE_BIT(QLOG_STATE_LEASED)))
		scan->notes.states |= IN_PARTITIONS;

	/* A message that the transaction rejects shows as dead. */
	if (qlog_stage.ndone > 0 && backlog_wants(scan, QLOG_STATE_BIT(QLOG_STATE_DEAD)))
		scan->notes.states |= QLOG_STATE_BIT(QLOG_STATE_LEASED);
	scan->own_group = scan->notes.ngroups;
	scan->phase = queue->queue.own || scan->notes.states == 0 ? PHASE_OWN : filter->ids.given ? PHASE_IDS : PHASE_DELAYED;
	qlog_lock_state_shared();
	object = qc_queue_by_id(qlog_state, queue->queue.id);
	scan->had_delayed = object != NULL && object->delay_partition != 0;
	scan->partitions_end = qlog_state->next_partition_id;
	qlog_unlock_state();
	return scan;
}

/* Make the next row, or return false at the end. */
static bool
backlog_advance(QlogBacklog *scan)
{
	for (;;)
	{
		CHECK_FOR_INTERRUPTS();
		if (scan->phase == PHASE_OWN)
			return backlog_read_own(scan);
		if (scan->at == scan->notes.n)
			backlog_step(scan);
		else if (backlog_read_note(scan))
			return true;
	}
}

/*
 * A letter that was redriven to one group is a copy with the id of its original. Does another unfinished
 * copy stand for the row's message: one for all groups, or else an earlier one?
 */
static bool
backlog_has_twin(QlogBacklog *scan)
{
	const QlogLocation *own = &scan->row.loc;
	uint8		id[QC_ID_SIZE];
	QlogName	wanted = {memcpy(id, scan->row.message.id, QC_ID_SIZE), QC_ID_SIZE};
	QlogBacklogFilter filter = *scan->filter;
	QlogBacklog *search;
	MemoryContext caller;
	bool		found = false;

	if (scan->twins == NULL)
		scan->twins = AllocSetContextCreate(scan->memory, "qlog twins", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(scan->twins);
	filter.ids = (QlogChoice) {.given = true, .n = 1, .values = &wanted};
	filter.numbers = NULL;
	filter.states &= IN_PARTITIONS;
	search = qlog_backlog_begin(scan->queue, &filter);
	while (!found && backlog_advance(search))
	{
		const QlogLocation *other = &search->row.loc;

		found = !qc_message_has_group(&search->row.message) ||
			(other->partition != own->partition ? other->partition < own->partition : other->position < own->position);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextReset(scan->twins);
	return found;
}

const QlogBacklogRow *
qlog_backlog_next(QlogBacklog *scan)
{
	QlogBacklogRow *row = &scan->row;
	int64		created_at;

	while (backlog_advance(scan))
	{
		if (!scan->filter->once || scan->phase == PHASE_OWN || !qc_message_has_group(&row->message))
			return row;

		/* The search reads other messages, so this one is read again. */
		if (!backlog_has_twin(scan) && qlog_fetch_if_there(&row->loc, &row->message, &created_at))
			return row;
	}
	return NULL;
}
