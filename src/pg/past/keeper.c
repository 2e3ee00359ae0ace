/*
 * keeper.c
 *		Deciding which work on the history is due (keeper.h).
 */
#include "pg/past/keeper.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/open_files.h"
#include "pg/past/filing.h"
#include "pg/past/old_traces.h"
#include "pg/past/summary.h"
#include "pg/past/texts.h"
#include "pg/shared/shmem.h"

#define FILING_DELAY_US		USECS_PER_SEC	/* the longest wait of a row for its block to fill */
#define COUNTING_PAUSE_US	(2 * USECS_PER_SEC) /* between two files of totals, each of which costs
												 * some syncs */
#define GAP_CHECK_US		(10 * USECS_PER_SEC)
#define IDLE_US				(60 * USECS_PER_SEC)

static void
keeper_log_failure(QlogDraft *draft)
{
	if (draft->err.code != QC_OK)
		qlog_report(LOG, &draft->err, "could not store the history of jobs");
}

/* QcPastVisitor: raise the id at context to that of a row's queue. */
static void
keeper_note_queue(void *context, const QcPastRow *row)
{
	uint64	   *highest = context;

	*highest = Max(*highest, row->queue);
}

/* Does a row name a queue whose id is yet to be given out? This reads all files. */
static bool
keeper_names_lost_queue(QcPastInventory *inventory)
{
	uint64		highest = 0;
	bool		is_lost;

	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
	{
		QlogFiled	filed = qlog_filed_read(file, 0);

		for (uint32 i = 0; file->series != QC_SERIES_TOTALS && i < filed.nblocks; i++)
			qlog_filed_visit(&filed, i, keeper_note_queue, &highest);
		qlog_filed_end(&filed, inventory);
	}
	qlog_lock_state_shared();
	is_lost = highest >= qlog_state->next_queue_id;
	qlog_unlock_state();
	return is_lost;
}

/*
 * A start that gives up work may forget a queue, although redo has written its rows. Another queue would get its id, and
 * show these rows to other roles. So the history begins anew.
 */
static void
keeper_forget_lost_queues(QlogDraft *draft)
{
	bool		gives_up = qlog_allow_gap || qlog_shared->refused_start.seq != 0;

	if (!gives_up || !keeper_names_lost_queue(draft->inventory))
		return;
	while (draft->inventory->nfiles > 0)
		qlog_draft_remove_file(draft, draft->inventory->files[0].number);
	qlog_draft_add_gap(draft, (QcPastGap) {QC_GAP_UNREADABLE, QC_PAST_ALL_QUEUES, PG_INT64_MIN, draft->now});
}

/* A server that has never had a history writes none yet. All before this start is then a gap, whatever has happened. */
void
qlog_keeper_start(void)
{
	QlogDraft	draft = qlog_draft_begin();
	QcPastInventory *inventory = draft.inventory;

	qlog_archive_set_own_from(inventory->last_number + 1);
	if (inventory->saved_at == 0)
	{
		inventory->gaps[0].until = draft.now;
		qlog_archive_show(inventory, 0);
	}
	else
	{
		if (!inventory->is_stopped)
			qc_past_inventory_add_gap(inventory, (QcPastGap) {QC_GAP_CRASH, QC_PAST_ALL_QUEUES, Min(inventory->filed_at, draft.now) - QLOG_PAST_DISORDER_US, draft.now}, -1);
		inventory->is_stopped = false;
		qlog_old_traces_undo(&draft);
		keeper_forget_lost_queues(&draft);
		draft.is_changed = true;
		qlog_draft_save(&draft);
		keeper_log_failure(&draft);
	}
	pfree(inventory);
}

/* Return the time at which the buffer is to be filed. A time in the future comes from a clock that was set back. */
static int64
keeper_filing_due(int64 now)
{
	QlogBufferFigures figures = qlog_buffer_figures();
	int64		first = qlog_buffer_first_time();

	if (first == PG_INT64_MAX)
		return first;
	return figures.head - figures.tail >= QLOG_BUFFER_WORTH_FILING || first > now + FILING_DELAY_US ? now : first + FILING_DELAY_US;
}

/* Store the gap of the rows that the buffer had no room for. */
static void
keeper_take_lost(QlogDraft *draft)
{
	QlogBufferFigures figures = qlog_buffer_figures();

	if (figures.lost.queues == 0)
		return;
	qlog_draft_add_gap(draft, figures.lost);
	qlog_draft_save(draft);
	qlog_buffer_forget_lost(&figures);
}

/* Count rows into the totals if that is due, and return when it will be. */
static int64
keeper_count(QlogDraft *draft)
{
	static int64 counted_at;

	if (!draft->may_write || !qlog_summary_is_due(draft))
		return PG_INT64_MAX;
	if (draft->now >= counted_at && draft->now < counted_at + COUNTING_PAUSE_US && !qlog_summary_is_urgent(draft))
		return counted_at + COUNTING_PAUSE_US;
	qlog_summary_count(draft);
	counted_at = draft->now;
	return PG_INT64_MAX;
}

/* A process that was ended alone may have taken that for the stop of the server. One that died may have left a conversion. */
static void
keeper_resume(QlogDraft *draft)
{
	draft->is_changed |= draft->inventory->is_stopped;
	draft->inventory->is_stopped = false;
	qlog_old_traces_undo(draft);
}

int64
qlog_keeper_step(QcError *err)
{
	QlogDraft	draft = qlog_draft_begin();
	int64		due = draft.now + IDLE_US;
	bool		could_write;

	qlog_files_catch_up();
	qlog_draft_measure(&draft);
	could_write = draft.may_write;
	keeper_resume(&draft);
	qlog_filing_close(&draft, false);
	if (qlog_filing_end_gap(&draft))
		due = draft.now + GAP_CHECK_US;
	if (keeper_filing_due(draft.now) <= draft.now)
	{
		qlog_filing_empty_buffer(&draft);
		keeper_take_lost(&draft);
	}
	due = Min(due, keeper_count(&draft));
	if (qlog_texts_due(&draft) <= draft.now)
		qlog_texts_carry(&draft);
	if (qlog_old_traces_convert(&draft))
		due = draft.now;
	qlog_draft_forget_old(&draft);
	qlog_draft_make_room(&draft, 0);
	qlog_draft_save(&draft);

	*err = draft.err;
	if (!could_write && err->code == QC_OK)
		err->code = QC_END;
	due = Min(due, qlog_texts_due(&draft));
	due = Min(due, keeper_filing_due(draft.now));
	if (draft.err.code != QC_OK)
		due = Min(due, draft.now + GAP_CHECK_US);
	return due <= draft.now ? 0 : (due - draft.now) / 1000 + 1;
}

static bool
keeper_has_queues(void)
{
	bool		has_queues;

	qlog_lock_state_shared();
	has_queues = qlog_state->queues.head != 0;
	qlog_unlock_state();
	return has_queues;
}

void
qlog_keeper_stop(bool is_last)
{
	QlogDraft	draft = qlog_draft_begin();

	if (draft.inventory->saved_at == 0 && !keeper_has_queues())
		return;
	qlog_draft_measure(&draft);
	keeper_resume(&draft);
	/* Later rows are left, so that busy sessions cannot prolong a stop. */
	for (uint64 end = qlog_buffer_figures().head; qlog_buffer_figures().tail < end;)
		qlog_filing_empty_buffer(&draft);
	keeper_take_lost(&draft);
	draft.inventory->is_stopped = is_last && keeper_filing_due(draft.now) == PG_INT64_MAX;
	draft.is_changed = true;
	qlog_draft_save(&draft);
	keeper_log_failure(&draft);
}
