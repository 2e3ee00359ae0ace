/*
 * carry.c
 *		The WAL records of entries, and waiting for them (doc/protocol.md, W1 to W3).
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
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timeout.h"
#include "utils/wait_event.h"

#include "pg/base/compat.h"
#include "pg/base/orphan.h"
#include "pg/base/stop.h"
#include "pg/log/rmgr.h"
#include "pg/shared/leader.h"
#include "pg/shared/shmem.h"

#include "core/format/walrec.h"
#include "core/state/travel.h"

#define BODY_SMALL (128 * 1024)
#define TURN_SPINS 1500			/* enough for an insertion that takes a page fault */

/* The queue of insertions. A process has at most one ticket, so the slots never collide. */
typedef struct Tickets
{
	uint64		next;			/* under the state lock */
	pg_atomic_uint64 serving;
	pg_atomic_uint64 lsn;		/* the end of the last record */
	pg_atomic_uint64 seq;		/* of the last replicated one */
	LWLock		stall;			/* held in shared mode by the sleepers */
	pg_atomic_uint32 sleepers[FLEXIBLE_ARRAY_MEMBER];	/* by ticket: process number + 1, or 0 */
} Tickets;

static Tickets *tickets;
static uint64 ticket;
static XLogRecPtr unawaited;	/* the end of this process's last record, or 0 after a wait */
static bool borrowed;			/* that record is another process's, on which an answer rests */
static bool owed;				/* the commit must wait for it */
static uint8 small_body[BODY_SMALL];

Size
qlog_carry_size(void)
{
	return add_size(offsetof(Tickets, sleepers), mul_size((Size) QLOG_MAX_PROCS, sizeof(pg_atomic_uint32)));
}

void
qlog_carry_init(void *block, bool fresh)
{
	tickets = block;
	if (fresh)
		LWLockInitialize(&tickets->stall, qlog_new_tranche("QlogWalStall"));
	if (!fresh)
		return;
	tickets->next = 0;
	pg_atomic_init_u64(&tickets->serving, 0);
	pg_atomic_init_u64(&tickets->lsn, 0);
	pg_atomic_init_u64(&tickets->seq, 0);
	for (int i = 0; i < QLOG_MAX_PROCS; i++)
		pg_atomic_init_u32(&tickets->sleepers[i], 0);
}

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

/*
 * Sleepers can only be served one by one, each after a trip through the scheduler. If newcomers
 * joined them, that queue would never end on a busy machine.
 */
void
qlog_carry_avoid_stall(void)
{
	Assert(!qlog_holds_state());
	if (*(volatile uint64 *) &tickets->next > pg_atomic_read_u64(&tickets->serving) + 1 &&
		LWLockAcquireOrWait(&tickets->stall, LW_EXCLUSIVE))
		LWLockRelease(&tickets->stall);
}

void
qlog_carry_take_ticket(void)
{
	Assert(qlog_holds_state_exclusive());
	ticket = tickets->next++;
}

/* Wait until our ticket is served. The predecessor only copies bytes, so spin first. Not interruptible. Returns true if it has slept, and then holds the stall lock. */
static bool
carry_wait_turn(void)
{
	pg_atomic_uint32 *slot = &tickets->sleepers[ticket % QLOG_MAX_PROCS];

	for (int i = 0; i < TURN_SPINS && pg_atomic_read_u64(&tickets->serving) + 1 == ticket; i++)
		SPIN_DELAY();
	if (pg_atomic_read_u64(&tickets->serving) == ticket)
		return false;
	LWLockAcquire(&tickets->stall, LW_SHARED);
	pg_atomic_write_u32(slot, (uint32) QLOG_PROC_NUMBER() + 1);
	pg_memory_barrier();		/* pairs with the addition in qlog_carry_in_turn */
	qlog_orphan_waiting = 1;
	while (pg_atomic_read_u64(&tickets->serving) != ticket)
	{
		if (WaitLatch(MyLatch, WL_LATCH_SET | WL_POSTMASTER_DEATH, -1, QLOG_WAIT_EVENT("QlogWalTurn")) & WL_POSTMASTER_DEATH)
			pg_usleep(1000);
		ResetLatch(MyLatch);
	}
	qlog_orphan_waiting = 0;
	pg_atomic_write_u32(slot, 0);

	/* We may have consumed a wake-up that was meant for another wait. */
	SetLatch(MyLatch);
	return true;
}

void
qlog_carry_in_turn(QcPlan *plan)
{
	QcWriter	w;
	uint32		sleeper;
	bool		slept;

	Assert(CritSectionCount > 0 && !qlog_holds_state());
	qc_plan_seal(qlog_ring, plan);
	w = carry_encode(plan);
	slept = carry_wait_turn();
	unawaited = qlog_wal_entry(QC_WAL_ENTRY, w.buf, (uint32) w.len);
	borrowed = false;
	pg_atomic_write_u64(&tickets->lsn, unawaited);
	if (plan->replicated)
		pg_atomic_write_u64(&tickets->seq, plan->seq);
	(void) pg_atomic_fetch_add_u64(&tickets->serving, 1);
	sleeper = pg_atomic_read_u32(&tickets->sleepers[(ticket + 1) % QLOG_MAX_PROCS]);
	if (sleeper != 0)
		SetLatch(&ProcGlobal->allProcs[sleeper - 1].procLatch);
	if (slept)
		LWLockRelease(&tickets->stall);
}

uint64
qlog_carry_last_seq(void)
{
	return pg_atomic_read_u64(&tickets->seq);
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

void
qlog_carry_started(void)
{
	pg_atomic_write_u64(&tickets->seq, qlog_state->replicated_seq);
	if (qlog_state->replicating)
		pg_atomic_write_u64(&tickets->lsn, GetFlushRecPtr(NULL));
}

/* A joint entry is complete only with its commit record, which follows its own record. */
void
qlog_carry_rest_on(const QcQueue *queue)
{
	XLogRecPtr	entries = pg_atomic_read_u64(&tickets->lsn);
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
