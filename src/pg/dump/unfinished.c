/*
 * unfinished.c
 *		Judging the messages of one record (unfinished.h).
 *
 * A message in a partition counts once for each group that has not finished it. If a queue has no group, or if a group's
 * lag is only an estimate, each message that the queue keeps counts instead.
 */
#include "pg/dump/unfinished.h"

#include "pg/base/times.h"
#include "pg/group/failure.h"
#include "pg/group/progress.h"
#include "pg/shared/shmem.h"

#include "core/checkpoint/rouse.h"
#include "core/delivery/attempt.h"
#include "core/delivery/flight.h"
#include "core/delivery/letters.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/standing.h"
#include "core/state/clock.h"
#include "core/state/dedup.h"
#include "core/state/range.h"
#include "core/state/reason.h"

/* What the state says about one message. Each kind of partition uses its own fields. */
typedef struct Fact
{
	bool		is_unfinished;
	bool		holds_id;		/* even if it is finished, as long as its window lasts */
	QlogName	partition;		/* or, for a dead letter, that of its frame */

	uint64		waiting;		/* a bit for each group that has not finished it */
	int			ndeliveries;
	QlogDumpDelivery *deliveries;

	const QcSideItem *item;		/* a copy of a delayed message's item, or of a letter's note */
} Fact;

/* The facts about one record, and how far its rows have been written. */
struct QlogRecordFacts
{
	uint32		nwritten;		/* messages that have been passed */
	QcReader	frames;			/* of the others, once the first has been passed */
	uint8		side;			/* of the partition */
	int			ngroups;
	QlogName	groups[QC_GROUPS_MAX];	/* for dead letters, only their own group */
	Fact		of_message[FLEXIBLE_ARRAY_MEMBER];
};

StaticAssertDecl(QC_GROUPS_MAX <= 64, "each group needs a bit");

/* One record under examination. */
typedef struct RecordWalk
{
	QlogUnfinished *search;
	const QcQueue *queue;
	const QcPartition *partition;
	QlogName	partition_name;
	uint64		position;		/* of the current message */

	/* Only for an ordinary partition. */
	uint64		start;			/* the lowest position that it keeps */
	int			ngroups;
	const QcGroup *groups[QC_GROUPS_MAX];
	QlogGroupProgress progress[QC_GROUPS_MAX];
} RecordWalk;

/* Return the queue's next live group, or its first one after NULL. */
static const QcGroup *
unfinished_next_group(QcState *st, const QcQueue *queue, const QcGroup *after)
{
	const QcGroup *group = QC_AT(st, QcGroup, after == NULL ? queue->groups : after->next);

	while (group != NULL && group->state != QC_GROUP_LIVE)
		group = QC_AT(st, QcGroup, group->next);
	return group;
}

QlogUnfinished
qlog_unfinished_begin(QcState *st, const QlogDumpRange *range, const QcQueue *queue)
{
	QlogUnfinished search = {.st = st, .range = range, .id = queue->id, .log = queue->log_id, .is_damaged = queue->damaged};
	uint64		count = queue->delayed + (queue->ngroups == 0 ? queue->visible : 0);

	for (const QcGroup *group = unfinished_next_group(st, queue, NULL); group != NULL; group = unfinished_next_group(st, queue, group))
	{
		const QcPartition *letters = group->dead_partition == 0 ? NULL : qc_partition_by_id(st, group->dead_partition);

		count += qc_group_estimates(group) ? queue->visible + group->nleased + group->nwaiting : qc_group_lag(group);
		count += letters == NULL ? 0 : letters->visible;
	}
	search.missing = (int64) count;
	search.dedup_since = qc_dedup_outlives_since(st, queue, qlog_now());
	return search;
}

/* ---- copying the facts ---- */

static QlogName
unfinished_copy_name(QlogName name)
{
	return (QlogName) {name.len == 0 ? "" : pnstrdup(name.text, name.len), name.len};
}

/*
 * Make a partition resident. In the shared state that would displace the partitions which are in use, so it is done
 * only for a dump that cannot have a private state. It releases the lock for a while.
 */
