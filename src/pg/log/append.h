/*
 * append.h
 *		The steps by which every entry enters the log: credit, lock, sequence, fill, settle.
 *
 * There are four ways in.  The first two are here, and commit.h builds the other two from them.
 *
 * 1. At once (a pop, a nack, most work of the workers):
 *
 *		qlog_append_begin(plan);
 *		if (the state still calls for the entry)
 *			qlog_append_sequence(plan);
 *		seq = qlog_append_end(plan);
 *
 *    For an entry without messages, qlog_log_small takes these steps in one call.
 * 2. Prepared, for an entry that is due where nothing may fail (the end of a transaction's leases,
 *    a guard's confirm): qlog_append_prepare early, and later qlog_append_resume in the place of
 *    qlog_append_begin.
 * 3. Through the WAL, for an entry on which joint transactions may depend: qlog_commit_in_wal.
 * 4. With the transaction: qlog_commit_pre, then qlog_commit_event or qlog_commit_abort.
 *
 * In all four ways, an entry that turns out to travel (core/state/travel.h) gets its WAL record
 * before qlog_append_end returns. carry.h has the functions that wait for it.
 *
 * Between begin (or resume) and end the caller holds the state lock and is in a critical section:
 * it must not allocate, wait or raise. Before sequencing it may encode the effects of a small
 * plan; afterwards it sees the state with the effects applied.
 */
#ifndef QLOG_LOG_APPEND_H
#define QLOG_LOG_APPEND_H

#include "pg/shared/shmem.h"

#include "core/apply/apply.h"
#include "core/commit/plan.h"

/* qc_plan_build with this server's segment size, in the current memory context. */
extern QcStatus qlog_plan_build(QcPlan *plan, const QcOp *ops, size_t nops, uint64 xid,
								uint16 flags, QcError *err);

/*
 * Take the plan's credit and keep the state lock. May wait while room is made, and can be
 * cancelled meanwhile. If there is no room the first form raises (53100, 53200, 54000); the second
 * returns the reason and holds nothing.
 */
extern void qlog_append_begin(QcPlan *plan);
extern QcStatus qlog_append_try_begin(QcPlan *plan, QcError *err);

/* Give the entry its seq and its places, and apply its effects.  Cannot fail. */
extern void qlog_append_sequence(QcPlan *plan);

/*
 * Release the state lock, fill the entry and return its seq. The entry is not yet in the files
 * (flush.h). If the plan was not sequenced, its credit is given back and the result is 0.
 */
extern uint64 qlog_append_end(QcPlan *plan);

/* The same for an entry that copies messages outside a transaction, and must not outlive their pushes (dependency.h). */
extern uint64 qlog_append_end_dependent(QcPlan *plan);

/*
 * Begin (or resume, if the plan is prepared), sequence and end.  Never raises for a prepared plan.
 */
extern uint64 qlog_append(QcPlan *plan);

/* An entry without messages, which is in force as soon as it has its seq. */
typedef struct QlogSmallEntry
{
	/*
	 * Write at most max_bytes of effects and return their number, or 0 to log nothing. This runs
	 * in a critical section and in the exclusive hold of the state lock that sequences the entry.
	 * So it can check the state, but must not allocate, wait or raise.
	 */
	uint32		(*encode) (void *context, QcWriter *w);
	void	   *context;
	size_t		max_bytes;

	/* These are optional. */
	QcPlanNeeds needs;			/* the objects that the effects add to the state */
	const void *uses;			/* the partitions to load first, as in qc_plan_small_uses */
	uint32		nuses;
	uint32		use_stride;
	bool		dependent;		/* it removes messages, so it must not outlive the joint commits
								 * that are visible now (dependency.h) */

	/* The results. seq is 0 if nothing was logged. */
	uint64		seq;
	int64		created_at;
} QlogSmallEntry;

/*
 * Log a small entry, without flushing it. Both forms take the state lock, and wait and fail like
 * qlog_append_begin. The first returns entry->seq.
 */
extern uint64 qlog_log_small(QlogSmallEntry *entry);
extern QcStatus qlog_try_log_small(QlogSmallEntry *entry, QcError *err);

/* The same for one effect that needs no check, with one item or with none (NULL). seq may be NULL. */
extern QcStatus qlog_try_log_effect(QcEffectKind kind, const void *fixed, const void *item, uint64 *seq, QcError *err);

/*
 * Take the plan's credit for later; waits and fails like qlog_append_begin. The plan must live
 * until it is appended or cancelled. A credit holds up no other process, however long it is kept.
 */
extern void qlog_append_prepare(QcPlan *plan);
extern QcStatus qlog_append_try_prepare(QcPlan *plan, QcError *err);

/*
 * The same in an exclusive hold of the state lock that the caller needs anyway. Neither waits nor
 * raises. If the result is false, qlog_append_prepare will make room or say what is wrong.
 */
extern bool qlog_append_prepare_in_passing(QcPlan *plan);

/*
 * Begin the entry of a prepared plan. Never raises: it is a PANIC if a full ring cannot be written
 * out.
 */
extern void qlog_append_resume(const QcPlan *plan);

/* Give back the plan's credit, if it has one.  Takes the state lock. */
extern void qlog_append_cancel(QcPlan *plan);

/*
 * Settle an entry. lsn is the end of PostgreSQL's commit record, or 0. Takes the state lock; never
 * raises.
 */
extern void qlog_settle(QcRef unsettled, bool committed, uint64 lsn);

/* Settle a queue-only entry as committed; if sync is set, make it durable first.  Never raises. */
extern void qlog_settle_queue_only(const QcPlan *plan, bool sync);

/* Make an entry of this process durable: in our log and, if it travels, on the standbys. Never raises. */
extern void qlog_append_flush(uint64 seq);

#endif							/* QLOG_LOG_APPEND_H */
