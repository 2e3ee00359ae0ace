/*
 * seen_wal.h
 *		Keeping queue-only work from surviving a crash without the rows that its session has seen.
 *
 * PostgreSQL shows rows of asynchronous commits, and values of sequences, before their WAL is
 * flushed. That is safe for tables, because a later commit record follows that WAL. A queue-only
 * transaction has no commit record. So each session notes whether it has used a table or a
 * sequence, in this transaction or in an earlier one, and its next queue work follows the WAL of
 * that time (doc/internals/protocol.md, C16). A session that only calls the functions of qlog pays nothing.
 *
 * dependency.h does the same for the messages and answers that a transaction has seen.
 */
#ifndef QLOG_XACT_SEEN_WAL_H
#define QLOG_XACT_SEEN_WAL_H

#include "postgres.h"

#include "access/xact.h"

/* Call this for each event of every transaction, with or without queue work. */
extern void qlog_seen_wal_event(XactEvent event);

/* Has the current transaction used a table or a sequence? Its locks must still be held. */
extern bool qlog_seen_holds_relation_lock(void);

/* Note the relations used so far. A subtransaction that is rolled back gives up its locks, but its caller may keep what it has read. */
extern void qlog_seen_wal_note(void);

/*
 * Make the staged work follow the WAL that it rests on, by flushing that WAL or by assigning an xid.
 * Call this at PRE_COMMIT, with staged work and without a lock. May raise.
 */
extern void qlog_seen_wal_follow(void);

#endif							/* QLOG_XACT_SEEN_WAL_H */
