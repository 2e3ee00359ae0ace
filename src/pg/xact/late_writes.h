/*
 * late_writes.h
 *		Transactions whose rows another library commits, in callbacks that run after ours.
 *
 * PostgreSQL calls the callbacks of a commit in the reverse order of their registration, and Citus must be loaded first.
 * So when qlog plans a commit, rows on other nodes have left no transaction id and no statistics here. Citus writes its
 * own row only afterwards, and PostgreSQL's commit record then decides the rows on all nodes (doc/internals/protocol.md, C24).
 *
 * All of this is off, and no hook is installed, unless Citus is loaded or qlog.late_writes is on.
 */
#ifndef QLOG_XACT_LATE_WRITES_H
#define QLOG_XACT_LATE_WRITES_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* Is Citus loaded, or qlog.late_writes on? */
extern bool qlog_has_late_writers;

/* Called by _PG_init while preloading. */
extern void qlog_late_writes_init(void);

/* Is this the plan of another library for a statement that writes? */
extern bool qlog_late_writes_in_plan(const PlannedStmt *plan);

/* Has the transaction changed rows that another library keeps? What a savepoint has rolled back does not count. */
extern bool qlog_late_writes_has_rows(void);

/*
 * May another library write for this transaction during its commit? This errs on the safe side, and is true of every
 * transaction that has used a table. Call it at PRE_COMMIT or COMMIT, while the locks are held.
 */
extern bool qlog_late_writes_are_possible(void);

/* At PRE_COMMIT, before anything is pinned or logged: ask Citus for two phases if the transaction needs them, or refuse it (two_phase.h). */
extern void qlog_late_writes_pre_commit(void);

/* Is this transaction a part of one that Citus runs for a client of another node, where qlog sees all its rows? */
extern bool qlog_late_writes_is_part(void);

#endif							/* QLOG_XACT_LATE_WRITES_H */
