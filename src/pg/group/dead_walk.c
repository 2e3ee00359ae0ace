/*
 * dead_walk.c
 *		The walk through a side queue of dead letters (dead_walk.h).
 */
#include "pg/group/dead_walk.h"

#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/log/flush.h"
#include "pg/group/copies.h"
#include "pg/group/group.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"
#include "pg/xact/stage_answer.h"

#include "core/base/search.h"
#include "core/delivery/letters.h"
#include "core/delivery/side_queue.h"

#define SEARCH_LETTERS 500		/* reading so many costs about as much as one search by id */
#define HOLD_RUNS 16			/* that one hold looks at, taken or not */

QlogDeadWalk *
qlog_dead_begin_walk(uint64 side)
{
	QlogDeadWalk *walk = palloc(sizeof(QlogDeadWalk));

	walk->side = side;
	walk->next = 0;
	walk->hint = 0;
	walk->selected = NULL;
	walk->nselected = walk->n = 0;
	return walk;
}

uint64
qlog_dead_count(const QlogDeadWalk *walk)
{
	const QcPartition *side;
	uint64		n;

	qlog_lock_state_shared();
	side = qc_partition_by_id(qlog_state, walk->side);
	n = side == NULL ? 0 : side->visible;
	qlog_unlock_state();
	return n;
}

/* Select every copy of a message that lies in the walk's side queue. */
static void
dead_select_copies(QlogDeadWalk *walk, const QlogQueue *queue, const uint8 *id)
{
	List	   *copies = qlog_copies(queue->id, queue->log, id);
	ListCell   *cell;

	foreach(cell, copies)
	{
		const QlogCopy *copy = lfirst(cell);

		if (copy->loc.partition != walk->side)
			continue;
		if (walk->nselected == walk->maxselected)
		{
			walk->maxselected *= 2;
			walk->selected = repalloc_huge(walk->selected, (Size) walk->maxselected * sizeof(uint64));
		}
		walk->selected[walk->nselected++] = copy->loc.position;
	}
	list_free_deep(copies);
}

void
qlog_dead_narrow(QlogDeadWalk *walk, const QlogQueue *queue, const uint8 *ids, uint32 nids)
{
	if ((uint64) nids * SEARCH_LETTERS >= qlog_dead_count(walk))
		return;
	walk->maxselected = nids + 1;
	walk->selected = palloc(walk->maxselected * sizeof(uint64));
	for (uint32 i = 0; i < nids; i++)
		dead_select_copies(walk, queue, ids + (Size) i * QC_ID_SIZE);
	qsort(walk->selected, walk->nselected, sizeof(uint64), qc_compare_u64);
}

/* Advance to the next selected position that has a letter. */
static bool
dead_next_selected(QlogDeadWalk *walk)
{
	for (uint32 i = qc_lower_bound_u64(walk->selected, walk->nselected, walk->next); i < walk->nselected && walk->n == 0; i++)
	{
		walk->next = walk->selected[i] + 1;
		walk->n = qlog_dead_find(walk->side, walk->selected[i], &walk->letters[0]);
	}
	return walk->n > 0;
}

void
qlog_dead_locate(QcPartition *side, uint64 position, QcRef *hint, QlogDeadLetter *letter)
{
	const QcSideItem *note = qc_side_reaches(qlog_state, side, position) ? qc_side_find(qlog_state, side, position) : NULL;

	*letter = note == NULL ? (QlogDeadLetter) {0} :
		(QlogDeadLetter) {.described = true, .target = note->target, .origin = note->origin, .cause = note->reason};
	qlog_locate(side, position, note == NULL ? 0 : note->attempt, hint, &letter->loc);
}

bool
qlog_dead_next_letters(QlogDeadWalk *walk)
{
	QcPartition *side;
	uint64		first;
	uint64		end;

	CHECK_FOR_INTERRUPTS();
	walk->n = 0;
	if (walk->selected != NULL)
		return dead_next_selected(walk);
	for (bool more = true; more && walk->n == 0;)
	{
		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		side = qc_partition_by_id(qlog_state, walk->side);
		for (uint32 runs = 0; runs < HOLD_RUNS && walk->n < QC_WALK_SLICE; runs++)
		{
			more = side != NULL && qc_letters_next(qlog_state, side, walk->next, &first, &end);
			if (!more)
				break;
			walk->next = qlog_stage_skip_taken(walk->side, first, &end);
			for (; walk->next < end && walk->n < QC_WALK_SLICE; walk->next++)
				qlog_dead_locate(side, walk->next, &walk->hint, &walk->letters[walk->n++]);
		}
		qlog_unlock_state();
	}

	/* The newest letters may still be in the ring only. */
	if (walk->n > 0)
		qlog_write(qlog_newest_seq());
	return walk->n > 0;
}

