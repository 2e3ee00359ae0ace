/*
 * seek_back.c
 *		The check of a seek back (seek_back.h).
 */
#include "pg/change/seek_back.h"

#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/base/pause.h"
#include "pg/base/report.h"
#include "pg/catalog/namelock.h"
#include "pg/files/sleepers.h"
#include "pg/group/dead_walk.h"
#include "pg/group/group.h"
#include "pg/read/position.h"
#include "pg/shared/shmem.h"
#include "pg/xact/calls.h"
#include "pg/xact/definitions.h"
#include "pg/xact/stage_answer.h"

#include "core/delivery/flight_walk.h"
#include "core/state/range.h"

#define PURGE_POLL_MS 10

/* A staged seek that must be checked, unless a rollback has cut off its operation. */
typedef struct Seek
{
	uint32		op;
	QlogName	queue_name;
	QlogName	group_name;
	uint8		start;			/* QC_START_* */
	int64		start_at;

	/* These are ids, and are set at PRE_COMMIT. */
	uint64		queue;
	uint64		partition;		/* 0 for all */
	uint64		group;
	uint64		side;			/* of its dead letters, or 0 */
} Seek;

/* Where a seek takes its group in one partition. */
typedef struct Landing
{
	uint64		partition;		/* id, or 0 if it is gone */
	uint64		start;			/* the lowest position that is left after the transaction's purges */
	uint64		target;			/* the lowest that the seek asks for, which may lie below that */
	uint64		position;		/* from which the group gets the messages */
	bool		is_exact;		/* otherwise the target is only known to be at or below `start` */
} Landing;

/* In qlog_stage_context(). */
static Seek *seeks;
static uint32 nseeks;
static uint32 maxseeks;

static QlogName
back_copy_name(QlogName name)
{
	return (QlogName) {memcpy(MemoryContextAlloc(qlog_stage_context(), name.len + 1), name.text, name.len), name.len};
}

void
qlog_seek_back_note(QlogName queue, QlogName group, uint8 start, int64 start_at, bool is_forced)
{
	uint32		op = qlog_stage.nops - 1;

	while (nseeks > 0 && seeks[nseeks - 1].op >= op)
		nseeks--;
	if (is_forced || start == QC_START_NEW)
		return;
	seeks = qlog_stage_grow(seeks, nseeks, &maxseeks, sizeof(Seek), 4);
	seeks[nseeks] = (Seek) {.op = op, .queue_name = back_copy_name(queue), .group_name = back_copy_name(group), .start = start, .start_at = start_at};
	nseeks++;
}

void
qlog_seek_back_reset(void)
{
	seeks = NULL;
	nseeks = maxseeks = 0;
}

/* No lock may be held, because a time is searched in the log files. */
static Landing
back_landing(const Seek *seek, uint64 id)
{
	Landing		landing = {.target = seek->start == QC_START_POSITION && !qc_is_band(id) ? (uint64) seek->start_at : 0, .is_exact = true};
	const QcPartition *partition;
	uint64		next;
	bool		is_all_older;

	CHECK_FOR_INTERRUPTS();
	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	if (partition == NULL || partition->side != QC_SIDE_NONE)
	{
		qlog_unlock_state();
		return landing;
	}
	landing.partition = id;
	landing.start = Max(qc_partition_start(qlog_state, partition), qlog_open_calls_purge_below(partition));
	next = partition->next;
	is_all_older = partition->last_push < seek->start_at;
	qlog_unlock_state();
	if (seek->start == QC_START_TIME)
	{
		landing.target = is_all_older ? next : qlog_position_at(id, landing.start, next, seek->start_at);
		landing.is_exact = is_all_older || landing.target > landing.start;
	}
	landing.position = Max(landing.target, landing.start);
	return landing;
}

/* Has the group finished a position of the partition that the seek asks for? Skipping only unfinished ones is no way back. */
static bool
back_passes_finished(const Seek *seek, Landing landing)
{
	uint64		position = landing.target;
	bool		has_more = landing.partition != 0;
	bool		passes = false;

	while (has_more)
	{
		const QcGroup *group;
		const QcPartition *partition;
		const QcCursor *cursor;
		const QcFlight *flight;
		uint32		n = 0;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		partition = qlog_rouse_id(landing.partition);
		group = qc_walk_find_group(qlog_state, seek->queue, seek->group);
		cursor = group == NULL || partition == NULL ? NULL : qc_cursor_of(qlog_state, partition, group);
		flight = cursor == NULL ? NULL : qc_cursor_seek(qlog_state, cursor, position);
		for (; flight != NULL && flight->position == position && n < QC_WALK_SLICE; n++, position++)
			flight = QC_AT(qlog_state, QcFlight, flight->of_cursor.next);
		has_more = n == QC_WALK_SLICE;
		passes = cursor != NULL && cursor->fetch != QC_UNSET && position < cursor->fetch;
		qlog_unlock_state();
	}
	return passes;
}

