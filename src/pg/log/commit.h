/*
 * commit.h
 *		Entries that commit with a transaction or travel in the WAL: ways 3 and 4 of append.h.
 */
#ifndef QLOG_LOG_COMMIT_H
#define QLOG_LOG_COMMIT_H

#include "pg/log/append.h"

/*
 * Log an entry and insert its WAL record, which carries the entry or, once our log has it durably,
 * refers to it. If no guard's flag is set, this backend acts as guard itself. May wait, and may
 * raise 53100, 53200, 54000.
 */
extern void qlog_commit_in_wal(QcPlan *plan);

/*
 * The same for a worker outside a transaction; it returns errors. The plan is carried and has no
 * xid. Unless it is immediate, it is settled here, once its record is inserted. check may be NULL,
 * and runs under the state lock; if it returns false, nothing is logged and plan->seq stays 0.
 */
typedef bool (*QlogCheck) (void *context);
extern QcStatus qlog_commit_try_in_wal(QcPlan *plan, QlogCheck check, void *context, QcError *err);

/*
 * Before qlog_commit_pre: prepare the entry for the decision of an ordered plan
 * (core/commit/order.h), in the current memory context. Returns NULL for any other plan. Pass it
 * to qlog_commit_event, or cancel it.
 */
extern QcSmallPlan *qlog_commit_order(const QcPlan *plan);

/*
 * Settle a committed ordered entry by logging its decision. The caller must flush the decision
 * before the commit returns. Otherwise later commits might survive a crash in the WAL alone, and
 * recovery would have to guess their order. Takes the state lock; never raises.
 */
extern void qlog_commit_in_order(QcPlan *plan, QcSmallPlan *order);

/*
 * XACT_EVENT_PRE_COMMIT. A queue-only plan (xid 0) is prepared; a joint one goes through
 * qlog_commit_in_wal. May wait and raise. Exactly one of qlog_commit_event and qlog_commit_abort
 * must follow.
 */
extern void qlog_commit_pre(QcPlan *plan);

/*
 * XACT_EVENT_COMMIT. A queue-only plan is appended, flushed (unless synchronous_commit is off) and
 * settled. A joint one is settled, by a durable decision if it is ordered. Never raises.
 */
extern void qlog_commit_event(QcPlan *plan, QcSmallPlan *order);

/*
 * XACT_EVENT_ABORT, also if qlog_commit_pre raised: give the credit back, or settle the entry as
 * aborted.
 */
extern void qlog_commit_abort(QcPlan *plan);

#endif							/* QLOG_LOG_COMMIT_H */
