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

/* Return a search path of pg_catalog, those of the n schemas in which only trusted roles can create objects, and pg_temp. */
extern char *qlog_trust_search_path(const Oid *schemas, int n);

/* Say why the current role could not connect to this database, or return NULL. */
extern const char *qlog_trust_why_no_login(void);

#endif							/* QLOG_HANDLER_TRUST_H */
