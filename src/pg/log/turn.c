/*
 * turn.c
 *		The tickets for inserting WAL records, and the records that sleepers hand over (turn.h).
 *
 * Only the process that has the turn advances `serving`, and it does so once, past all records that it has inserted.
 * So a sleeper that finds its own ticket there has the turn, and one that finds a later ticket has been served.
 */
#include "pg/log/turn.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#include "pg/base/compat.h"
#include "pg/base/orphan.h"
#include "pg/files/open_files.h"
#include "pg/log/rmgr.h"
#include "pg/shared/section_meter.h"
#include "pg/shared/shmem.h"

#include "core/format/walrec.h"

#define TURN_SPINS 1500			/* enough for an insertion that takes a page fault */
#define HANDOVER_BYTES 1024		/* enough for a pop, an ack, or a push of a usual size */

/* The queue of insertions. A process has at most one ticket, so the slots never collide. */
typedef struct Tickets
{
	uint64		next;			/* under the state lock */
	pg_atomic_uint64 serving;
	pg_atomic_uint64 lsn;		/* the end of the last record */
	pg_atomic_uint64 seq;		/* of the last replicated one */
	LWLock		stall;			/* held in shared mode by the sleepers that got it */
	pg_atomic_uint32 sleepers[FLEXIBLE_ARRAY_MEMBER];	/* by ticket: process number + 1, or 0 */
} Tickets;

/* A sleeper's record. The sleeper leaves it alone from entering itself in `sleepers` until its ticket is reached. */
typedef struct Handover
{
	QcRingEntry *entry;			/* complete, but not marked as filled; NULL if nothing is handed
								 * over */
	uint64		replicated_seq; /* 0 unless the entry is replicated */
	XLogRecPtr	lsn;			/* the end of the record, once it is inserted */
	uint32		len;
	uint8		body[HANDOVER_BYTES];
} Handover;

static Tickets *tickets;
static Handover *handovers;		/* by process number */
static uint64 ticket;
static uint32 *served;			/* the numbers of the processes that we have yet to wake */
static uint32 nserved;

static Size
turn_tickets_size(void)
{
	return MAXALIGN(add_size(offsetof(Tickets, sleepers), mul_size((Size) QLOG_MAX_PROCS, sizeof(pg_atomic_uint32))));
}

Size
qlog_turn_size(void)
{
	return add_size(turn_tickets_size(), mul_size((Size) QLOG_MAX_PROCS, sizeof(Handover)));
}

void
qlog_turn_init(void *block, bool fresh)
{
	tickets = block;
	handovers = (Handover *) ((char *) block + turn_tickets_size());

	/* Every process inherits this array, because a critical section cannot allocate it. */
	if (served == NULL)
		served = MemoryContextAlloc(TopMemoryContext, (Size) QLOG_MAX_PROCS * sizeof(uint32));
	if (!fresh)
		return;
	LWLockInitialize(&tickets->stall, qlog_new_tranche("QlogWalStall"));
	tickets->next = 0;
	pg_atomic_init_u64(&tickets->serving, 0);
	pg_atomic_init_u64(&tickets->lsn, 0);
	pg_atomic_init_u64(&tickets->seq, 0);
	for (int i = 0; i < QLOG_MAX_PROCS; i++)
		pg_atomic_init_u32(&tickets->sleepers[i], 0);
}

/*
 * A sleeper that cannot hand its record over needs a trip through the scheduler. If newcomers
 * joined the sleepers, that queue would never end on a busy machine.
 */
void
qlog_turn_avoid_stall(void)
{
	Assert(!qlog_holds_state());
	qlog_section_wait(QLOG_SECTION_TURN);
	if (*(volatile uint64 *) &tickets->next > pg_atomic_read_u64(&tickets->serving) + 1 &&
		LWLockAcquireOrWait(&tickets->stall, LW_EXCLUSIVE))
		LWLockRelease(&tickets->stall);
	qlog_section_pass(QLOG_SECTION_TURN);
}

void
qlog_turn_take_ticket(void)
{
	Assert(qlog_holds_state_exclusive());
	ticket = tickets->next++;
}

static pg_atomic_uint32 *
turn_slot(uint64 number)
{
	return &tickets->sleepers[number % QLOG_MAX_PROCS];
}

/* Offer our record to the process that has the turn. */
static void
turn_hand_over(QcPlan *plan, const uint8 *body, uint32 len)
{
	Handover   *mine = &handovers[QLOG_PROC_NUMBER()];
	QcError		unused;

	mine->entry = NULL;

	/*
	 * A joint entry's record must bear its own xid in the WAL's header, or a crash could let
	 * another transaction reuse that xid (R5). A big entry cannot be copied into the ring.
	 */
	if (plan->xid != 0 || plan->big || len > HANDOVER_BYTES)
		return;
	(void) qc_plan_copy(qlog_state, qlog_ring, plan, qlog_files(), &unused);
	memcpy(mine->body, body, len);
	mine->len = len;
	mine->replicated_seq = plan->replicated ? plan->seq : 0;
	mine->entry = plan->entry;
}

