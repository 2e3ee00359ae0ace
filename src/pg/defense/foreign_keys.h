/*
 * foreign_keys.h
 *		The referencing side of foreign keys that refer to our tables. triggers.h has the referenced side.
 *
 * PostgreSQL looks for the referenced row as the owner of our table, and casts the key in that query. The
 * owner of the key's type can make any function its cast, so such a query is refused with 42501.
 * PostgreSQL 19 does without the query only if the key needs no cast function, and then runs no code of the key's type.
 */
#ifndef QLOG_DEFENSE_FOREIGN_KEYS_H
#define QLOG_DEFENSE_FOREIGN_KEYS_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* May the current role add a foreign key from an untrusted role's table to this table of ours? */
extern bool qlog_keys_may_add(Oid referenced);

/* Return the ALTER TABLE to run in the place of this one, which may restore such a key, or NULL to run none. */
extern PlannedStmt *qlog_keys_restore(PlannedStmt *planned);

/* Install the hook that sees those queries. */
extern void qlog_keys_init(void);

#endif							/* QLOG_DEFENSE_FOREIGN_KEYS_H */
