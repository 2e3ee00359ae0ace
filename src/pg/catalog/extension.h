/*
 * extension.h
 *		qlog's row in pg_extension. Call these functions in a transaction, without an LWLock.
 */
#ifndef QLOG_CATALOG_EXTENSION_H
#define QLOG_CATALOG_EXTENSION_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* Return the OID of qlog in this database, even while it is being created, or InvalidOid. */
extern Oid	qlog_extension_oid(void);

/* Return the OID of our table or view with this name, or InvalidOid. */
extern Oid	qlog_extension_relation(const char *name);

/* Is this extension qlog, or one of those that come with it? */
extern bool qlog_extension_is_ours(Oid extension);

/* Is the object a member of one of these extensions? */
extern bool qlog_extensions_have(Oid class, Oid object);

/* Return copies of the pg_depend rows that point to an object. */
extern List *qlog_dependents_of(Oid class, Oid object);

/* Return copies of the pg_depend rows that start at an object. */
extern List *qlog_dependencies_of(Oid class, Oid object);

/*
 * Raise 42501 if an object of the named extension calls a function or operator that is neither ours nor
 * built in, or uses a relation or type of an ordinary role. A missing extension passes.
 * Call this after its script has run. The script looks up names in the target schema, where another
 * role may have put a closer match for a built-in function, to have it run by readers of our views.
 */
extern void qlog_extension_check_calls(const char *name);

/* Do the same for one object and its parts, such as the members of an extension or a view's rule. */
extern void qlog_extension_check_object(Oid class, Oid object);

/* Qualify the name of one of our functions with its schema, for a statement that a hint offers. */
extern const char *qlog_extension_qualify(const char *function);

#endif							/* QLOG_CATALOG_EXTENSION_H */
