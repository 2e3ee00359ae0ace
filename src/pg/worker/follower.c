/*
 * follower.c
 *		The follower of a standby: connects core/recover/follow.h to the server.
 */
#include "pg/worker/follower.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"

#include "pg/base/settings.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/log/flush.h"
#include "pg/files/backup.h"
#include "pg/shared/gate.h"
#include "pg/files/io.h"
#include "pg/shared/prefault.h"
#include "pg/shared/standby_commits.h"
#include "pg/files/sleepers.h"
#include "pg/worker/checkpoint.h"
#include "pg/worker/worker.h"

#include "core/dir/stash_segments.h"
#include "core/apply/standby.h"
#include "core/recover/follow.h"

#define SLICE_BYTES (1024 * 1024)
#define STEP_US 50000			/* of folding before the other duties have their turn ... */
#define STEP_ROWS 20000			/* ... unless so many rows wait for a checkpoint */
#define LOOK_MS 100				/* between two rounds; a reader asks for one at once */

static XLogRecPtr limit;		/* of the round under way, or 0 */
static QcFollowPlace place;

/* The segments below `segment` can go once a checkpoint has reached `seq`; 0 if they are gone. */
static struct
{
	uint64		segment;
	uint64		seq;
	bool		damaged;		/* damage was known at the last removal, so it lies in these */
}			obsolete;

/* Take or release the state lock. Waiting readers get their turn after each slice of work. */
static void
follower_lock(void *context, bool take)
{
	static uint64 yielded_at;

	(void) context;
	if (take)
	{
		qlog_prefault_all();
		qlog_lock_state();
		return;
	}
	qlog_unlock_state();
	if (qlog_state->steps - yielded_at < QLOG_SLICE_OBJECTS)
		return;
	qlog_yield_state();
	yielded_at = qlog_state->steps;
}

/* Empty the full ring. The disk then works while we fold, and the next sync finds little to do. */
static QcStatus
follower_write_ring(void *context, QcError *err)
{
	(void) context;
	if (!qlog_write_noerror(qlog_state->seq, err))
		return err->code;
	qlog_write_behind(qlog_state->seq);
	return QC_OK;
}

void
qlog_follower_begin(QcRecover *start)
{
	start->hooks.lock = follower_lock;
	start->hooks.write_ring = follower_write_ring;
	pg_atomic_write_u64(&qlog_shared->follower.folded_lsn, 0);
	ereport(LOG,
			(errmsg("qlog: follows the WAL from entry " UINT64_FORMAT ": " UINT64_FORMAT " entries replayed, " UINT64_FORMAT " bytes cut",
					(uint64) start->end, (uint64) start->replayed, (uint64) start->cut_bytes),
			 start->cut_bytes > 0 ? errdetail("The WAL does not confirm those bytes. They are kept beside the logs, in files named *.cut." UINT64_FORMAT ".", (uint64) start->end) : 0));
	qlog_meter_watch(qlog_state);
	qlog_gate_set(QLOG_GATE_FOLLOWING, NULL);
}

/*
 * Remove the segments that a stored checkpoint has passed, and ask for a checkpoint if more are
 * folded. The last segment always stays. A diverted checkpoint does not count, because no copy has it.
 */
static void
follower_trim_stash(QlogWorker *worker, QcRecover *start)
{
	QcError		err;

	if (obsolete.seq != 0 && qlog_state->checkpoint_seq >= obsolete.seq && !qlog_store_is_diverted() && qlog_backup_keep_out())
	{
		QLOG_STOP("follow-before-trim");
		qlog_worker_report(worker, qc_stash_remove(qlog_io(), 0, obsolete.segment, start->stash_damaged, &err), &err,
						   "could not remove folded segments of the stash");
		qlog_backup_let_in();
		QLOG_STOP("follow-after-trim");
		if (start->stash_damaged)
			qlog_recover_warn_given_up();
		start->stash_damaged &= !obsolete.damaged;
		obsolete.damaged = start->stash_damaged;
		obsolete.seq = 0;
	}
	if (obsolete.seq == 0 && place.segment > obsolete.segment)
	{
		obsolete.segment = place.segment;
		obsolete.seq = qlog_state->seq;
	}

	/* A follower that is behind leaves it to the regular checkpoints, which sync less often. */
	if (limit == 0 && obsolete.seq > qlog_state->checkpoint_seq)
		pg_atomic_fetch_add_u32(&qlog_shared->checkpoints_asked, 1);
}

/*
 * Begin a round if redo has stashed more. The minimum recovery point is raised first, as it is before
 * a table's page is written: our files must never be ahead of the point at which a redo may stop.
 */
