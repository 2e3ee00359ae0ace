/*
 * lockers.h
 *		The transactions that have locked messages, and how a purge or a seek waits for them (doc/internals/protocol.md, C17).
 *
 * No lock of qlog's own may be held.
 */
#ifndef QLOG_CHANGE_LOCKERS_H
#define QLOG_CHANGE_LOCKERS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "core/state/cordon.h"

/* The locks of one transaction in one queue. */
typedef struct QlogLocker
{
	uint64		queue;
	QcClaimant	owner;			/* of one of them */
	uint64		messages;
	int64		age_us;			/* of the oldest */
} QlogLocker;

/* List the QlogLocker of a scope, or of all queues if that is 0. Takes the state lock in short holds, shared. */
extern List *qlog_lockers(uint64 scope);

/*
 * At PRE_COMMIT, wait until no other transaction has locked a message that this one purges or seeks, and keep
 * that so until it ends. The wait obeys statement_timeout.
 * Returns false if the transaction does none of these.
 */
extern bool qlog_lockers_exclude(void);

#endif							/* QLOG_CHANGE_LOCKERS_H */
