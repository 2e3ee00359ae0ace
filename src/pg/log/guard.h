/*
 * guard.h
 *		Guards: no PostgreSQL checkpoint may pass a joint entry that is not durable in our log.
 *
 * A process with DELAY_CHKPT_START set keeps a checkpoint from completing. Two guard workers
 * relieve each other, so that one flag is always set while there is joint work. Before a guard
 * clears its flag, it makes every joint entry that relied on the flag durable and confirmed
 * (doc/internals/protocol.md, G1).
 *
 * A joint commit that finds no guard's flag set acts as its own guard. Its flag does not count in
 * QlogShared.nguards, because its cycle does not cover later entries.
 *
 * The callers are append.c, commit.c and pg/worker/guard.c.
 */
#ifndef QLOG_LOG_GUARD_H
#define QLOG_LOG_GUARD_H

#include "pg/log/append.h"

#include "access/xlogdefs.h"

/*
 * Decisions of joint entries wait in memory until they are logged. These limits bound their
 * number, whatever the flush interval and the number of guards.
 *
 * A guard logs up to QLOG_DECISIONS_MAX with each confirm, and any more in further entries. Once
 * QLOG_DECISIONS_CALL are waiting, the guard in office is woken to log them early. A commit that
 * finds QLOG_DECISIONS_HELP waiting logs a batch itself. A commit that is its own guard logs up to
 * QLOG_DECISIONS_OWN with its confirm.
 */
#define QLOG_DECISIONS_MAX	1024
#define QLOG_DECISIONS_CALL 256
#define QLOG_DECISIONS_HELP 2048
#define QLOG_DECISIONS_OWN	64

/* A guard's next confirm. It is credited in advance, so that the guard can always end its cycle. */
typedef struct QlogConfirm
{
	QcSmallPlan small;
	uint8	   *buffer;			/* made at first use, kept */
	size_t		effect_max;
} QlogConfirm;

/*
 * Take the credit for a confirm unless it is held already, or give it back. `decisions` is
 * QLOG_DECISIONS_OWN or QLOG_DECISIONS_MAX, and must be the same in all calls for one QlogConfirm.
 */
extern QcStatus qlog_confirm_credit(QlogConfirm *confirm, uint32 decisions, QcError *err);
extern void qlog_confirm_release(QlogConfirm *confirm);

/*
 * Before a commit that inserts a WAL record, take the credit that this process would need as its
 * own guard. May wait and raise, so call it outside a critical section. Raises 53100 if the guards
 * have no room in the log.
 */
extern void qlog_guard_prepare(void);

/* The same for workers, returning the error. */
extern QcStatus qlog_guard_try_prepare(QcError *err);

/* On a replicating server any entry may travel. Take the same credit if there is room. Hold no lock. */
extern void qlog_guard_provide(void);

/*
 * Announce the pending WAL record of a plan that was just sequenced. If no guard's flag is set, set this
 * process's flag and return true. The caller holds the state lock exclusively, in a critical
 * section.
 */
extern bool qlog_guard_cover(const QcPlan *plan);

/*
 * Announce that the WAL record is inserted. `own` is the result of qlog_guard_cover; if
 * it is true, also write a barrier and a confirm, and clear the flag. Runs in a critical section,
 * without the state lock.
 */
extern void qlog_guard_inserted(QcPlan *plan, bool own);

/* Announce joint work. Wakes the guards if they are idle, or if many decisions are waiting. */
extern void qlog_guard_wake(void);

/*
 * Wait until the WAL records of all entries up to seq are inserted, as a barrier requires. Hold no
 * lock. Not interruptible.
 */
extern void qlog_guard_wait_inserted(uint64 seq);

/* Insert a barrier for everything up to seq, and return its end. Nothing may rely on it until it is flushed. */
extern XLogRecPtr qlog_guard_insert_barrier(uint64 seq);

/* Insert a barrier for everything up to seq and flush the WAL through it; returns its end. */
extern XLogRecPtr qlog_guard_barrier(uint64 seq);

/* The same on a busy server. It pauses briefly, so that the next commit flushes the barrier and no sync is added. */
extern XLogRecPtr qlog_guard_barrier_in_passing(uint64 seq);

/* Make sure that a flushed barrier covers this seq, which is durable in our log. Hold no lock. */
extern void qlog_guard_announce(uint64 seq);

/*
 * For the checkpointer: write a barrier and a confirm for the newest seq, as a guard would. Returns the seq of that confirm,
 * or 0 if another entry came first or the log has no room.
 */
extern uint64 qlog_guard_confirm_newest(void);

/*
 * For the checkpointer: announce the mark of a diverted checkpoint as a guard would, with a barrier and a
 * confirm (W5). A backup that begins later has neither that barrier nor the checkpoint, so its logs must vouch for the mark.
 */
extern void qlog_guard_vouch(uint64 mark);

/*
 * Use the credit to log a confirm up to seq, with at most `decisions` decisions whose commit
 * records lie below lsn, and flush it. Returns the number of decisions. Takes the state lock;
 * never raises.
 */
extern uint32 qlog_guard_confirm(QlogConfirm *confirm, uint64 seq, XLogRecPtr lsn, uint32 decisions);

/* Size and attach the shared array of pending WAL inserts. If `fresh` is set, initialize it. */
extern Size qlog_guard_size(void);
extern void qlog_guard_init(void *block, bool fresh);

#endif							/* QLOG_LOG_GUARD_H */
