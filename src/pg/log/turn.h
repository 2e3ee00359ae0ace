/*
 * turn.h
 *		Inserting the WAL records of entries that travel, in seq order (doc/internals/protocol.md, W2).
 *
 * Every prefix of the WAL holds a prefix of these entries, so a standby can fold each record as it comes. An entry
 * takes a ticket in the hold of the state lock that sequences it, and the insertions take turns by ticket.
 *
 * A process that must sleep for its turn first hands its record over, if it can. Whoever has the turn then inserts that
 * record too, and marks its entry as filled. So later entries do not wait until the scheduler has run each sleeper.
 */
#ifndef QLOG_LOG_TURN_H
#define QLOG_LOG_TURN_H

#include "postgres.h"

#include "access/xlogdefs.h"

#include "core/commit/plan.h"

/* Before taking the state lock, wait while other processes sleep for their turn. Not interruptible. */
extern void qlog_turn_avoid_stall(void);

/* Take the next ticket, under the exclusive state lock. qlog_turn_insert must follow. */
extern void qlog_turn_take_ticket(void);

/*
 * Get the record of a sealed plan into the WAL, after those of all earlier tickets, and return its end. *is_filled
 * tells whether another process has inserted it, and has marked the entry as filled. Runs in a critical section,
 * without locks. qlog_turn_wake_served must follow.
 */
extern XLogRecPtr qlog_turn_insert(QcPlan *plan, const uint8 *body, uint32 len, bool *is_filled);

/*
 * Wake the processes whose records this one has inserted. Call this once the own entry is filled, because a process
 * that is woken may take our CPU, and no later entry can be written before ours.
 */
extern void qlog_turn_wake_served(void);

/* The end of the last record that had a ticket, and the seq of the last replicated entry in the WAL. Either may be 0. */
extern XLogRecPtr qlog_turn_last_lsn(void);
extern uint64 qlog_turn_last_seq(void);

/* Before the gate opens, make these two cover the entries from before the start, which a standby may lack. */
extern void qlog_turn_started(void);

/* Size and attach the shared tickets. If `fresh` is set, initialize them. */
extern Size qlog_turn_size(void);
extern void qlog_turn_init(void *block, bool fresh);

#endif							/* QLOG_LOG_TURN_H */