/* Does the seek go back in some partition? Those that sleep have had no work for long, and are passed over. */
static bool
back_goes_back(const Seek *seek)
{
	if (seek->start == QC_START_OLDEST)
		return true;
	if (seek->partition != 0)
		return back_passes_finished(seek, back_landing(seek, seek->partition));
	for (uint64 id = 0;;)
	{
		const QcQueue *queue;
		const QcPartition *partition;

		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, seek->queue);
		partition = queue == NULL ? NULL : qc_resident_after(qlog_state, queue, id);
		id = partition == NULL ? 0 : partition->id;
		qlog_unlock_state();
		if (id == 0)
			return false;
		if (back_passes_finished(seek, back_landing(seek, id)))
			return true;
	}
}

/* The unfinished messages that a seek would end without delivering them again. */
typedef struct Removed
{
	uint64		count;
	bool		is_asked_for;	/* the seek asks for one of them, but a purge has left it out of
								 * reach */
} Removed;

static Removed
back_count_removed(const Seek *seek)
{
	QcFlightWalk walk = {.queue = seek->queue, .group = seek->group, .partition = seek->partition};
	Landing		landing = {0};
	Removed		removed = {0};

	while (!walk.has_ended)
	{
		const QcFlight *flight;
		uint64		unknown = 0;	/* a partition whose landing is needed first */

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		(void) qc_flight_walk_resume(qlog_state, &walk);
		while (unknown == 0 && (flight = qc_flight_walk_next(qlog_state, &walk)) != NULL)
		{
			const QcPartition *partition = QC_AT(qlog_state, QcPartition, QC_AT(qlog_state, QcCursor, flight->cursor)->partition);

			if (seek->partition != 0 && partition->id != seek->partition)
				walk.has_ended = true;
			else if (partition->id != landing.partition)
			{
				unknown = walk.partition = partition->id;
				walk.position = flight->position;
			}
			else if (flight->position >= landing.position)
				qc_flight_walk_skip(qlog_state, &walk, flight);
			else if (!qlog_open_calls_purge_takes(partition, (uint32) seek->group, flight->position))
			{
				removed.count++;
				removed.is_asked_for |= !landing.is_exact || flight->position >= landing.target;
			}
		}
		qlog_unlock_state();
		if (unknown != 0)
			landing = back_landing(seek, unknown);
	}
	return removed;
}

/* Return the id of the partition that a letter comes from, or 0 if that is gone or the letter cannot be read. */
static uint64
back_origin_of(const Seek *seek, QlogDeadLetter *letter)
{
	QcMessage	message;
	int64		created_at;
	const QcPartition *partition;
	uint64		id;
	uint64		band;

	if (letter->target != 0 || !qlog_dead_read_payload(letter, &message, &created_at) || !letter->described)
		return letter->target;
	qlog_lock_state_shared();
	partition = qlog_rouse_name(seek->queue, (const char *) message.partition, message.partition_len);
	id = partition == NULL ? 0 : partition->id;
	band = qc_band_id(id, qc_message_priority(&message));
	if (id != 0 && qc_resident_by_id(qlog_state, band) != nullptr)
		id = band;
	qlog_unlock_state();
	return id;
}

/* Does the seek deliver the position again at which the letter's message died? *landing is that of the last letter. */
static bool
back_repeats(const Seek *seek, QlogDeadLetter *letter, Landing *landing)
{
	uint64		id = back_origin_of(seek, letter);
	const QcPartition *partition;
	bool		is_kept;

	if (id == 0 || (seek->partition != 0 && id != seek->partition))
		return false;
	if (landing->partition != id)
		*landing = back_landing(seek, id);
	if (landing->partition == 0 || letter->origin < landing->position)
		return false;
	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	is_kept = partition != NULL && letter->origin < partition->stable && qc_skip_aborted(qlog_state, partition, letter->origin) == letter->origin;
	qlog_unlock_state();
	return is_kept;
}

/* Does it repeat one of the letters that stay? The walk leaves out those that the transaction takes. */
static bool
back_repeats_kept(const Seek *seek)
{
	QlogDeadWalk *walk = qlog_dead_begin_walk(seek->side);
	Landing		landing = {0};
	bool		repeats = false;

	while (!repeats && qlog_dead_next_letters(walk))
	{
		for (uint32 i = 0; i < walk->n && !repeats; i++)
			repeats = back_repeats(seek, &walk->letters[i], &landing);
	}
	pfree(walk);
	return repeats;
}