/* Sleep until we have the turn, or have been served. Not interruptible. */
static void
turn_sleep(void)
{
	pg_write_barrier();			/* whoever sees the slot must see the handover too */
	pg_atomic_write_u32(turn_slot(ticket), (uint32) QLOG_PROC_NUMBER() + 1);
	pg_memory_barrier();		/* pairs with the addition in turn_pass_on */
	qlog_orphan_waiting = 1;
	while (pg_atomic_read_u64(&tickets->serving) < ticket)
	{
		if (WaitLatch(MyLatch, WL_LATCH_SET | WL_POSTMASTER_DEATH, -1, QLOG_WAIT_EVENT("QlogWalTurn")) & WL_POSTMASTER_DEATH)
			pg_usleep(1000);
		ResetLatch(MyLatch);
	}
	qlog_orphan_waiting = 0;
	pg_read_barrier();

	/* We may have consumed a wake-up that was meant for another wait. */
	SetLatch(MyLatch);
}

/* Insert one record, and return its end. The caller has the turn. */
static XLogRecPtr
turn_insert_record(const uint8 *body, uint32 len, uint64 replicated_seq)
{
	XLogRecPtr	lsn = qlog_wal_entry(QC_WAL_ENTRY, body, len);

	pg_atomic_write_u64(&tickets->lsn, lsn);
	if (replicated_seq != 0)
		pg_atomic_write_u64(&tickets->seq, replicated_seq);
	return lsn;
}

/* Insert the records that the next sleepers have handed over, and give the turn to the first process behind them. */
static void
turn_pass_on(void)
{
	uint64		next = ticket + 1;
	uint32		sleeper;

	Assert(nserved == 0);
	while ((sleeper = pg_atomic_read_u32(turn_slot(next))) != 0)
	{
		Handover   *record = &handovers[sleeper - 1];

		pg_read_barrier();
		if (record->entry == NULL)
			break;
		record->lsn = turn_insert_record(record->body, record->len, record->replicated_seq);
		qc_ring_fill(record->entry);
		pg_atomic_write_u32(turn_slot(next), 0);
		served[nserved++] = sleeper - 1;
		next++;
	}
	(void) pg_atomic_fetch_add_u64(&tickets->serving, (int64) (next - ticket));
	qlog_section_leave(QLOG_SECTION_TURN);
	sleeper = pg_atomic_read_u32(turn_slot(next));
	if (sleeper != 0)
		SetLatch(&ProcGlobal->allProcs[sleeper - 1].procLatch);
}

XLogRecPtr
qlog_turn_insert(QcPlan *plan, const uint8 *body, uint32 len, bool *is_filled)
{
	XLogRecPtr	lsn;
	bool		sleeps;
	bool		has_stall_lock = false;

	qlog_section_wait(QLOG_SECTION_TURN);

	/* The predecessor only copies bytes, so spin first. */
	for (int i = 0; i < TURN_SPINS && pg_atomic_read_u64(&tickets->serving) + 1 == ticket; i++)
		SPIN_DELAY();
	sleeps = pg_atomic_read_u64(&tickets->serving) != ticket;
	if (sleeps)
	{
		turn_hand_over(plan, body, len);

		/*
		 * A process with a ticket must never wait for this lock. PostgreSQL may leave a shared
		 * waiter asleep until all shared holders have let go, and they may be waiting for our
		 * ticket. The lock only holds newcomers back, so we can do without it.
		 */
		has_stall_lock = LWLockConditionalAcquire(&tickets->stall, LW_SHARED);
		turn_sleep();
	}
	*is_filled = sleeps && pg_atomic_read_u64(&tickets->serving) > ticket;
	if (*is_filled)
	{
		qlog_section_pass(QLOG_SECTION_TURN);
		lsn = handovers[QLOG_PROC_NUMBER()].lsn;
	}
	else
	{
		qlog_section_enter(QLOG_SECTION_TURN);
		if (sleeps)
			pg_atomic_write_u32(turn_slot(ticket), 0);
		lsn = turn_insert_record(body, len, plan->replicated ? plan->seq : 0);
		turn_pass_on();
	}
	if (has_stall_lock)
		LWLockRelease(&tickets->stall);
	return lsn;
}

void
qlog_turn_wake_served(void)
{
	for (uint32 i = 0; i < nserved; i++)
		SetLatch(&ProcGlobal->allProcs[served[i]].procLatch);
	nserved = 0;
}

XLogRecPtr
qlog_turn_last_lsn(void)
{
	return pg_atomic_read_u64(&tickets->lsn);
}

uint64
qlog_turn_last_seq(void)
{
	return pg_atomic_read_u64(&tickets->seq);
}

void
qlog_turn_started(void)
{
	pg_atomic_write_u64(&tickets->seq, qlog_state->replicated_seq);
	if (qlog_state->replicating)
		pg_atomic_write_u64(&tickets->lsn, GetFlushRecPtr(NULL));
}
