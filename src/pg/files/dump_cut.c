/*
 * dump_cut.c
 *		The commits during the start of a dump (dump_cut.h).
 */
#include "pg/files/dump_cut.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "access/xlogutils.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/base/fault.h"
#include "pg/shared/moments.h"
#include "pg/shared/shmem.h"

#include "core/format/walrec.h"

#define NOTES 16384

/* A commit. Its tag is its number plus 1, or 0 while it is written. */
typedef struct CommitNote
{
	pg_atomic_uint64 tag;
	uint64		seq;
	TransactionId xid;
} CommitNote;

/* A ring, in which note n is at n modulo the size. */
typedef struct CommitNotes
{
	pg_atomic_uint32 waiters;
	pg_atomic_uint64 count;		/* notes ever begun */
	CommitNote	ring[NOTES];
} CommitNotes;

pg_atomic_uint32 *qlog_cut_waiters;
static CommitNotes *notes;

Size
qlog_cut_size(void)
{
	return sizeof(CommitNotes);
}

void
qlog_cut_init(void *block, bool fresh)
{
	notes = block;
	qlog_cut_waiters = &notes->waiters;
	if (!fresh)
		return;
	pg_atomic_init_u32(&notes->waiters, 0);
	pg_atomic_init_u64(&notes->count, 0);
	for (int i = 0; i < NOTES; i++)
		pg_atomic_init_u64(&notes->ring[i].tag, 0);
}

uint64
qlog_cut_newest_seq(void)
{
	uint64		seq = *(volatile uint64 *) &qlog_state->seq;

	return RecoveryInProgress() ? Max(seq, pg_atomic_read_u64(&qlog_shared->follower.received_seq)) : seq;
}

void
qlog_cut_note_commit(void)
{
	TransactionId xid = GetTopTransactionIdIfAny();
	uint64		n;
	CommitNote *note;

	if (!TransactionIdIsValid(xid))
		return;
	n = pg_atomic_fetch_add_u64(&notes->count, 1);
	note = &notes->ring[n % NOTES];
	pg_atomic_write_u64(&note->tag, 0);
	pg_write_barrier();
	note->xid = xid;
	note->seq = qlog_cut_newest_seq();
	pg_write_barrier();
	pg_atomic_write_u64(&note->tag, n + 1);
	pg_memory_barrier();
}

/* Return the place of a record that redo has reached lately. Asking takes a spinlock, so a session does it once a second. */
static XLogRecPtr
cut_recent_lsn(void)
{
	static XLogRecPtr lsn;
	static TimestampTz asked_at;
	TimestampTz now = GetCurrentStatementStartTimestamp();

	if (now < asked_at || now - asked_at > USECS_PER_SEC)
	{
		lsn = GetXLogReplayRecPtr(NULL);
		asked_at = now;
	}
	return lsn;
}

void
qlog_cut_begin_wait(QlogCutWait *wait)
{
	wait->lsn = RecoveryInProgress() ? cut_recent_lsn() : InvalidXLogRecPtr;
	pg_read_barrier();
	wait->before = qlog_cut_newest_seq();
	wait->first_note = pg_atomic_read_u64(&notes->count);
	pg_atomic_fetch_add_u32(&notes->waiters, 1);
}

void
qlog_cut_end_wait(QlogCutWait *wait)
{
	/* Read this first. A missed commit that has no whole note afterwards was not settled by now. */
	wait->after = qlog_cut_newest_seq();
	pg_read_barrier();
	wait->end_note = pg_atomic_read_u64(&notes->count);
	pg_atomic_fetch_sub_u32(&notes->waiters, 1);
}

