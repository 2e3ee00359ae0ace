/*
 * renew.c
 *		Erasing the reasons of nacks from the store and the snapshots (doc/internals/protocol.md, K4); called by the checkpointer.
 *
 * The bytes of a deleted row stay in LMDB's free pages, and in the gaps of pages that are in use. So the store
 * is renewed: its rows are copied into a new file, which takes the place of the old one as after a base backup
 * (divert.h). A new snapshot then replaces all older ones. No delta holds a reason, but the deltas are folded
 * first, because their outdated rows have the hashes of reasons.
 *
 * That is done only if a reason has been deleted, and at most once in half of qlog.reclaim_timeout. Nothing stores
 * whether one has, so a start assumes it. The time of the last renewal is that of the store's directory.
 */
#include "pg/worker/checkpoint.h"

#include <sys/stat.h>

#include "pg/base/times.h"
#include "pg/files/backup.h"
#include "pg/files/sleepers.h"
#include "pg/worker/divert.h"
#include "pg/worker/duty.h"
#include "pg/worker/fold.h"
#include "pg/worker/retention.h"
#include "pg/worker/worker.h"

#include "core/checkpoint/rows.h"

#define LEAST_US	QC_SECOND	/* between two renewals */
#define COST_FACTOR	20			/* and at least this many times as long as the last one took */
#define PAUSE_US	(60 * QC_SECOND)	/* after a start, and after an attempt that has failed */
#define WHAT_FAILED	"could not erase old errors from the checkpoint"

static bool has_deleted_reasons = true;
static int64 renewed_at;		/* monotonic, and perhaps negative */
static int64 took_us;
static int64 paused_at;			/* monotonic; 0 before the first call in this process */

/* Find out when the store's file was last replaced. A time in the future counts as age, as it does for reclaim. */
static void
renew_init(void)
{
	char		path[MAXPGPATH];
	struct stat st;
	int64		age;

	qlog_store_path(path);
	age = qlog_now() - (stat(path, &st) == 0 ? (int64) st.st_mtime * QC_SECOND : 0);
	paused_at = qlog_monotonic();
	renewed_at = paused_at - Max(age, -age);
}

void
qlog_renew_note_batch(const void *batch, size_t len)
{
	QcReader	reader;
	QsOp		op;

	qc_reader_init(&reader, batch, len);
	while (!has_deleted_reasons && qs_batch_get(&reader, &op, NULL) == QC_OK)
		has_deleted_reasons = op.op == QC_BATCH_DELETE && op.key[0] == QC_ROW_REASON;
}

int64
qlog_renew_due_in(void)
{
	int64		period = Max(qlog_reclaim_timeout_us() / 2, Max(LEAST_US, COST_FACTOR * took_us));

	if (!has_deleted_reasons)
		return -1;
	if (paused_at == 0)
		renew_init();
	return qlog_duty_left(Max(renewed_at + period, paused_at + Min(PAUSE_US, period)));
}

void
qlog_renew_store(QlogWorker *worker, QsStore **store)
{
	int64		began = qlog_monotonic();
	QcError		err;
	QcStatus	status;

	/*
	 * The store of a base backup must not change, and its second store may already have deleted
	 * rows.
	 */
	if (qlog_backup_runs() || qlog_store_is_diverted())
	{
		paused_at = began;
		return;
	}
	qc_error_clear(&err);
	status = qlog_fold_all(*store, &err);
	if (status == QC_OK)
		status = qlog_divert_copy(worker, store, NULL, 0, &err);
	qlog_worker_report(worker, status, &err, WHAT_FAILED);
	took_us = qlog_monotonic() - began;
	if (status != QC_OK)
	{
		paused_at = qlog_monotonic();
		return;
	}
	qlog_divert_end(worker);
	qlog_snapshot_replace_all();
	has_deleted_reasons = false;
	renewed_at = began;
}