/* Does it repeat one that the transaction redrives? The group would get both copies. */
static bool
back_repeats_redriven(const Seek *seek)
{
	Landing		landing = {0};

	for (uint32 number = 0; qlog_stage.ntaken > 0 && number < qlog_stage.nops; number++)
	{
		QcEffect	effect;

		if (qlog_stage_op(number)->effect != QC_EFFECT_REDRIVE)
			continue;
		effect = qlog_definitions_decode(number);
		for (uint32 i = 0; effect.u.redrive.side == seek->side && i < effect.nitems; i++)
		{
			QcRedriveItem range;
			QlogDeadLetter letter;

			qc_effect_item(&effect, i, &range);
			for (uint64 position = range.first; position < range.first + range.count; position++)
			{
				CHECK_FOR_INTERRUPTS();
				if (qlog_dead_find_committed(seek->side, position, &letter) && back_repeats(seek, &letter, &landing))
					return true;
			}
		}
	}
	return false;
}

/* Set the ids. Returns false if the seek was rolled back, or its group is gone. */
static bool
back_resolve(Seek *seek)
{
	QcEffect	effect;
	QcSeekItem	item = {0};
	const QcGroup *group;

	if (seek->op >= qlog_stage.nops || qlog_stage_op(seek->op)->effect != QC_EFFECT_SEEK)
		return false;
	effect = qlog_definitions_decode(seek->op);
	if (effect.nitems > 0)
		qc_effect_item(&effect, 0, &item);
	seek->queue = effect.u.seek.queue;
	seek->partition = item.partition;
	qlog_lock_state_shared();
	group = qlog_group_in_state(seek->queue, seek->group_name);
	if (group != NULL)
	{
		seek->group = group->id;
		seek->side = group->dead_partition;
	}
	qlog_unlock_state();
	return group != NULL;
}

/*
 * Keep other transactions from calling a purge until this one ends. One that is open would remove what the seek makes ready. Most
 * end at once, but a seek that waited without a limit would hang a client that has both connections.
 */
static void
back_exclude_purges(const Seek *seek)
{
	LOCKTAG		tag = qlog_tag_purge_calls(seek->queue);

	for (int waited_ms = 0;; waited_ms += PURGE_POLL_MS)
	{
		(void) LockAcquire(&tag, ShareLock, false, false);
		if (!qlog_open_calls_other_purges(seek->queue, seek->partition))
			return;
		LockRelease(&tag, ShareLock, false);
		if (waited_ms >= DeadlockTimeout)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot seek in queue \"%.*s\" while another transaction purges it", QLOG_NAME(seek->queue_name)),
					 errdetail("That purge would remove the messages that the seek makes ready, also those that were leased or postponed at its call."),
					 errhint("Repeat the seek when that transaction has ended.")));
		qlog_pause(PURGE_POLL_MS, QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogOtherCommit"));
	}
}

static void
back_check(const Seek *seek)
{
	Removed		removed = back_count_removed(seek);

	if (removed.is_asked_for || (removed.count > 0 && back_goes_back(seek)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg_plural("the seek back in queue \"%.*s\" would remove %llu unfinished message",
							   "the seek back in queue \"%.*s\" would remove %llu unfinished messages",
							   removed.count, QLOG_NAME(seek->queue_name), (unsigned long long) removed.count),
				 errdetail("A seek ends the group's leased, retrying and postponed messages. It does not deliver those again that lie before its target, or that a purge has kept."),
				 errhint("Let the group finish them first. To discard them, pass force => true, and any partition by name.")));
	if (seek->side != 0 && (back_repeats_kept(seek) || back_repeats_redriven(seek)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the seek back in queue \"%.*s\" would deliver the message of a dead letter again", QLOG_NAME(seek->queue_name)),
				 errdetail("With a redrive of the dead letter, the job would run twice."),
				 errhint("Remove the dead letters in the same transaction, with queue_purge_dead(%s, %s). "
						 "To keep them, pass force => true, and any partition by name.",
						 quote_literal_cstr(pnstrdup(seek->queue_name.text, seek->queue_name.len)),
						 quote_literal_cstr(pnstrdup(seek->group_name.text, seek->group_name.len)))));
}

void
qlog_seek_back_check(void)
{
	for (uint32 i = 0; i < nseeks; i++)
	{
		if (!back_resolve(&seeks[i]))
			continue;
		back_exclude_purges(&seeks[i]);
		back_check(&seeks[i]);
	}
}
