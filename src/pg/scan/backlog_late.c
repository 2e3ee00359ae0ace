/*
 * backlog_late.c
 *		Finding the messages that have moved during a scan (backlog_late.h).
 */
#include "pg/scan/backlog_late.h"

#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"
#include "pg/xact/paged.h"

#include "core/format/number.h"
#include "core/state/log.h"

#define BATCH 32768				/* messages that are compared with the returned ones in one pass */

/* Positions to look at, with their record if that is known. */
typedef struct Span
{
	uint64		partition;
	uint64		first;
	uint64		end;
	QcLocation	location;
} Span;

/* A row that the scan has returned. */
typedef struct Returned
{
	uint8		id[QC_ID_SIZE];
	uint8		group;
} Returned;

/* A message that the walk may have missed. */
typedef struct Candidate
{
	uint8		id[QC_ID_SIZE]; /* the key */
	QlogLocation loc;
	bool		several;		/* it has been met in other places too */
	uint64		returned;
} Candidate;

/* Every move changes one of these sums over the side queues. */
typedef struct Sides
{
	uint64		arrivals;
	uint64		messages;
} Sides;

/* The state of one scan. */
struct QlogLate
{
	const QlogQueue *queue;
	MemoryContext memory;
	QlogPaged	spans;
	uint64		nspans;
	QlogPaged	returned;
	uint64		nreturned;

	/* The beginning of the scan. */
	uint64		settled;		/* so were all entries of the queue up to this seq */
	uint64		seq;			/* the newest entry */
	int64		began;
	uint64		file;			/* the end of the log */
	uint64		tail;
	Sides		sides;

	/* After the walk. */
	bool		ended;
	uint64		next_span;
	Span		span;			/* what is left of the current one */
	MemoryContext batch_memory;
	List	   *batch;			/* of Candidate */
	int			next;
};

/* Note the side queues of a queue in `sides`, which has room for all, and return their number. The caller holds the state lock. */
static uint32
late_list_sides(const QcQueue *queue, const QcPartition **sides)
{
	uint32		n = 0;

	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return 0;
	sides[n] = qc_resident_by_id(qlog_state, queue->delay_partition);
	n += sides[n] != NULL;
	for (const QcGroup *group = QC_AT(qlog_state, QcGroup, queue->groups); group != NULL && n <= QC_GROUPS_MAX;
		 group = QC_AT(qlog_state, QcGroup, group->next))
	{
		sides[n] = qc_resident_by_id(qlog_state, group->dead_partition);
		n += sides[n] != NULL;
	}
	return n;
}

/* The caller holds the state lock. */
static Sides
late_sum_sides(const QcQueue *queue)
{
	const QcPartition *list[QC_GROUPS_MAX + 1];
	uint32		n = late_list_sides(queue, list);
	Sides		sides = {.messages = n == 0 ? 0 : queue->delayed + queue->dead};

	while (n-- > 0)
		sides.arrivals += list[n]->next;
	return sides;
}

/* May a message have moved since the scan began? Takes the state lock, shared. */
static bool
late_has_moves(const QlogLate *late)
{
	Sides		now;

	qlog_lock_state_shared();
	now = late_sum_sides(qc_queue_by_id(qlog_state, late->queue->id));
	qlog_unlock_state();
	return now.arrivals != late->sides.arrivals || now.messages != late->sides.messages;
}

/*
 * Remember a range of positions in a partition, whose messages are to be looked at when the scan
 * ends. late->spans may spill to a file, and the argument `true` says that we write to the
 * element.
 */
static void
late_add_span(QlogLate *late, const Span *span)
{
	*(Span *) qlog_paged_at(&late->spans, sizeof(Span), late->nspans, true) = *span;
	late->nspans++;
}

void
qlog_late_add(QlogLate *late, uint64 partition, uint64 first, uint64 end)
{
	Span		span = {.partition = partition, .first = first, .end = end};

	if (first < end)
		late_add_span(late, &span);
}