static QcStatus
unfinished_rouse(const QlogUnfinished *search, uint64 id, QcError *err)
{
	QcStatus	status;

	if (search->st != qlog_state)
		return qc_rouse_id(search->st, id, err);
	if (qc_resident_by_id(search->st, id) != NULL || qc_partition_queue(search->st, id) == NULL)
		return QC_OK;
	if (search->range->gap == QLOG_GAP_NONE)
		return QC_RETRY;
	status = qc_rouse_id(search->st, id, err);
	return qlog_dump_is_unchanged(search->range) ? status : QC_RETRY;
}

/* Note how far each group has come in the record's partition. Returns false if the record yields no row. */
static bool
unfinished_note_progress(RecordWalk *walk, const QcRecord *record)
{
	QcState    *st = walk->search->st;
	int64		dedup_since = walk->search->dedup_since;
	bool		counts = walk->queue->ngroups == 0 || (dedup_since != 0 && record->created_at >= dedup_since);

	walk->start = qlog_group_progress_in(st, NULL, walk->partition).fetch;
	for (const QcGroup *group = unfinished_next_group(st, walk->queue, NULL); group != NULL; group = unfinished_next_group(st, walk->queue, group))
	{
		QlogGroupProgress progress = qlog_group_progress_in(st, group, walk->partition);

		/* A group that starts at a time has passed all messages of an older record. */
		if (progress.by_time && qc_clock_told(st, record->created_at, qlog_now()) < progress.time)
			progress.fetch = record->first + record->count;
		counts |= qc_group_estimates(group) || progress.first < record->first + record->count;
		walk->groups[walk->ngroups] = group;
		walk->progress[walk->ngroups++] = progress;
	}
	return counts;
}

/* Note the group whose dead letters the record has. Returns false if it is gone. */
static bool
unfinished_note_letters(RecordWalk *walk)
{
	const QcGroup *group = unfinished_next_group(walk->search->st, walk->queue, NULL);

	while (group != NULL && group->dead_partition != walk->partition->id)
		group = unfinished_next_group(walk->search->st, walk->queue, group);
	if (group != NULL)
		walk->groups[walk->ngroups++] = group;
	return group != NULL;
}

/* Return a group's flight of the current message, unless it has none or a purge has removed it. */
static const QcFlight *
unfinished_find_flight(const RecordWalk *walk, const QlogGroupProgress *progress)
{
	const QcFlight *flight;

	if (progress->cursor == NULL || walk->position >= progress->fetch)
		return NULL;
	flight = qc_cursor_flight(walk->search->st, progress->cursor, walk->position);
	return flight != NULL && progress->stale && !qc_flight_outlives_purge(walk->search->st, flight) ? NULL : flight;
}

/* Add that a group has been given the message, and has finished it unless there is a flight. */
static void
unfinished_add_delivery(const RecordWalk *walk, QlogName group, const QcFlight *flight, Fact *fact)
{
	QlogDumpDelivery *delivery;

	if (fact->deliveries == NULL)
		fact->deliveries = palloc(walk->ngroups * sizeof(QlogDumpDelivery));
	delivery = &fact->deliveries[fact->ndeliveries++];
	*delivery = (QlogDumpDelivery) {.group = group, .is_done = flight == NULL};
	if (flight == NULL)
		return;
	delivery->flight = *flight;
	delivery->reason_key = qc_flight_reason(walk->search->st, flight);
	if (walk->search->keeps_leases && flight->state == QC_FLIGHT_LEASED)
	{
		const QcLease *lease = QC_AT(walk->search->st, QcLease, flight->lease);

		delivery->hidden_until = lease->leased_at + lease->lease_us;
	}
}

