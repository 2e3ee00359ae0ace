/*
 * rmgr.c
 *		qlog's resource manager.
 *
 * Redo decides nothing: it copies every record into the stash, from where
 * recovery of our own log takes it. There is no rm_decode, so logical decoding never sees our
 * records.
 */
#include "pg/log/rmgr.h"

#include "access/rmgr.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "access/xlogreader.h"
#include "access/xlogrecovery.h"
#include "access/xlogutils.h"
#include "catalog/pg_control.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/capture/archive.h"
#include "pg/files/standby_check.h"
#include "pg/log/rmgr_id.h"
#include "pg/log/stash.h"

#define SYNC_US 1000000			/* between two syncs of the stash at barriers */

static int64 synced_at;
static void (*previous_xlog_redo) (XLogReaderState *record);

/* rm_redo: append the record to the stash. Runs in the startup process; a failure is FATAL. */
static void
rmgr_redo(XLogReaderState *record)
{
	QcStashRecord stash = {.kind = (QcWalKind) (XLogRecGetInfo(record) & ~XLR_INFO_MASK),
		.end_lsn = record->EndRecPtr, .body = (const uint8 *) XLogRecGetData(record),
		.body_len = XLogRecGetDataLen(record)};
	TimeLineID	timeline;
	QcPastChange change;

	/* The history is no part of our recovery, so its records bypass the stash. */
	if (stash.kind == QC_WAL_PAST)
	{
		if (qc_past_change_get(stash.body, stash.body_len, &change))
			qlog_archive_redo(&change);
		return;
	}
	(void) GetCurrentReplayRecPtr(&timeline);
	stash.timeline = timeline;
	qlog_stash_append(&stash);

	/*
	 * Once records are synced, damage to them is no longer taken for a torn tail. A restore must
	 * not pay for every barrier.
	 */
	if (stash.kind == QC_WAL_BARRIER && InArchiveRecovery && qlog_monotonic() - synced_at > SYNC_US)
	{
		qlog_stash_sync();
		synced_at = qlog_monotonic();
	}
}

/*
 * Replay one of PostgreSQL's own XLOG records. A checkpoint record permits a restartpoint, after which
 * earlier records are never replayed again, so the stash is synced first. Barriers are not enough for
 * that: none precedes the checkpoint that follows a crash or a promotion of the primary.
 */
static void
rmgr_redo_xlog(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record) & ~XLR_INFO_MASK;

	if (info == XLOG_CHECKPOINT_SHUTDOWN || info == XLOG_CHECKPOINT_ONLINE)
		qlog_stash_secure();
	previous_xlog_redo(record);
}

/* rm_startup. PostgreSQL has no hook for restartpoints, so the startup process wraps its own table's entry. */
static void
rmgr_startup(void)
{
	previous_xlog_redo = RmgrTable[RM_XLOG_ID].rm_redo;
	RmgrTable[RM_XLOG_ID].rm_redo = rmgr_redo_xlog;
	qlog_rmgr_id_begin_redo();
	qlog_stash_begin();
	qlog_standby_check_warn();
}

/* rm_desc: show the seq, and an entry's xid and form. An undecodable record shows nothing. */
static void
rmgr_describe(StringInfo buf, XLogReaderState *record)
{
	QcWalKind	kind = (QcWalKind) (XLogRecGetInfo(record) & ~XLR_INFO_MASK);
	const uint8 *body = (const uint8 *) XLogRecGetData(record);
	size_t		len = XLogRecGetDataLen(record);
	QcWalEntry	entry;
	QcWalMark	mark;
	QcPastChange change;
	QcError		err;

	if (kind == QC_WAL_PAST && qc_past_change_get(body, len, &change))
		appendStringInfo(buf, "file " UINT64_FORMAT " offset %u", change.number, change.offset);
	else if (kind != QC_WAL_BARRIER && qc_wal_entry_decode(body, len, &entry, &err) == QC_OK)
		appendStringInfo(buf, "seq " UINT64_FORMAT " xid " UINT64_FORMAT " %s", entry.seq,
						 entry.xid, entry.nparts > 0 ? "carried" : "referenced");
	else if (kind == QC_WAL_BARRIER && qc_wal_mark_decode(body, len, &mark, &err) == QC_OK)
		appendStringInfo(buf, "seq " UINT64_FORMAT, mark.seq);
}

/* rm_identify: return the name of a record type, or NULL if it is unknown. */
static const char *
rmgr_identify(uint8 info)
{
	switch (info & ~XLR_INFO_MASK)
	{
		case QC_WAL_ENTRY:
			return "ENTRY";
		case QC_WAL_BARRIER:
			return "BARRIER";
		case QC_WAL_EPOCH:
			return "EPOCH";
		case QC_WAL_PAST:
			return "HISTORY";
	}
	return NULL;
}

/*
 * rm_cleanup, at the end of crash recovery or at promotion: close the stash, and note the end of
 * redo and the next xid for our own recovery.
 */
static void
rmgr_cleanup(void)
{
	qlog_rmgr_id_end_redo();
	qlog_stash_end();
	qlog_shared->end_of_redo = GetXLogReplayRecPtr(NULL);
	qlog_shared->next_xid = QLOG_NEXT_XID();
}

static const RmgrData rmgr = {
	.rm_name = "qlog",
	.rm_redo = rmgr_redo,
	.rm_desc = rmgr_describe,
	.rm_identify = rmgr_identify,
	.rm_startup = rmgr_startup,
	.rm_cleanup = rmgr_cleanup
};

void
qlog_rmgr_init(void)
{
	qlog_rmgr_id_init(&rmgr);
}

XLogRecPtr
qlog_wal_entry(QcWalKind kind, const uint8 *body, uint32 len)
{
	XLogBeginInsert();
	qlog_xlog_register(body, len);
	return XLogInsert((RmgrId) qlog_rmgr_id, (uint8) kind);
}

XLogRecPtr
qlog_wal_barrier(const QcWalMark *mark)
{
	uint8		body[QC_WALREC_MARK_SIZE + QC_WALREC_PREVIOUS_SIZE];
	QcWriter	w;

	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, mark);
	XLogBeginInsert();
	qlog_xlog_register(body, (uint32) w.len);
	return XLogInsert((RmgrId) qlog_rmgr_id, QC_WAL_BARRIER);
}
