/*
 * foreign_keys.h
 *		The referencing side of foreign keys that refer to our tables. triggers.h has the referenced side.
 *
 * PostgreSQL looks for the referenced row as the owner of our table, and casts the key in that query. The
 * owner of the key's type can make any function its cast, so such a query is refused with 42501.
 */
#ifndef QLOG_CATALOG_FOREIGN_KEYS_H
#define QLOG_CATALOG_FOREIGN_KEYS_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * If the statement restores a foreign key that is not enforced, return a copy that does not validate the key,
 * because the table may have rows that refer to nothing. Otherwise return the statement itself.
 */
extern Node *qlog_keys_skip_validation(Node *statement);

/* Install the hook that sees those queries. */
extern void qlog_keys_init(void);

#endif							/* QLOG_CATALOG_FOREIGN_KEYS_H */
