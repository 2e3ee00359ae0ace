/*
 * admin.h
 *		Who may call the functions that concern the whole server.
 *
 * The privilege EXECUTE does not say enough. Default privileges and GRANT ON ALL FUNCTIONS hand it
 * to roles that nobody meant to make administrators.
 */
#ifndef QLOG_CATALOG_ADMIN_H
#define QLOG_CATALOG_ADMIN_H

#include "postgres.h"

#include "catalog/pg_authid_d.h"
#include "fmgr.h"
#include "nodes/pg_list.h"

/* For a function that no predefined role may call. */
#define QLOG_SUPERUSERS InvalidOid

/*
 * Call this first in such a function. Raises 42501 unless the current role has the privileges of
 * `role`, of the function's owner, or of a role that was granted this function in particular.
 */
extern void qlog_admin_check(FunctionCallInfo fcinfo, Oid role);

/*
 * A grant on all functions is known only by its traces, which a REVOKE can remove. Before a utility statement, the first
 * function returns the roles that have such a grant, or NIL unless the statement revokes EXECUTE. After the statement, the
 * second warns of each of these roles whose remaining grants have begun to count.
 */
extern List *qlog_admin_before_revoke(const Node *statement);
extern void qlog_admin_after_revoke(const List *roles);

#endif							/* QLOG_CATALOG_ADMIN_H */
