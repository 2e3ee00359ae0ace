/*
 * sight_errors.h
 *		The errors of a transaction with one snapshot, whose pop has met a message that it does not see (pop_sight.h).
 *
 * Such a transaction may seem to end with the pop's statement, and yet go on, as in a pipeline. If the pop
 * has taken a newer message, the next query that reads rows therefore fails. No lock may be held.
 */
#ifndef QLOG_READ_SIGHT_ERRORS_H
#define QLOG_READ_SIGHT_ERRORS_H

#include "postgres.h"

#include "nodes/plannodes.h"

#include "core/state/sight.h"

/*
 * End a pop's call. Under REPEATABLE READ, this raises 40001 if it is not certain that an empty result is right, or if a call that
 * `waits` has ended early for the second time. A loop in that transaction would otherwise spin.
 */
extern void qlog_sight_end_call(const QcSight *sight, bool has_delivered, bool waits);

/* At the start of a query in a transaction with one snapshot, raise 40001 if it could miss the rows of a popped message. */
extern void qlog_sight_check_query(const PlannedStmt *statement);

#endif							/* QLOG_READ_SIGHT_ERRORS_H */
