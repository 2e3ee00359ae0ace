/*
 * audit.h
 *		The lines in the server log that say who has purged, moved or dropped how many messages.
 *
 * A call notes its role and its queue after it has staged its work. The line is written once the transaction has
 * committed, with the count of that moment. A queue that the transaction itself has created gets none.
 */
#ifndef QLOG_LOG_AUDIT_H
#define QLOG_LOG_AUDIT_H

#include "postgres.h"

#include "access/xact.h"

#include "pg/base/args.h"

#include "core/commit/plan.h"

/* Note a call. These take the state lock, shared. All purges of one queue share a line. A NULL partition means all.
 * has_rows says that the history names each letter, so that it needs no note of their removal. */
extern void qlog_audit_purge(uint64 queue, const QlogName *partition);
extern void qlog_audit_purge_dead(uint64 queue, QlogName group, uint64 letters, bool has_rows);
extern void qlog_audit_seek(uint64 queue, QlogName group, const char *target);
extern void qlog_audit_unsubscribe(uint64 queue, QlogName group);
extern void qlog_audit_drop(uint64 queue);

/*
 * Read the counters of the queues that the plan purges, before and after its decision is applied. Both calls belong
 * in one hold of the state lock, because other transactions may purge the same queues.
 */
extern void qlog_audit_note_purges(const QcPlan *plan, bool applied);

/* Call these around the handling of a transaction's event, and for a subtransaction that aborts. */
extern void qlog_audit_before_event(XactEvent event);
extern void qlog_audit_after_event(XactEvent event);
extern void qlog_audit_roll_back(SubTransactionId subtransaction);

#endif							/* QLOG_LOG_AUDIT_H */
