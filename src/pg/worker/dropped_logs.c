/*
 * dropped_logs.c
 *		The list of the logs that only dumps still need (dropped_logs.h).
 */
#include "pg/worker/dropped_logs.h"

#include "lib/ilist.h"
#include "utils/memutils.h"

#include "pg/files/dumps.h"
#include "pg/files/invalidation.h"
#include "pg/files/open_files.h"
#include "pg/worker/checkpoint.h"

#include "core/space/dumped.h"

/* A log that the state and the store no longer have. */
typedef struct KeptLog
{
	dlist_node	node;
	uint64		id;
	uint64		kept_from;		/* all its files stay while dumps need the records up to this seq */
} KeptLog;

/* One round of removals. */
typedef struct Removal
{
	uint64		dumped;			/* dumps need the records up to this seq */
	uint64		unread[2 * QLOG_REMOVE_MAX];	/* logs that go whole */
	uint32		nunread;
	QcStatus	status;			/* of the last failure */
	QcError		err;
} Removal;

static dlist_head kept = DLIST_STATIC_INIT(kept);

uint32
qlog_dropped_logs_take(uint64 *logs)
{
	uint32		n = 0;

	qlog_lock_state();
	while (n < QLOG_REMOVE_MAX && (logs[n] = qc_log_remove_next(qlog_state)) != 0)
		n++;
	qlog_unlock_state();
	return n;
}

/* Delete the files of a log that no dump reads, and list it either as kept or as unread. */
static void
dropped_trim_log(Removal *removal, uint64 id)
{
	uint64_t	kept_from;
	QcStatus	status = qc_dumped_trim(qlog_files(), id, removal->dumped, &kept_from, &removal->err);
	KeptLog    *log;

	if (status != QC_OK)
		removal->status = status;
	qlog_upkeep_index_forget(id);
	qlog_inval_note(id, 0);
	if (kept_from == 0)
	{
		removal->unread[removal->nunread++] = id;
		return;
	}
	log = MemoryContextAlloc(TopMemoryContext, sizeof(KeptLog));
	*log = (KeptLog) {.id = id, .kept_from = kept_from};
	dlist_push_head(&kept, &log->node);
}

/* Trim up to QLOG_REMOVE_MAX kept logs again, of which the dumps now need less. Returns their number. */
static uint32
dropped_trim_kept(Removal *removal)
{
	dlist_mutable_iter iterator;
	uint32		n = 0;

	dlist_foreach_modify(iterator, &kept)
	{
		KeptLog    *log = dlist_container(KeptLog, node, iterator.cur);

		if (log->kept_from <= removal->dumped)
			continue;
		dlist_delete(&log->node);
		dropped_trim_log(removal, log->id);
		pfree(log);
		if (++n == QLOG_REMOVE_MAX)
			break;
	}
	return n;
}

void
qlog_dropped_logs_remove(QlogWorker *worker, const uint64 *logs, uint32 n)
{
	Removal		removal = {.dumped = n > 0 || qlog_dropped_logs_remain() ? qlog_dumps_kept_seq() : 0, .status = QC_OK};
	QcStatus	status = QC_OK;

	qc_error_clear(&removal.err);
	if (dropped_trim_kept(&removal) == 0 && n == 0)
		return;
	for (uint32 i = 0; i < n; i++)
		dropped_trim_log(&removal, logs[i]);
	if (removal.nunread > 0)
		status = qc_log_remove_files(qlog_files(), removal.unread, removal.nunread, &removal.err);
	qlog_worker_report(worker, status != QC_OK ? status : removal.status, &removal.err, "could not remove the logs of dropped queues");

	/* Make idle sessions close the files, because an open file keeps its space. */
	qlog_inval_wake();
}

bool
qlog_dropped_logs_remain(void)
{
	return !dlist_is_empty(&kept);
}
