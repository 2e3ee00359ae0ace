/*
 * ids.c
 *		Writing the indexes of message ids (.qids) of closed log files, before a session needs them.
 *
 * This unpacks every record, which a busy server would feel. So a file waits until the server is
 * quiet or a minute has passed. If consumers keep up, it is gone by then. A session that searches
 * it earlier writes the index itself. While waiting work piles up, the files will stay, so none waits.
 *
 * Called by checkpoint.c and index.c, in one process.
 */
#include "pg/worker/checkpoint.h"

#include "lib/ilist.h"
#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/io.h"
#include "pg/files/open_files.h"
#include "pg/log/flush.h"
#include "pg/worker/worker.h"

#include "core/read/id_index.h"

#define WAIT_US		INT64CONST(60000000)
#define PAUSE_US	100000		/* how long the worker may be busy with this at a time */
#define MANY_TIMERS 10000		/* so many more since the previous file show that work piles up */

/* Files [file, end) of a log, which wait for their indexes. */
typedef struct IdsWanted
{
	dlist_node	node;
	uint64		log;
	uint64		file;
	uint64		end;
	int64		since;			/* monotonic */
} IdsWanted;

static dlist_head wanted = DLIST_STATIC_INIT(wanted);
static bool piles_up;			/* until the list is empty */

/* Note whether the waiting work has grown since the last call. Takes the state lock, shared. */
static void
ids_watch_waiting_work(void)
{
	static uint32 timers_before;

	qlog_lock_state_shared();
	piles_up |= qlog_state->ntimers > timers_before + MANY_TIMERS;
	timers_before = qlog_state->ntimers;
	qlog_unlock_state();
}

void
qlog_upkeep_ids_want(uint64 log, uint64 file)
{
	IdsWanted  *last = dlist_is_empty(&wanted) ? NULL : dlist_tail_element(IdsWanted, node, &wanted);
	int64		now = qlog_monotonic();

	if (last == NULL || last->log != log || last->end != file || now - last->since > PAUSE_US)
	{
		last = MemoryContextAlloc(TopMemoryContext, sizeof(IdsWanted));
		*last = (IdsWanted) {.log = log, .file = file, .since = now};
		dlist_push_tail(&wanted, &last->node);
	}
	last->end = file + 1;
	ids_watch_waiting_work();
}

/* Has nothing been logged since the last checkpoint? Takes the state lock, shared. */
static bool
ids_server_is_quiet(void)
{
	bool		quiet;

	qlog_lock_state_shared();
	quiet = qlog_state->seq == qlog_state->checkpoint_seq;
	qlog_unlock_state();
	return quiet;
}

/* Errors are left to the readers of the file, and to the check of its .qidx. */
bool
qlog_upkeep_ids(void)
{
	int64		end = qlog_monotonic() + PAUSE_US;

	while (!dlist_is_empty(&wanted))
	{
		IdsWanted  *first = dlist_head_element(IdsWanted, node, &wanted);
		QcIdIndex	index = {.log = first->log, .file = first->file};
		QcHandle	handle;
		QcError		ignored;

		if (!piles_up && qlog_monotonic() - first->since < WAIT_US && !ids_server_is_quiet())
			return false;
		if (qlog_worker_shutdown() || qlog_monotonic() > end)
			return true;
		qlog_files_catch_up();
		if (qlog_write_noerror(qlog_newest_seq(), &ignored))
			(void) qc_ids_extend(&index, qlog_files(), QC_IDS_CLOSED, &ignored);
		if (qlog_drop_page_cache && qc_files_get(qlog_files(), index.log, index.file, false, &handle, NULL) == QC_OK)
			qlog_io_drop_handle(handle);
		qc_ids_reset(&index);
		if (++first->file < first->end)
			continue;
		dlist_delete(&first->node);
		pfree(first);
	}
	piles_up = false;
	return false;
}
