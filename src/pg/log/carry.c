/*
 * carry.c
 *		The WAL records of entries, and waiting for them (doc/internals/protocol.md, W1 to W3).
 */
#include "pg/log/carry.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"

#include "pg/base/compat.h"
#include "pg/base/stop.h"
#include "pg/log/rmgr.h"
#include "pg/log/turn.h"
#include "pg/shared/leader.h"
#include "pg/shared/shmem.h"

#include "core/format/walrec.h"
#include "core/state/travel.h"

#define BODY_SMALL (128 * 1024)

static XLogRecPtr unawaited;	/* the end of this process's last record, or 0 after a wait */
static bool borrowed;			/* that record is another process's, on which an answer rests */
static bool owed;				/* the commit must wait for it */
static uint8 small_body[BODY_SMALL];

bool
qlog_carry_is_prepared(const QcPlan *plan)
{
	return plan->wal_body != NULL || qc_plan_wal_size(plan) <= BODY_SMALL;
}

/* Whether the entry travels is not known yet. If it does not, the memory is never touched. */
QcStatus
qlog_carry_prepare(QcPlan *plan, QcError *err)
{
	uint64		size;

	if (qlog_carry_is_prepared(plan))
		return QC_OK;
	size = qc_plan_wal_size(plan);
	if (size > MaxAllocSize - 8 * 1024 * 1024)
		return qc_error_set(err, QC_LIMIT, "the entry is too large for a WAL record");
	plan->wal_body = palloc_extended(size, MCXT_ALLOC_NO_OOM);
	return plan->wal_body != NULL ? QC_OK : qc_error_no_memory(err);
}

void
qlog_carry_forget(QcPlan *plan)
{
	if (plan->wal_body != NULL)
		pfree(plan->wal_body);
	plan->wal_body = NULL;
}

/* Encode the body of the plan's record in the memory that was provided for it. */
static QcWriter
carry_encode(const QcPlan *plan)
{
	QcWriter	w;

	if (plan->wal_body != NULL)
		qc_writer_init(&w, plan->wal_body, qc_plan_wal_size(plan));
	else
		qc_writer_init(&w, small_body, BODY_SMALL);
	qc_plan_wal_put(qlog_state, plan, &w);
	Assert(!w.full);
	QLOG_STOP("before-wal-insert");
	return w;
}

void
qlog_carry_now(const QcPlan *plan)
{
	QcWriter	w = carry_encode(plan);

	(void) qlog_wal_entry(QC_WAL_ENTRY, w.buf, (uint32) w.len);
}

bool
qlog_carry_in_turn(QcPlan *plan)
{
	QcWriter	w;
	bool		is_filled;

	Assert(CritSectionCount > 0 && !qlog_holds_state());
	qc_plan_seal(qlog_ring, plan);
	w = carry_encode(plan);
	unawaited = qlog_turn_insert(plan, w.buf, (uint32) w.len, &is_filled);
	borrowed = false;
	return is_filled;
}

/*
 * Would this session have to wait for synchronous standbys to confirm the WAL up to `lsn`? The
 * level of confirmation is the one that its synchronous_commit asks for.
 */
static bool
carry_standbys_lack(XLogRecPtr lsn)
{
	int			mode = SYNC_REP_WAIT_FLUSH;
	XLogRecPtr	confirmed;

	if (!SyncRepRequested() || SyncRepStandbyNames == NULL || SyncRepStandbyNames[0] == '\0')
		return false;
	if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_WRITE)
		mode = SYNC_REP_WAIT_WRITE;
	else if (synchronous_commit == SYNCHRONOUS_COMMIT_REMOTE_APPLY)
		mode = SYNC_REP_WAIT_APPLY;

	LWLockAcquire(SyncRepLock, LW_SHARED);
	confirmed = WalSndCtl->lsn[mode];
	LWLockRelease(SyncRepLock);
	return confirmed < lsn;
}

/*
 * Insert a WAL record that does nothing, and return its end. That gives this backend a WAL
 * position of its own to wait for. The record has one byte of padding, because it may not be
 * empty.
 */
static XLogRecPtr
carry_insert_noop(void)
{
	uint8		padding = 0;

	XLogBeginInsert();
	qlog_xlog_register(&padding, sizeof(padding));
	return XLogInsert(RM_XLOG_ID, XLOG_NOOP);
}

/*
 * Wait for the standbys within a statement. SyncRepWaitForLSN is made for the time after a commit: it
 * swallows a cancel or a timeout, and warns that the transaction has committed. Here the warning is
 * kept back, and the cancel is left pending.
 *
 * The function does not tell how its wait has ended. But a cancel leaves InterruptPending set, and a
 * second call swallows a cancel of our own only if the standbys still lack the position.
 */
static void
carry_await_in_statement(XLogRecPtr lsn)
{
	int			client_level = client_min_messages;
	int			log_level = QLOG_LOG_LEVEL;

	client_min_messages = QLOG_LOG_LEVEL = ERROR;
	SyncRepWaitForLSN(lsn, true);
	if (InterruptPending && !QueryCancelPending)
	{
		QueryCancelPending = true;
		SyncRepWaitForLSN(lsn, true);
		QueryCancelPending = !QueryCancelPending;
	}
	client_min_messages = client_level;
	QLOG_LOG_LEVEL = log_level;

	/* The standbys may have answered between the two calls. */
	if (StatementTimeout > 0 && get_timeout_indicator(STATEMENT_TIMEOUT, false))
		QueryCancelPending = InterruptPending = true;
}

void
qlog_carry_await(void)
{
	bool		in_statement = IsTransactionState();

	Assert(!qlog_holds_state());
	if (unawaited == InvalidXLogRecPtr)
		return;
	HOLD_INTERRUPTS();

	/*
	 * PostgreSQL's queue of waiting processes must not have a position twice. The writer of a
	 * borrowed record may be in that queue, so wait for a later record of our own.
	 */
	if (borrowed && carry_standbys_lack(unawaited))
		unawaited = carry_insert_noop();
	qlog_leader_flush_wal(unawaited);
	QLOG_STOP("after-wal-flush");
	if (in_statement)
		carry_await_in_statement(unawaited);
	else
		SyncRepWaitForLSN(unawaited, true);
	RESUME_INTERRUPTS();
	unawaited = InvalidXLogRecPtr;
	if (in_statement)
		CHECK_FOR_INTERRUPTS();
}

/* A joint entry is complete only with its commit record, which follows its own record. */
void
qlog_carry_rest_on(const QcQueue *queue)
{
	XLogRecPtr	entries = qlog_turn_last_lsn();
	XLogRecPtr	commits = pg_atomic_read_u64(&qlog_shared->visible_lsn);

	Assert(qlog_holds_state());
	if (!qc_queue_travels(qlog_state, queue))
		return;

	/* After a start, the transaction may lie anywhere in the WAL so far. */
	unawaited = entries == InvalidXLogRecPtr ? GetFlushRecPtr(NULL) : Max(entries, commits);
	borrowed = true;
	owed = true;
}

void
qlog_carry_await_later(void)
{
	owed = true;
}

void
qlog_carry_end_xact(bool committed)
{
	if (owed && committed && synchronous_commit > SYNCHRONOUS_COMMIT_OFF)
		qlog_carry_await();
	owed = false;
	unawaited = InvalidXLogRecPtr;
}
