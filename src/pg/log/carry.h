/*
 * carry.h
 *		The WAL records of entries, and waiting for them (doc/internals/protocol.md, W1 to W3).
 *
 * The records of entries that travel are encoded in parallel, and inserted in seq order (turn.h).
 *
 * Other entries have a record only for this server's own recovery, and need no ticket. The callers
 * are append.c and the functions that answer a client.
 */
#ifndef QLOG_LOG_CARRY_H
#define QLOG_LOG_CARRY_H

#include "postgres.h"

#include "core/base/error.h"
#include "core/commit/plan.h"

/*
 * Provide memory for the plan's WAL record in the current context, and free it again. Nearly all
 * plans need none. Returns QC_FULL, or QC_LIMIT if the entry is too large for the WAL.
 */
extern QcStatus qlog_carry_prepare(QcPlan *plan, QcError *err);
extern void qlog_carry_forget(QcPlan *plan);

/* Would qlog_carry_prepare have nothing to do? */
extern bool qlog_carry_is_prepared(const QcPlan *plan);

/*
 * Insert the record of an entry that has a ticket (turn.h). Returns true if another process has done that, and has
 * filled the entry too. Runs in a critical section, without locks.
 */
extern bool qlog_carry_in_turn(QcPlan *plan);

/* Insert the record of a filled entry that does not travel. */
extern void qlog_carry_now(const QcPlan *plan);

/*
 * Flush the travelling entries of this process, and wait for the standbys that synchronous_commit
 * asks for. After the commit, a cancel ends the wait with PostgreSQL's warning. Before it, a cancel
 * or a timeout raises its error. Hold no lock.
 */
extern void qlog_carry_await(void);

/*
 * An answer rests on a settled transaction of this queue, as a duplicate or a repeated ack does. The
 * next wait, at the latest that of the commit, covers that transaction. Needs the state lock.
 */
extern void qlog_carry_rest_on(const QcQueue *queue);

/* Have qlog_carry_end_xact wait for this process's entries, if the transaction commits synchronously. */
extern void qlog_carry_await_later(void);
extern void qlog_carry_end_xact(bool committed);

#endif							/* QLOG_LOG_CARRY_H */
