/*
 * texts.c
 *		Carrying on the texts that are still needed (texts.h).
 *
 * A crash may make the sweeper carry a text on twice. Readers do not mind, and the next pass does not either.
 */
#include "pg/past/texts.h"

#include "access/xact.h"
#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/catalog/list.h"
#include "pg/group/copies.h"
#include "pg/past/filing.h"
#include "pg/past/summary.h"
#include "pg/shared/shmem.h"

#include "core/delivery/view.h"

#define EARLY_SHARE 32			/* of its lifetime, by which a file goes early, so that the work
								 * ends in time */
#define SLICE_US	(USECS_PER_SEC / 10)
#define COST_FACTOR 10			/* with a short lifetime, the passes take at most a tenth of the
								 * time */

/* One slice. */
typedef struct Carrying
{
	int64		horizon;
	MemoryContext context;		/* of the caller, in which the blocks wait */
	uint64		past_id;		/* of the previous row */
	uint64		queue;			/* that has this id now, or 0 if it has no job that could need a
								 * text */
	uint64		log;
} Carrying;

/* The pass under way. */
static uint64 file_number;
static uint32 next_block;
static int64 spent_us;
static int64 resting_until;		/* on the wall clock */

static QcPastFile *
texts_oldest_file(const QlogDraft *draft)
{
	for (QcPastFile *file = draft->inventory->files; file < draft->inventory->files + draft->inventory->nfiles; file++)
	{
		if (file->series == QC_SERIES_TEXTS)
			return file;
	}
	return NULL;
}

/* A time far in the future comes from a clock that was wrong, and must not keep the texts. */
int64
qlog_texts_due(const QlogDraft *draft)
{
	const QcPastFile *file = texts_oldest_file(draft);
	int64		lifetime = qlog_past_text_lifetime();
	int64		due;

	if (file == NULL)
		return PG_INT64_MAX;
	if (file->number == file_number || file->opened_at > draft->now + lifetime)
		return draft->now;
	due = file->opened_at + lifetime - lifetime / EARLY_SHARE;
	return lifetime < USECS_PER_HOUR ? Max(due, resting_until) : due;
}

/* QlogQueueFilter: does the queue carry on the history with the id at context? */
static bool
texts_is_successor(const QcQueue *queue, const void *context)
{
	return qc_options_past_id(&queue->options, queue->id) == *(const uint64 *) context;
}

/* Note a queue, unless it is gone or all its jobs are finished. Returns whether it exists. Takes the state lock, shared. */
static bool
texts_look_at_queue(Carrying *carrying, uint64 id)
{
	const QcQueue *queue;
	bool		exists;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	exists = queue != NULL && queue->state != QC_QUEUE_DEAD;
	if (exists && qc_view_depth(qlog_state, queue) + queue->delayed + queue->dead + queue->unsettled_bytes > 0)
	{
		carrying->queue = id;
		carrying->log = queue->log_id;
	}
	qlog_unlock_state();
	return exists;
}

static void
texts_find_queue(Carrying *carrying, uint64 past_id)
{
	uint64	   *ids;
	uint32		n;

	carrying->past_id = past_id;
	carrying->queue = 0;
	if (texts_look_at_queue(carrying, past_id))
		return;
	ids = qlog_list_where(texts_is_successor, &past_id, &n);
	if (n > 0)
		(void) texts_look_at_queue(carrying, ids[0]);
}

static bool
texts_has_holder(const Carrying *carrying, const uint8 *id)
{
	List	   *copies = qlog_copies(carrying->queue, carrying->log, id);
	bool		has_holder = false;

	for (int i = 0; i < list_length(copies); i++)
	{
		const QlogCopy *copy = list_nth(copies, i);

		has_holder |= copy->n > 0 || copy->arrival == QLOG_UNDECIDED;
	}
	list_free_deep(copies);
	return has_holder;
}

/* Is the job of a row unfinished or dead? If a damaged file of its queue leaves that open, it counts as such. */
static bool
texts_is_needed(Carrying *carrying, const QcPastRow *row)
{
	volatile bool is_needed = true;

	if (row->queue != carrying->past_id)
		texts_find_queue(carrying, row->queue);
	if (carrying->queue == 0)
		return false;
	PG_TRY();
	{
		MemoryContextSwitchTo(CurTransactionContext);
		is_needed = texts_has_holder(carrying, row->id);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(carrying->context);
		FlushErrorState();
		AbortCurrentTransaction();
		StartTransactionCommand();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(carrying->context);
	return is_needed;
}

/* QcPastVisitor: carry a row on if its text is needed. */
static void
texts_carry_row(void *context, const QcPastRow *row)
{
	Carrying   *carrying = context;
	QcPastRow	copy = *row;

	copy.continues = false;
	if (row->at >= carrying->horizon && texts_is_needed(carrying, row))
		qlog_filing_add(QC_SERIES_TEXTS, &copy);
}

/* Carry on the next blocks of a file, for a short time. Returns true after the last. */
static bool
texts_carry_slice(QlogDraft *draft, const QcPastFile *file)
{
	Carrying	carrying = {.horizon = qlog_past_horizon(), .context = CurrentMemoryContext};
	QlogFiled	filed = qlog_filed_read(file, 0);
	int64		began = qlog_monotonic();

	StartTransactionCommand();
	MemoryContextSwitchTo(carrying.context);
	while (next_block < filed.nblocks && qlog_monotonic() - began < SLICE_US)
		qlog_filed_visit(&filed, next_block++, texts_carry_row, &carrying);
	CommitTransactionCommand();
	MemoryContextSwitchTo(carrying.context);
	qlog_filed_end(&filed, draft->inventory);
	(void) qlog_filing_write(draft, 0);
	spent_us += qlog_monotonic() - began;
	return next_block >= filed.nblocks;
}

/* Erasure comes first: if the disk takes no writes, the file goes without its texts being carried on. */
void
qlog_texts_carry(QlogDraft *draft)
{
	QcPastFile *file = texts_oldest_file(draft);

	if (file->number != file_number)
	{
		file_number = file->number;
		next_block = 0;
		spent_us = 0;
	}
	if (!file->is_closed)
		qlog_summary_close(draft, file);
	if (draft->may_write && !texts_carry_slice(draft, file))
		return;
	qlog_draft_remove_file(draft, file_number);
	resting_until = qlog_now() + COST_FACTOR * spent_us;
}
