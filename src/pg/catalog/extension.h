/*
 * extension.h
 *		qlog's row in pg_extension. Call these functions in a transaction, without an LWLock.
 */
#ifndef QLOG_CATALOG_EXTENSION_H
#define QLOG_CATALOG_EXTENSION_H

#include "postgres.h"

/* Return the OID of qlog in this database, even while it is being created, or InvalidOid. */
extern Oid	qlog_extension_oid(void);

/* Return the OID of our table or view with this name, or InvalidOid. */
extern Oid	qlog_extension_relation(const char *name);

/*
 * Raise 42501 if one of our objects calls a function or operator that is neither ours nor built in.
 * Call this after our script has run. The script looks up names in the target schema, where another
 * role may have put a closer match for a built-in function, to have it run by readers of our views.
 */
extern void qlog_extension_check_calls(void);

/* Qualify the name of one of our functions with its schema, for a statement that a hint offers. */
extern const char *qlog_extension_qualify(const char *function);

#endif							/* QLOG_CATALOG_EXTENSION_H */