/* Judge a message in an ordinary partition. */
static void
unfinished_judge_ready(const RecordWalk *walk, const QlogName *groups, Fact *fact)
{
	QlogUnfinished *search = walk->search;
	bool		is_kept = walk->position >= walk->start && qc_skip_aborted(search->st, walk->partition, walk->position) == walk->position;

	fact->partition = walk->partition_name;
	fact->holds_id = search->dedup_since != 0 && !qc_range_undone(search->st, walk->partition, walk->position);
	fact->is_unfinished = is_kept && walk->ngroups == 0;
	search->missing -= fact->is_unfinished;
	for (int i = 0; i < walk->ngroups; i++)
	{
		const QcFlight *flight = unfinished_find_flight(walk, &walk->progress[i]);
		bool		is_undelivered = is_kept && walk->position >= walk->progress[i].fetch;

		if (qc_group_estimates(walk->groups[i]))
			search->missing -= is_kept + (flight != NULL && flight->state != QC_FLIGHT_RETRY);
		else
			search->missing -= is_undelivered || flight != NULL;

		/* A leased message that was replaced or removed meanwhile is never delivered again. */
		if (flight != NULL && flight->state == QC_FLIGHT_LEASED && qc_flight_is_withdrawn(search->st, flight))
			flight = NULL;
		if (is_undelivered || flight != NULL)
			fact->waiting |= UINT64CONST(1) << i;
		if (!is_undelivered)
			unfinished_add_delivery(walk, groups[i], flight, fact);
	}
	fact->is_unfinished |= fact->waiting != 0;
}

/* Judge a delayed message or a dead letter. Side queues never sleep, so walk->partition stays valid. */
static QcStatus
unfinished_judge_aside(const RecordWalk *walk, Fact *fact, QcError *err)
{
	QcState    *st = walk->search->st;
	const QcSideItem *item = qc_side_find(st, walk->partition, walk->position);
	const QcPartition *target;
	QcStatus	status;

	if (walk->partition->side == QC_SIDE_DELAY)
		fact->is_unfinished = item != NULL && item->state == QC_SIDE_ITEM_LIVE;
	else
		fact->is_unfinished = qc_letters_has(st, walk->partition, walk->position);
	walk->search->missing -= fact->is_unfinished;
	if (!fact->is_unfinished || item == NULL)
		return QC_OK;
	fact->item = memcpy(palloc(sizeof(QcSideItem)), item, sizeof(QcSideItem));
	status = unfinished_rouse(walk->search, fact->item->target, err);
	target = status == QC_OK ? qc_partition_by_id(st, fact->item->target) : NULL;
	if (target != NULL)
		fact->partition = unfinished_copy_name(QLOG_NAME_IN(st, target));
	return status;
}

QcStatus
qlog_unfinished_judge(QlogUnfinished *search, const QcRecord *record, QlogRecordFacts **facts, QcError *err)
{
	RecordWalk	walk;
	QcStatus	status = unfinished_rouse(search, record->partition, err);
	uint8		side;

	*facts = NULL;
	if (status != QC_OK)
		return status;
	walk.search = search;
	walk.partition = qc_partition_by_id(search->st, record->partition);
	walk.queue = QC_AT(search->st, QcQueue, walk.partition->queue);
	walk.start = 0;
	walk.ngroups = 0;
	side = walk.partition->side;
	if (side == QC_SIDE_NONE ? !unfinished_note_progress(&walk, record) : side != QC_SIDE_DELAY && !unfinished_note_letters(&walk))
		return QC_OK;
	if (side == QC_SIDE_NONE)
		walk.partition_name = unfinished_copy_name(QLOG_NAME_IN(search->st, walk.partition));
	*facts = palloc(sizeof(QlogRecordFacts) + record->count * sizeof(Fact));
	(*facts)->nwritten = 0;
	(*facts)->side = side;
	(*facts)->ngroups = walk.ngroups;
	for (int i = 0; i < walk.ngroups; i++)
		(*facts)->groups[i] = unfinished_copy_name(QLOG_NAME_IN(search->st, walk.groups[i]));
	for (uint32 i = 0; status == QC_OK && i < record->count; i++)
	{
		Fact	   *fact = &(*facts)->of_message[i];

		*fact = (Fact) {0};
		walk.position = record->first + i;
		if (side == QC_SIDE_NONE)
			unfinished_judge_ready(&walk, (*facts)->groups, fact);
		else
			status = unfinished_judge_aside(&walk, fact, err);
	}
	return status;
}