static bool
follower_begin_round(void)
{
	uint64		received = pg_atomic_read_u64(&qlog_shared->follower.received_lsn);
	uint64		folded = pg_atomic_read_u64(&qlog_shared->follower.folded_lsn);

	if (folded != 0 && received <= folded)
		return false;
	limit = GetXLogReplayRecPtr(NULL);
	limit = Max(limit, received);
	if (RecoveryInProgress())
		XLogFlush(limit);
	else
		limit = PG_INT64_MAX;
	return true;
}

/* A folded segment is not read again, so its pages in the kernel's cache can serve the logs. */
static void
follower_drop_segment(uint64 segment)
{
	const QcIo *io = qlog_io();
	char		path[QC_PATH_MAX];
	QcHandle	handle;

	qc_stash_path(path, segment);
	if (io->open(io->context, path, 0, &handle) != 0)
		return;
	qlog_io_drop_handle(handle);
	io->close(io->context, handle);
}

/* Fold a slice of the round, and tell the readers. Returns as qc_follow_step does. */
static QcStatus
follower_fold(QcRecover *start, QcError *err)
{
	QcStatus	status;

	QLOG_STOP("follow-before-fold");
	start->now = qlog_now();
	start->monotonic = qlog_monotonic();
	start->allow_gap = qlog_allow_gap;
	start->files->seldom_synced = true;
	do
	{
		uint64		segment = place.segment;

		status = qc_follow_step(start, limit, SLICE_BYTES, &place, err);
		if (segment != 0 && place.segment != segment)
			follower_drop_segment(segment);
	} while (status == QC_OK && qlog_monotonic() - start->monotonic < STEP_US && qlog_state->ndirty < STEP_ROWS);
	start->files->seldom_synced = false;
	QLOG_STOP("follow-after-fold");
	if (status != QC_OK && status != QC_END && status != QC_NOSPACE)
		return status;
	pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
	pg_atomic_write_u64(&qlog_shared->follower.folded_lsn, status == QC_END ? limit : place.lsn);
	ConditionVariableBroadcast(&qlog_shared->gate_cv);
	if (status == QC_END)
		limit = 0;
	return status;
}

/* Settle the entries that readers wait for, provisionally, and tell them. */
static void
follower_show_commits(QcRecover *start)
{
	start->monotonic = qlog_monotonic();
	qc_provisional_settle(start, qlog_standby_xid_ended, GetXLogReplayRecPtr(NULL));
	pg_atomic_fetch_add_u32(&qlog_shared->catalog_generation, 1);
	ConditionVariableBroadcast(&qlog_shared->gate_cv);
}

bool
qlog_follower_is_provisional(void)
{
	return qlog_recover_following() != NULL && qc_provisional_stands(qlog_recover_following());
}

bool
qlog_follower_is_behind(void)
{
	return limit != 0 && pg_atomic_read_u32(&qlog_shared->follower.paused) == 0;
}

/* The state cannot grow without checkpoints, so folding pauses if they do. */
QcStatus
qlog_follower_step(QlogWorker *worker, QcRecover *start, int64 *again, QcError *err)
{
	bool		promoted = !RecoveryInProgress();
	bool		paused = !promoted && qlog_store_is_stuck();
	QcStatus	status = QC_END;
	bool		ticking;

	if (!paused && (limit != 0 || follower_begin_round()))
		status = follower_fold(start, err);
	if (status == QC_NOSPACE)
		qlog_worker_error(worker, err, "could not apply queue work from the WAL");
	else if (status != QC_OK && status != QC_END)
		return status;
	paused |= status == QC_NOSPACE;
	if (pg_atomic_exchange_u32(&qlog_shared->follower.paused, paused) != 0 && !paused)
		qlog_worker_error(worker, NULL, NULL);
	if (promoted && status == QC_END && !follower_begin_round())
		return QC_END;

	/* Only a checkpoint ends a pause, and provisional outcomes would forbid it. */
	if (!paused && limit == 0 && pg_atomic_exchange_u32(&qlog_shared->follower.commits_wanted, 0) != 0)
		follower_show_commits(start);
	pg_atomic_write_u32(&qlog_shared->follower.provisional, qc_provisional_stands(start));
	follower_trim_stash(worker, start);
	qlog_lock_state();
	ticking = qc_standby_tick(qlog_state, qlog_now(), qlog_monotonic());
	qlog_unlock_state();
	*again = ticking || (limit != 0 && !paused) ? 0 : LOOK_MS;
	return QC_OK;
}