/* Return the lowest seq in the note of a commit that the snapshot misses, the highest seq without one, or 0 if it is lost. */
static uint64
cut_by_commits(const QlogCutWait *wait, Snapshot snapshot)
{
	uint64		seq = PG_UINT64_MAX;
	uint64		oldest = Max(wait->first_note, wait->end_note - Min(wait->end_note, NOTES));
	bool		has_lost = oldest > wait->first_note;
	int			nseen = 0;

	for (uint64 n = oldest; n < wait->end_note; n++)
	{
		CommitNote *note = &notes->ring[n % NOTES];
		bool		is_whole = pg_atomic_read_u64(&note->tag) == n + 1;
		CommitNote	copy;

		pg_read_barrier();
		copy.xid = note->xid;
		copy.seq = note->seq;
		pg_read_barrier();
		if (pg_atomic_read_u64(&notes->count) > n + NOTES)
		{
			has_lost = true;
			nseen = 0;
		}
		else if (is_whole && XidInMVCCSnapshot(copy.xid, snapshot))
			seq = Min(seq, copy.seq);
		else
			nseen += is_whole;
	}

	/*
	 * Overwritten notes do not matter if they precede the snapshot, as when a deferrable
	 * transaction has waited for it. After the snapshot, each backend can note only one commit
	 * that the snapshot sees. More such notes prove that.
	 */
	return has_lost && nseen <= MaxBackends ? 0 : seq;
}

/* Is this the record of a commit that the snapshot misses? */
static bool
cut_misses_record(XLogReaderState *record, Snapshot snapshot)
{
	uint8		kind = XLogRecGetInfo(record) & XLOG_XACT_OPMASK;
	xl_xact_parsed_commit parsed;

	if (XLogRecGetRmid(record) != RM_XACT_ID || (kind != XLOG_XACT_COMMIT && kind != XLOG_XACT_COMMIT_PREPARED))
		return false;
	ParseCommitRecord(XLogRecGetInfo(record), (xl_xact_commit *) XLogRecGetData(record), &parsed);
	return XidInMVCCSnapshot(kind == XLOG_XACT_COMMIT ? XLogRecGetXid(record) : parsed.twophase_xid, snapshot);
}

/* Return the seq of the last entry in the WAL before the first commit that the snapshot misses, or 0. */
static uint64
cut_read_wal(XLogReaderState *reader, const QlogCutWait *wait, Snapshot snapshot)
{
	XLogRecPtr	end = GetXLogReplayRecPtr(NULL);
	uint64		seq = wait->before;
	char	   *error;
	QcWalEntry	entry;

	XLogBeginRead(reader, wait->lsn);
	while (reader->EndRecPtr < end && seq < wait->after)
	{
		if (XLogReadRecord(reader, &error) == NULL)
			return 0;
		if (cut_misses_record(reader, snapshot))
			break;
		if (RmgrIdIsCustom(XLogRecGetRmid(reader)) &&
			qc_wal_decode((QcWalKind) (XLogRecGetInfo(reader) & ~XLR_INFO_MASK), (const uint8 *) XLogRecGetData(reader),
						  XLogRecGetDataLen(reader), &entry, NULL) == QC_OK && entry.replicated && entry.seq <= wait->after)
			seq = Max(seq, entry.seq);
	}
	return seq;
}

/* The cut on a standby. WAL that is gone must not fail a dump which reads no messages. */
static uint64
cut_by_wal(const QlogCutWait *wait, Snapshot snapshot)
{
	MemoryContext caller = CurrentMemoryContext;
	XLogReaderState *reader = XLogReaderAllocate(wal_segment_size, NULL,
												 XL_ROUTINE(.page_read = read_local_xlog_page, .segment_open = wal_segment_open,
															.segment_close = wal_segment_close), NULL);
	volatile uint64 seq = 0;

	if (reader == NULL)
		return 0;
	HOLD_INTERRUPTS();
	PG_TRY();
	{
		seq = cut_read_wal(reader, wait, snapshot);
		RESUME_INTERRUPTS();
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		FlushErrorState();
	}
	PG_END_TRY();
	XLogReaderFree(reader);
	return seq;
}

uint64
qlog_cut_of(const QlogCutWait *wait, Snapshot snapshot)
{
	bool		is_forgotten;
	uint64		by_moments;
	uint64		by_commits;

	if (wait->before == wait->after || qlog_fault(QLOG_FAULT_CUT) != 0)
		return wait->after;
	if (snapshot->takenDuringRecovery)
		return cut_by_wal(wait, snapshot);

	/*
	 * The moments cover a session that has read a commit's rows before that commit could take its
	 * note.
	 */
	by_commits = cut_by_commits(wait, snapshot);
	by_moments = qlog_moments_last_seq(snapshot, &is_forgotten);
	return is_forgotten ? 0 : Min(wait->after, Min(by_commits, by_moments));
}
