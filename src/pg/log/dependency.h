/*
 * dependency.h
 *		Dependencies on commits that are visible but that a crash could still undo.
 *
 * With synchronous_commit = off an entry is visible before it is durable: a joint one before its
 * commit record is flushed, a queue-only one before our log is synced. Work that consumes such an
 * entry's messages, or reports its result, must not survive a crash without it. Shared memory
 * therefore records the newest visible commit record and the newest queue-only entry that became
 * visible unsynced. There are four cases.
 *
 * 1. A queue-only transaction takes an xid if a visible commit record is not flushed. It then
 * follows that record in the WAL and needs no second sync. In our own log it follows its
 * dependencies anyway.
 *
 * 2. A synchronous joint transaction first flushes our log, if a visible entry there is not
 * durable. So does any transaction that takes a local queue's dedup id again, if the WAL gets its entry.
 * It also waits for cancels, dead letters and retention, which free ids outside any transaction.
 *
 * 3. A transaction without an entry (a repeated acknowledgement, a duplicate, a pop) flushes both
 * before it returns.
 *
 * 4. Retention does not fill an entry that removes finished messages until the commits that
 * finished them are flushed. The same holds for an entry that copies a message because it has
 * fallen due or has died, and for the commit that pushed the message.
 *
 * Only consumers have such dependencies. Those on tables and sequences are the subject of seen_wal.h.
 */
#ifndef QLOG_LOG_DEPENDENCY_H
#define QLOG_LOG_DEPENDENCY_H

#include "pg/shared/shmem.h"

/*
 * Note that a joint entry, whose commit record ends at lsn, is becoming visible. The caller holds
 * the state lock exclusively.
 */
extern void qlog_dependency_visible_joint(uint64 lsn);

/* The same for a queue-only entry that is not durable yet. */
extern void qlog_dependency_visible_loose(uint64 seq);

/* The same for an immediate entry that ends messages. 0 stands for none. */
extern void qlog_dependency_visible_end(uint64 seq);

/* Is the commit record of any visible entry not flushed yet? */
extern bool qlog_dependency_wal_pending(void);

/*
 * Return the newest entry that may have freed a dedup id and is not durable in our log, or 0.
 * `answers` says whether the answers of transactions free ids too.
 */
extern uint64 qlog_dependency_pending_end(bool answers);

/* Make all visible queue-only entries durable in our log. Never raises. */
extern void qlog_dependency_flush_log(void);

/* Make all visible entries durable, by flushing both our log and the WAL as needed. */
extern void qlog_dependency_flush(void);

/* Flush the commit records of all visible entries. May be called in a critical section. */
extern void qlog_dependency_flush_wal(void);

#endif							/* QLOG_LOG_DEPENDENCY_H */
