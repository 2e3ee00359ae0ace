/*
 * names.h
 *		The backend's memory of names: queues by name and by id, partitions by queue and name.
 *
 * Ids are never used again, so what is remembered can only be out of date, never be somebody else's.  When any queue of the
 * server has changed (QlogShared.catalog_generation), each entry is compared with the state before it is used again, and
 * forgotten when it is not so any more.  That takes no lock on its name: whoever knows a queue does not wait for somebody
 * who is about to rename it, whatever happens to others.  Callers: lookup.c, partition.c.
 */
#ifndef QLOG_CATALOG_NAMES_H
#define QLOG_CATALOG_NAMES_H

#include "pg/commit/stage.h"

/* scopes; any other one is a queue's id, of whose partitions the names are */
#define QLOG_NAMES_QUEUES	UINT64CONST(0)	/* queues of this database */
#define QLOG_NAMES_BY_ID	PG_UINT64_MAX	/* queues by id; the name is its bytes */

typedef struct QlogNamed
{
	QlogQueue	queue;			/* unused for a partition */
	uint64		partition;
} QlogNamed;

/*
 * Queues have changed: bring what is remembered of this name up to date, false = it does not mean the same object any more.
 */
typedef bool (*QlogNamedCheck) (uint64 scope, QlogName name, QlogNamed *named);

/* NULL = not remembered.  Valid until the next call of either. */
extern QlogNamed *qlog_names_find(uint64 scope, QlogName name, QlogNamedCheck check);

/*
 * The same, a new one with undefined contents when it was not; may raise for lack of memory.	What is entered was read from
 * the state after the last qlog_names_find.
 */
extern QlogNamed *qlog_names_enter(uint64 scope, QlogName name);

/* Where the ACLs of remembered queues live: at least until the end of the transaction. */
extern MemoryContext qlog_names_acl_context(void);

#endif							/* QLOG_CATALOG_NAMES_H */
