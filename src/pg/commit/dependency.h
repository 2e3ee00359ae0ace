/*
 * dependency.h
 *		What a commit rests on: messages and answers of others that a crash could still take back.
 *
 * With synchronous_commit = off others see an entry before anything of it is durable: a joint one before its commit record
 * is in the WAL on disk, one of queue work alone before our log is synced.  Who consumes what such an entry has brought, or
 * is given an answer that stands in one, must not survive it.  Two numbers in shared memory say how far this goes: the
 * newest commit record, and the newest entry of queue work alone, that were made visible.
 *
 *	 queue work alone	takes an xid when a commit record it may rest on is not flushed: it travels in the WAL behind that
 *						one, and needs no second sync.	In our own log it stands behind what it rests on anyway.
 *	 joint, synchronous our log is flushed first when it may rest on an entry there that is not.
 *	 no entry at all	(a repeated acknowledgement, a duplicate, a pop): both are flushed before it returns.
 *
 *	 retention			what removes finished messages is not filled before what has finished them is flushed.
 *
 * Only who consumes rests on anything: a push alone never waits for others.
 *
 * Callers: xact.c, dedup.c; append.c tells what is visible.
 */
#ifndef QLOG_COMMIT_DEPENDENCY_H
#define QLOG_COMMIT_DEPENDENCY_H

#include "pg/shared/shmem.h"

/* An entry has been settled as committed, or is about to be: joint with the end of its commit record.	State lock. */
extern void qlog_dependency_visible_joint(uint64 lsn);

/* ... of queue work alone, which is not durable. */
extern void qlog_dependency_visible_loose(uint64 seq);

/* Is there a commit record of a visible entry that is not in the WAL on disk? */
extern bool qlog_dependency_wal_pending(void);

/* Everything that is visible by now is durable in our log. Never raises. */
extern void qlog_dependency_flush_log(void);

/* ... and in the WAL. */
extern void qlog_dependency_flush(void);

/* ... in the WAL alone.	Callable in a critical section. */
extern void qlog_dependency_flush_wal(void);

#endif							/* QLOG_COMMIT_DEPENDENCY_H */
