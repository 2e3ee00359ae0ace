/*
 * from_wal.c
 *		Finding the records of a damaged log in the WAL. The contract is in from_wal.h.
 */
#include "pg/damage/from_wal.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "access/xlogutils.h"
#include "miscadmin.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/invalidation.h"
#include "pg/files/open_files.h"
#include "pg/log/flush.h"
#include "pg/shared/shmem.h"

#include "core/state/log.h"

static void
from_wal_lock(bool take)
{
	if (take)
		qlog_lock_state_shared();
	else
		qlog_unlock_state();
}

static void
from_wal_free(void *refill)
{
	qc_refill_end(refill);
}

/* Find the holes of the log that may have held the entries from this seq on. */
static void
from_wal_find_holes(QcRefill *refill, uint64 log_id, uint64 from)
{
	const QcLog *log;
	QcScanPlace stop = {0};
	uint64		through;
	QcError		err;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, log_id);
	if (log != NULL)
		stop = (QcScanPlace) {log->file, log->tail};
	through = qlog_state->seq;
	refill->low_water = qc_low_water(qlog_state);
	qlog_unlock_state();
	if (stop.file == 0)
		return;
	qlog_write(through);
	qc_error_clear(&err);

	/* A log without a directory cannot be refilled, and its messages are given up. */
	if (qc_refill_find(refill, log_id, from, stop, through, &err) != QC_OK && err.code != QC_MISSING && err.code != QC_VERSION)
		qlog_report(ERROR, &err, "could not verify a log file");
}

/* Read the next of qlog's records that ends by `end`. Returns false if there is none. */
static bool
from_wal_next(XLogReaderState *reader, XLogRecPtr end, QcWalEntry *wal)
{
	while (reader->EndRecPtr < end)
	{
		char	   *why;

		CHECK_FOR_INTERRUPTS();
		if (XLogReadRecord(reader, &why) == NULL)
		{
			/* The flushed WAL may end within a record. */
			if (why != NULL && !((ReadLocalXLogPageNoWaitPrivate *) reader->private_data)->end_of_wal)
				ereport(WARNING,
						(errcode(ERRCODE_DATA_CORRUPTED),
						 errmsg("could not read the WAL to restore damaged messages: %s", why)));
			return false;
		}

		/* Short records do not name their directory. Their epoch, a random number, does as well. */
		if (XLogRecGetRmid(reader) == qlog_rmgr_id &&
			qc_wal_decode((QcWalKind) (XLogRecGetInfo(reader) & ~XLR_INFO_MASK), (const uint8 *) XLogRecGetData(reader),
						  XLogRecGetDataLen(reader), wal, NULL) == QC_OK)
			return true;
	}
	return false;
}

/* Begin to read at the redo pointer of the last complete checkpoint. */
static XLogReaderState *
from_wal_begin(void)
{
	XLogReaderRoutine routine = {.page_read = read_local_xlog_page_no_wait, .segment_open = wal_segment_open, .segment_close = wal_segment_close};
	XLogReaderState *reader = XLogReaderAllocate(wal_segment_size, NULL, &routine, palloc0(sizeof(ReadLocalXLogPageNoWaitPrivate)));
	XLogRecPtr	redo;
	TimeLineID	timeline;

	if (reader == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	GetOldestRestartPoint(&redo, &timeline);
	XLogBeginRead(reader, redo);
	return reader;
}

static void
from_wal_offer_all(XLogReaderState *reader, QcRefill *refill, uint64 log)
{
	XLogRecPtr	end = GetFlushRecPtr(NULL);
	QcWalEntry	wal;
	QcError		err;
	bool		has_more = from_wal_next(reader, end, &wal);

	if (has_more)
		from_wal_find_holes(refill, log, wal.seq);
	qc_error_clear(&err);
	for (; has_more && refill->nholes > 0; has_more = from_wal_next(reader, end, &wal))
		if (qc_refill_offer(refill, &wal, &err) != QC_OK)
			qlog_report(ERROR, &err, "could not restore damaged messages from the WAL");
}

QcRefill *
qlog_from_wal_find(const QlogVerify *verify)
{
	QcRefill   *refill = palloc(sizeof(QcRefill));
	MemoryContextCallback *on_reset = palloc(sizeof(MemoryContextCallback));
	XLogReaderState *reader = from_wal_begin();

	*refill = (QcRefill) {.files = qlog_files(), .st = qlog_state, .lock = from_wal_lock, .now = qlog_now()};
	*on_reset = (MemoryContextCallback) {.func = from_wal_free, .arg = refill};
	MemoryContextRegisterResetCallback(CurrentMemoryContext, on_reset);

	/* The reader's file is not closed at the end of the transaction. */
	PG_TRY();
	{
		from_wal_offer_all(reader, refill, verify->log);
	}
	PG_FINALLY();
	{
		XLogReaderFree(reader);
	}
	PG_END_TRY();
	qc_refill_spread(refill);
	return refill;
}

/* Have readers and reclaim look at a file that may be back, or longer than before. */
static void
from_wal_note_file(uint64 log_id, uint64 file)
{
	QcLog	   *log;

	qlog_lock_state();
	log = qc_log_by_id(qlog_state, log_id);
	if (log != NULL)
	{
		log->first_file = Min(log->first_file, file);
		log->removals++;
	}
	qlog_unlock_state();
	qlog_inval_note(log_id, file);
}

void
qlog_from_wal_write(QcRefill *refill, const QcHolePart *part)
{
	QcError		err;
	QcStatus	status;

	qc_error_clear(&err);
	status = qc_refill_write(refill, part, &err);
	from_wal_note_file(part->log, part->file);
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not restore damaged messages from the WAL");
}