QlogLate *
qlog_late_begin(const QlogQueue *queue)
{
	QlogLate   *late = palloc0(sizeof(QlogLate));
	const QcPartition *sides[QC_GROUPS_MAX + 1];
	Span		unsettled[QC_GROUPS_MAX + 1];
	const QcQueue *found;
	const QcUnsettled *oldest;
	const QcLog *log;
	uint32		n;

	late->queue = queue;
	late->memory = CurrentMemoryContext;
	late->spans.scan_memory = late->memory;
	late->returned.scan_memory = late->memory;
	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue->id);
	oldest = QC_AT(qlog_state, QcUnsettled, qlog_state->unsettled.head);
	log = qc_log_by_id(qlog_state, queue->log);
	late->seq = qlog_state->seq;
	late->settled = found != NULL && found->nappending > 0 && oldest != NULL ? oldest->seq - 1 : late->seq;
	late->file = log == NULL ? 0 : log->file;
	late->tail = log == NULL ? 0 : log->tail;
	late->sides = late_sum_sides(found);
	n = late_list_sides(found, sides);
	for (uint32 i = 0; i < n; i++)
		unsettled[i] = (Span) {.partition = sides[i]->id, .first = sides[i]->stable, .end = sides[i]->next};
	qlog_unlock_state();
	late->began = qlog_now();
	for (uint32 i = 0; i < n; i++)
		qlog_late_add(late, unsettled[i].partition, unsettled[i].first, unsettled[i].end);
	return late;
}

/* An entry that is younger than the scan lies in the part of the log that is read at the end. */
bool
qlog_late_defers(QlogLate *late, const QlogLocation *loc, uint64 seq)
{
	if (seq > late->settled && seq <= late->seq)
		qlog_late_add(late, loc->partition, loc->position, loc->position + 1);
	return seq > late->settled;
}

void
qlog_late_returned(QlogLate *late, const uint8 *id, uint8 group)
{
	Returned   *returned = qlog_paged_at(&late->returned, sizeof(Returned), late->nreturned, true);

	memcpy(returned->id, id, QC_ID_SIZE);
	returned->group = group;
	late->nreturned++;
}

/* Add the records that the log has gained since the scan began. None is read here, because that could disturb the walk over the files. */
static void
late_add_records(QlogLate *late)
{
	QcReadWalk	walk = {.log = late->queue->log, .file = late->file, .since = PG_INT64_MIN};
	const QcLog *log;
	uint64		seq;
	Span		span;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, late->queue->log);
	walk.last_file = log == NULL ? 0 : log->file;
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (walk.last_file == 0)
		return;
	qlog_write(seq);
	while (qlog_fetch_walk(&walk, &span.partition, &span.location))
	{
		CHECK_FOR_INTERRUPTS();

		/*
		 * Only the active file is sure to keep its offsets, since reclaim may rewrite a closed
		 * one.
		 */
		if (walk.last_file == late->file && span.location.position < late->tail)
			continue;
		span.first = span.location.first;
		span.end = span.first + span.location.count;
		late_add_span(late, &span);
	}
}

/* Read the id of the message at a place. Returns false if the scan need not look for it. */
static bool
late_read_id(const QlogLate *late, const QlogLocation *loc, bool from_log, uint8 *id)
{
	QlogCopy	copy;
	QcMessage	message;
	int64		created_at;

	qlog_copy_init(&copy, late->queue->id, loc->partition, loc->position, id);
	copy.loc.location = loc->location;
	if (!qlog_copy_look(&copy))
		return false;

	/* Until a move commits, the message is in its old place, where the walk has met it. */
	if (copy.arrival == QLOG_UNDECIDED ? !qlog_copy_is_in_transit(&copy) : copy.n == 0 && !late_has_moves(late))
		return false;
	if (!qlog_fetch_if_there(&copy.loc, &message, &created_at))
		return false;
	memcpy(id, message.id, QC_ID_SIZE);
	if (qlog_fetch_seq() <= late->seq)
		return !from_log;

	/*
	 * A message that was pushed during the scan has an id of that time. One from the future tells
	 * nothing.
	 */
	return qc_id_micros(id) <= late->began || qc_id_micros(id) > created_at;
}

