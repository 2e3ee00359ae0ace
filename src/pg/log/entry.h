/*
 * entry.h
 *		The steps of an entry in our own log, without regard to the WAL.
 *
 * Only append.c and the confirms of guard.c use these steps. All other code goes through append.h,
 * which adds the WAL record of an entry that has one.
 */
#ifndef QLOG_LOG_ENTRY_H
#define QLOG_LOG_ENTRY_H

#include "postgres.h"

#include "core/base/error.h"
#include "core/commit/plan.h"

/*
 * Ask for the plan's credit until it is granted or refused. If a log or the ring lacks room, make
 * room without the state lock and ask again. A plan that adds nothing to the queues may draw on the
 * disk reserve. On QC_OK the state lock is held and the ring has room. Otherwise nothing is held.
 */
extern QcStatus qlog_entry_credit(QcPlan *plan, QcError *err);

/* Ask once, in the caller's exclusive hold of the state lock. Returns true if the credit is granted. */
extern bool qlog_entry_credit_in_passing(QcPlan *plan);

/* Give back the plan's credit, if it has one. Takes the state lock. */
extern void qlog_entry_cancel(QcPlan *plan);

/* For a credited plan, begin a critical section and take the state lock, with room in the ring. */
extern void qlog_entry_resume(const QcPlan *plan);

/* Give the entry its seq and its places, and apply its effects. Cannot fail. */
extern void qlog_entry_sequence(QcPlan *plan);

/* Copy a sequenced entry into the ring. Runs in a critical section, without the state lock. */
extern void qlog_entry_fill(QcPlan *plan);

/* The end of qlog_entry_fill alone, for an entry that another process has marked as filled. */
extern void qlog_entry_note_filled(const QcPlan *plan);

/* Flush the entries of an exiting process if the checkpointer has gone. Never raises. */
extern void qlog_entry_flush_if_leaving(void);

#endif							/* QLOG_LOG_ENTRY_H */
