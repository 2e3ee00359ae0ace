/*
 * decisions.h
 *		Logging the decisions on joint entries, in entries of their own (doc/internals/protocol.md, C10).
 *
 * Unless the server replicates, most decisions go with a guard's confirm instead (guard.h). A
 * confirm does not travel, so a replicating server logs them all here. The callers are the guards,
 * joint commits and the checkpointer.
 */
#ifndef QLOG_LOG_DECISIONS_H
#define QLOG_LOG_DECISIONS_H

#include "postgres.h"

#include "core/base/error.h"
#include "core/state/mem.h"

/*
 * Log the waiting decisions, either all or one batch, without a confirm. Stops with an error
 * status if the log has no room. Takes the state lock.
 */
extern QcStatus qlog_decisions_log(bool all, QcError *err);

/* Before a joint commit, log one batch if too many decisions are waiting. Hold no lock. */
extern void qlog_decisions_help(void);

/*
 * Before a joint commit that answers so many messages, log the waiting decisions if a replay might
 * not have room for their messages. The server has freed these, but a replay keeps them until it
 * meets the decision. Hold no lock.
 */
extern void qlog_decisions_bound_answers(uint64 messages);

/*
 * Settle a joint entry as rolled back. If the server replicates and the entry does more than push,
 * its decision is logged in the same hold of the state lock, room permitting (W6). The caller is
 * aborting, with interrupts held.
 */
extern void qlog_decisions_roll_back(QcRef unsettled);

#endif							/* QLOG_LOG_DECISIONS_H */
