/*
 * leftovers.h
 *		Removing what a job has left in its session, so that the next job does not find it.
 *
 * In handler_run() the session is a client's, whose own objects stay.
 */
#ifndef QLOG_HANDLER_LEFTOVERS_H
#define QLOG_HANDLER_LEFTOVERS_H

#include "postgres.h"

/*
 * Has the last call run SET CONSTRAINTS? The utility hook sets this. Only a new transaction gives the constraints
 * their declared modes again, and even the rollback of the call does not always do so.
 */
extern bool qlog_leftovers_constraint_modes;

/* At the end of a job's subtransaction, drop the cursors and the temporary objects that it has created. */
extern void qlog_leftovers_drop(void);

/*
 * After that subtransaction, forget what may outlast even its rollback: prepared statements and
 * advisory locks of the session.
 */
extern void qlog_leftovers_forget(bool keeps_statements, bool keeps_locks);

/* Does this process hold an advisory lock? This reads the whole lock table. */
extern bool qlog_leftovers_has_locks(void);

#endif							/* QLOG_HANDLER_LEFTOVERS_H */