bool
qlog_dead_find(uint64 side_id, uint64 position, QlogDeadLetter *letter)
{
	return !qlog_stage_is_taken(side_id, position) && qlog_dead_find_committed(side_id, position, letter);
}

bool
qlog_dead_find_committed(uint64 side_id, uint64 position, QlogDeadLetter *letter)
{
	QcPartition *side;
	QcRef		hint = 0;
	bool		found;

	qlog_lock_state_shared();
	side = qc_resident_by_id(qlog_state, side_id);
	found = side != NULL && side->side == QC_SIDE_DEAD && qc_letters_has(qlog_state, side, position);
	if (found)
		qlog_dead_locate(side, position, &hint, letter);
	qlog_unlock_state();
	if (found)
		qlog_write(qlog_newest_seq());
	return found;
}

/* Behind an undecided entry an older letter may yet appear, so there a span is only one run. */
uint64
qlog_dead_next_span(QlogDeadWalk *walk, uint64 *first)
{
	uint64		n = 0;

	for (bool more = true; more && n == 0;)
	{
		const QcPartition *side;
		uint64		end;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		side = qc_partition_by_id(qlog_state, walk->side);
		more = side != NULL && qc_letters_next(qlog_state, side, walk->next, first, &end);
		if (more)
		{
			walk->next = Min(Max(end, side->stable), *first + PG_UINT32_MAX);
			*first = qlog_stage_skip_taken(walk->side, *first, &walk->next);
			n = qc_letters_count(qlog_state, side, *first, walk->next);
		}
		qlog_unlock_state();
	}
	return n;
}

QcStatus
qlog_dead_read(QlogDeadLetter *letter, QcMessage *message, int64 *created_at, QcError *err)
{
	QcStatus	status = qlog_fetch_try(&letter->loc, message, created_at, err);

	if (status == QC_OK && qc_message_has_origin(message))
	{
		letter->described = true;
		letter->origin = message->origin;
		letter->loc.attempt = message->deliveries;
		letter->cause = message->cause;
	}
	return status;
}

bool
qlog_dead_read_payload(QlogDeadLetter *letter, QcMessage *message, int64 *created_at)
{
	QcError		err;
	QcStatus	status = letter->cause == QC_DEAD_UNREADABLE ? QC_OK : qlog_dead_read(letter, message, created_at, &err);

	if (status != QC_OK && status != QC_NOTFOUND)
		qlog_report(ERROR, &err, "could not read a message");
	return status == QC_OK && letter->cause != QC_DEAD_UNREADABLE;
}

Datum
qlog_dead_partition_datum(uint64 id, bool *null)
{
	char		name[QLOG_NAME_MAX];
	uint16		len = 0;
	QcPartition *partition;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	if (partition != NULL)
	{
		len = partition->name_len;
		memcpy(name, qc_name_at(qlog_state, partition->name), len);
	}
	qlog_unlock_state();
	*null = partition == NULL;
	return qlog_text_datum(name, len);
}

QlogName
qlog_dead_partition_name(const QlogDeadLetter *letter, const QcMessage *message)
{
	bool		gone;

	if (message->flags & QC_FRAME_DEAD)
		return (QlogName) {(const char *) message->partition, message->partition_len};
	return qlog_partition_name(qlog_dead_partition_datum(letter->target, &gone));
}

void
qlog_dead_capture(QcPastKind kind, const QlogQueue *queue, QlogName group, QlogDeadLetter *letter)
{
	QlogEvent	event = {.kind = kind, .queue = qlog_recording(queue->id, queue->log, &queue->options), .is_at_commit = true,
		.group = qlog_event_str(group.text, group.len)};
	QlogEventJob job;
	QlogName	partition;
	QcMessage	message;
	int64		created_at;
	QcError		err;

	if (!qlog_records_anything(event.queue) || qlog_dead_read(letter, &message, &created_at, &err) != QC_OK || letter->cause == QC_DEAD_UNREADABLE)
		return;
	partition = qlog_dead_partition_name(letter, &message);
	job = qlog_event_job_of(&message);
	job.name = qlog_event_str(partition.text, partition.len);
	qlog_capture_message(&event, &job, &message);
}

uint64
qlog_dead_side_of_group(const QlogQueue *queue, QlogName queue_name, QlogName group_name)
{
	uint64		id;
	uint64		side = 0;
	QlogGroupFound found = qlog_group_find(queue, group_name, &id);
	QcQueue    *object;
	QcGroup    *group;

	if (found == QLOG_GROUP_MISSING)
		qlog_group_missing(queue_name, group_name);
	qlog_lock_state_shared();
	object = qc_queue_by_id(qlog_state, queue->id);
	group = object == NULL ? NULL : qc_group_by_name(qlog_state, object, group_name.text, group_name.len);
	if (group != NULL)
		side = group->dead_partition;
	qlog_unlock_state();
	return side;
}
