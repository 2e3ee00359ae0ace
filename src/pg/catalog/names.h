/*
 * names.h
 *		The backend's cache of names: queues by name and by id, and partitions by queue and name.
 *
 * Ids are never reused, so an entry can be stale but cannot denote another object. After any queue
 * has changed (QlogShared.catalog_generation), each entry is checked against the state before its
 * next use. The check does not lock the name, so a backend that knows a queue never waits for a
 * transaction that is renaming it.
 *
 * The cache is private and needs no lock. lookup.c and partition.c use it.
 */
#ifndef QLOG_CATALOG_NAMES_H
#define QLOG_CATALOG_NAMES_H

#include "pg/xact/stage.h"

/* Scopes of names. Any other scope is a queue's id, and holds the names of its partitions. */
#define QLOG_NAMES_QUEUES	UINT64CONST(0)	/* queues of this database */
#define QLOG_NAMES_BY_ID	PG_UINT64_MAX	/* queues by id; the name is its bytes */

/* The object that a cached name denotes: a queue or a partition. */
typedef struct QlogNamed
{
	QlogQueue	queue;			/* unused for a partition */
	uint64		partition;
} QlogNamed;

/* Refresh a possibly stale entry. Returns false if the name no longer means the same object. */
typedef bool (*QlogNamedCheck) (uint64 scope, QlogName name, QlogNamed *named);

/*
 * Return the entry for a name, or NULL. If the catalog has changed, `check` first refreshes or
 * rejects it. The pointer is valid until the next call into the cache.
 */
extern QlogNamed *qlog_names_find(uint64 scope, QlogName name, QlogNamedCheck check);

/*
 * Find or add an entry, which the caller fills with data read from the state since the last
 * qlog_names_find. May raise an out-of-memory error.
 */
extern QlogNamed *qlog_names_enter(uint64 scope, QlogName name);

/* The context for the ACLs of cached queues. It lasts at least until the transaction ends. */
extern MemoryContext qlog_names_acl_context(void);

#endif							/* QLOG_CATALOG_NAMES_H */