/* Note in the batch which of its rows the scan has returned. */
static void
late_mark_returned(QlogLate *late, HTAB *batch)
{
	for (uint64 i = 0; i < late->nreturned; i++)
	{
		const Returned *returned = qlog_paged_at(&late->returned, sizeof(Returned), i, false);
		Candidate  *candidate = hash_search(batch, returned->id, HASH_FIND, NULL);

		CHECK_FOR_INTERRUPTS();
		if (candidate != NULL)
			candidate->returned |= returned->group == QLOG_LATE_ALL_GROUPS ? PG_UINT64_MAX : UINT64CONST(1) << returned->group;
	}
}

/* Replace the batch by the next messages of the spans, in their order. */
static void
late_fill_batch(QlogLate *late)
{
	HASHCTL		control = {.keysize = QC_ID_SIZE, .entrysize = sizeof(Candidate), .hcxt = late->batch_memory};
	MemoryContext caller = MemoryContextSwitchTo(late->batch_memory);
	HTAB	   *batch;

	MemoryContextReset(late->batch_memory);
	batch = hash_create("qlog late messages", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	late->batch = NIL;
	late->next = 0;
	while (list_length(late->batch) < BATCH && (late->span.first < late->span.end || late->next_span < late->nspans))
	{
		uint8		id[QC_ID_SIZE] = {0};
		QlogLocation loc;
		Candidate  *candidate;
		bool		found;

		CHECK_FOR_INTERRUPTS();
		if (late->span.first == late->span.end)
			late->span = *(const Span *) qlog_paged_at(&late->spans, sizeof(Span), late->next_span++, false);
		loc = (QlogLocation) {.partition = late->span.partition, .position = late->span.first++, .location = late->span.location};
		if (!late_read_id(late, &loc, loc.location.file != 0, id))
			continue;
		candidate = hash_search(batch, id, HASH_ENTER, &found);
		candidate->several = found && (candidate->several || candidate->loc.partition != loc.partition || candidate->loc.position != loc.position);
		candidate->loc = loc;
		candidate->returned = 0;
		if (!found)
			late->batch = lappend(late->batch, candidate);
	}
	if (late->batch != NIL)
		late_mark_returned(late, batch);
	MemoryContextSwitchTo(caller);
}

List *
qlog_late_next(QlogLate *late, uint64 *returned)
{
	if (!late->ended)
	{
		late->ended = true;
		if (late_has_moves(late))
			late_add_records(late);
		else if (late->nspans > 0)
			qlog_write(qlog_newest_seq());
		if (late->nspans > 0)
			late->batch_memory = AllocSetContextCreate(late->memory, "qlog late messages", ALLOCSET_DEFAULT_SIZES);
	}
	while (late->next < list_length(late->batch) || late->span.first < late->span.end || late->next_span < late->nspans)
	{
		const Candidate *candidate;
		QlogCopy   *copy;
		List	   *copies;

		if (late->next == list_length(late->batch))
		{
			late_fill_batch(late);
			continue;
		}
		candidate = list_nth(late->batch, late->next++);
		*returned = candidate->returned;
		copy = palloc(sizeof(QlogCopy));
		qlog_copy_init(copy, late->queue->id, candidate->loc.partition, candidate->loc.position, candidate->id);
		(void) qlog_copy_look(copy);

		/*
		 * A search may have to index the log first, so it is only for a message that can be
		 * elsewhere.
		 */
		if (copy->arrival != QLOG_UNDECIDED && !candidate->several && !late_has_moves(late))
			return list_make1(copy);
		pfree(copy);
		if ((copies = qlog_copies(late->queue->id, late->queue->log, candidate->id)) != NIL)
			return copies;
	}
	return NIL;
}
