/*
 * guard.h
 *		Guards: no checkpoint of PostgreSQL may pass joint entries that our log does not hold durably.
 *
 * A process whose DELAY_CHKPT_START flag stands keeps a checkpoint from completing.	 Two guard workers relieve each
 * other, so that while there is joint work one flag always stands; before its flag goes, a guard makes sure that every
 * joint entry that relied on it is durable and confirmed (doc/protocol.md, G1).  A joint commit that finds no guard's flag
 * acts as guard itself.  Only the flags of guard workers count in QlogShared.nguards: who relies on a flag must be
 * covered by the cycle that ends it, and a committing backend's cycle covers its own entry only.
 *
 * Callers: commit.c, pg/worker/guard.c.
 */
#ifndef QLOG_COMMIT_GUARD_H
#define QLOG_COMMIT_GUARD_H

#include "pg/commit/append.h"

#include "access/xlogdefs.h"

/*
 * Decisions of joint entries wait in memory until they are logged.	 A guard logs up to QLOG_DECISIONS_MAX of them with each confirm,
 * for which it holds the credit between its cycles, and more entries behind it while there are more.	Whoever adds the one that makes
 * them QLOG_DECISIONS_CALL calls the guard in office to log what there is, however long its term still is; a commit that finds
 * QLOG_DECISIONS_HELP logs a batch itself.	 A commit that is its own guard logs up to QLOG_DECISIONS_OWN of earlier ones with its
 * confirm.	 So what waits is bounded at every interval and with any number of guards.
 */
#define QLOG_DECISIONS_MAX	1024
#define QLOG_DECISIONS_CALL 256
#define QLOG_DECISIONS_HELP 2048
#define QLOG_DECISIONS_OWN	64

typedef struct QlogConfirm
{
	QcSmallPlan small;
	uint8	   *buffer;			/* made at first use, kept */
	size_t		effect_max;
} QlogConfirm;

/* Take the credit unless it is held. decisions: QLOG_DECISIONS_OWN or QLOG_DECISIONS_MAX, always the same one. */
extern QcStatus qlog_confirm_credit(QlogConfirm *confirm, uint32 decisions, QcError *err);
extern void qlog_confirm_release(QlogConfirm *confirm);

/*
 * A commit that inserts a WAL record of ours begins: takes the credit with which this process could be its own guard.
 * May wait and raise, never inside a critical section.  53100 when the guards have no room in the log.
 */
extern void qlog_guard_prepare(void);

/* The same for workers: says why not. */
extern QcStatus qlog_guard_try_prepare(QcError *err);

/*
 * Reserve the plan; sets the flag of this process when no guard's stands, and returns whether it did.	State lock,
 * critical section.
 */
extern bool qlog_guard_sequence_locked(QcPlan *plan);

/* The WAL record is inserted.	own: what qlog_guard_reserve returned.	Critical section. */
extern void qlog_guard_inserted(QcPlan *plan, bool own);

/* There is joint work to confirm or decisions to log: wake the guards if they sleep, or have so many to log. */
extern void qlog_guard_wake(void);

/* Log the decisions that wait, all of them or one batch, without confirming anything; not all when the log has no room. */
extern QcStatus qlog_decisions_log(bool all, QcError *err);

/* A joint commit begins, and nothing is held: log a batch when too many wait. */
extern void qlog_decisions_help(void);

/* Wait until every entry up to seq that goes to the WAL has its record inserted: only then may a barrier say so. */
extern void qlog_guard_wait_inserted(uint64 seq);

/* Insert a barrier for everything up to seq and flush the WAL through it; returns its end. */
extern XLogRecPtr qlog_guard_barrier(uint64 seq);

/*
 * Log a confirm up to seq, and decisions whose commit records lie below lsn, out of the credit; waits until it is
 * durable.	Returns the number of decisions.
 */
extern uint32 qlog_guard_confirm(QlogConfirm *confirm, uint64 seq, XLogRecPtr lsn, uint32 decisions);

/* The part of shared memory that tells who is about to insert a record. */
extern Size qlog_guard_size(void);
extern void qlog_guard_init(void *block, bool fresh);

#endif							/* QLOG_COMMIT_GUARD_H */