QcStatus
qlog_unfinished_read_reasons(const QlogUnfinished *search, const QcRecord *record, QlogRecordFacts *facts, bool *has_any, QcError *err)
{
	QcStatus	status = QC_OK;

	for (const Fact *fact = facts->of_message; fact < facts->of_message + record->count; fact++)
	{
		for (int i = 0; i < fact->ndeliveries && status == QC_OK; i++)
		{
			QlogDumpDelivery *delivery = &fact->deliveries[i];

			if (delivery->reason_key == 0)
				continue;
			*has_any = true;
			status = qlog_failure_read_reason(search->st, delivery->reason_key, &delivery->reason, err);
		}
	}
	return status;
}

/* ---- writing the rows ---- */

/* Is the message meant for one of the groups that have not finished it? A queue without groups needs all that it keeps. */
static bool
unfinished_is_needed(const QlogRecordFacts *facts, const Fact *fact, const QcMessage *frame)
{
	for (int i = 0; i < facts->ngroups; i++)
	{
		if ((fact->waiting >> i & 1) != 0 && qc_message_is_for(frame, facts->groups[i].text, facts->groups[i].len))
			return true;
	}
	return facts->ngroups == 0;
}

static void
unfinished_write_letter(QlogDumpRows *rows, QlogDumpMessage *message, const QcSideItem *note, QlogName group)
{
	QcMessage  *frame = &message->frame;

	/* A note has the origin of a letter whose frame lacks it (core/delivery/letters.h). */
	if (note != NULL)
	{
		frame->origin = note->origin;
		frame->deliveries = note->attempt;
		frame->cause = note->reason;
	}
	if (frame->flags & QC_FRAME_DEAD)
		message->partition = (QlogName) {(const char *) frame->partition, frame->partition_len};
	qlog_write_dead_row(rows, message, group);
}

/* Begin to read the frames of a record, which are unpacked into the current memory context if necessary. */
static QcStatus
unfinished_open_frames(const QcRecord *record, QcReader *frames, QcError *err)
{
	size_t		size;
	uint8	   *raw;
	QcStatus	status;

	qc_reader_init(frames, record->payload, record->payload_len);
	if (!record->compressed)
		return QC_OK;
	status = qc_record_raw_size(record, &size, err);
	if (status != QC_OK)
		return status;
	raw = palloc_extended(size, MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
	if (raw == NULL)
		return qc_error_no_memory(err);
	qc_reader_init(frames, raw, size);
	return qc_record_unpack(record, raw, size, err);
}

QcStatus
qlog_unfinished_write(QlogUnfinished *search, const QcRecord *record, QlogRecordFacts *facts, QlogDumpRows *rows, QcError *err)
{
	QlogDumpMessage message = {.queue = search->name, .created_at = record->created_at};
	QcStatus	status = facts->nwritten == 0 ? unfinished_open_frames(record, &facts->frames, err) : QC_OK;

	while (status == QC_OK && facts->nwritten < record->count)
	{
		const Fact *fact = &facts->of_message[facts->nwritten];

		if (qlog_batch_is_full(rows))
			return QC_RETRY;
		facts->nwritten++;
		status = qc_frame_get(&facts->frames, &message.frame, err);
		if (status != QC_OK)
			break;
		message.partition = fact->partition;
		if (!fact->is_unfinished || (facts->side == QC_SIDE_NONE && !unfinished_is_needed(facts, fact, &message.frame)))
		{
			if (fact->holds_id && message.frame.dedup_len > 0 && qc_dedup_time(message.frame.id, record->created_at) >= search->dedup_since)
				qlog_write_dedup_row(rows, &message);
			continue;
		}
		message.ordinal = ++search->nrows;
		if (facts->side == QC_SIDE_NONE)
			qlog_write_ready_row(rows, &message, fact->deliveries, fact->ndeliveries);
		else if (facts->side == QC_SIDE_DELAY)
			qlog_write_delayed_row(rows, &message, (int64) fact->item->origin);
		else
			unfinished_write_letter(rows, &message, fact->item, facts->groups[0]);
	}
	return status;
}
