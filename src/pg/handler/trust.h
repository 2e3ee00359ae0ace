/*
 * trust.h
 *		Keeping other roles from running their code as a handler's owner, who is the current role.
 *
 * A role is trusted if it may become the owner anyway. Call these functions in a transaction.
 */
#ifndef QLOG_HANDLER_TRUST_H
#define QLOG_HANDLER_TRUST_H

#include "postgres.h"

#include "access/htup.h"

/*
 * Raise 42501 if a role that is not trusted could replace the function with this row of pg_proc, or an
 * object that it finds in its own schema. `name` is for the message.
 */
extern void qlog_trust_check(HeapTuple function, const char *name);

/* Name a role that is not trusted and may create objects in the schema, or return NULL. */
extern const char *qlog_trust_stranger_in(Oid schema);

/* Return the search path in an array of settings, as the catalogs store them for functions and roles, or NULL. */
extern char *qlog_trust_path_in(Datum config);

/* Has the function with this row of pg_proc a SET search_path clause? */
extern bool qlog_trust_has_own_path(HeapTuple function);

/* Say why the current role could not connect to this database, or return NULL. */
extern const char *qlog_trust_why_no_login(void);

#endif							/* QLOG_HANDLER_TRUST_H */
