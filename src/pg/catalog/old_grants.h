/*
 * old_grants.h
 *		Restoring a dump that has grants on internal functions of an earlier release.
 *
 * After GRANT ... ON ALL FUNCTIONS, a dump names each function of our extensions. The restore
 * installs today's version, which lacks some of them. Such a grant has nothing to give, so it is skipped.
 * A GRANT or a REVOKE follows a function that has a new name or a further argument.
 */
#ifndef QLOG_CATALOG_OLD_GRANTS_H
#define QLOG_CATALOG_OLD_GRANTS_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Return the statement to run in the place of this one, or NULL if there is none. A changed statement is a copy. */
extern Node *qlog_old_grant_amend(Node *statement);

#endif							/* QLOG_CATALOG_OLD_GRANTS_H */
