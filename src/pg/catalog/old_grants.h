/*
 * old_grants.h
 *		Restoring a dump that has grants on internal functions of an earlier qlog_jobs.
 *
 * After GRANT ... ON ALL FUNCTIONS, a dump names each function of the schema _qlog_jobs. The restore
 * installs today's version, which lacks some of them. Such a grant has nothing to give, so it is skipped.
 */
#ifndef QLOG_CATALOG_OLD_GRANTS_H
#define QLOG_CATALOG_OLD_GRANTS_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Is this a GRANT or REVOKE of a restore, on an internal function that is gone? */
extern bool qlog_grant_is_obsolete(const Node *statement);

#endif							/* QLOG_CATALOG_OLD_GRANTS_H */
