/*
 * namesakes.h
 *		A GRANT or REVOKE that names one of our routines without its argument types.
 *
 * PostgreSQL accepts that only for a unique name. Where a name has several routines, all of qlog, qlog_jobs
 * or qlog_router, the statement gets all of them.
 */
#ifndef QLOG_CATALOG_NAMESAKES_H
#define QLOG_CATALOG_NAMESAKES_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Is this a GRANT or REVOKE that names any routine without types? It reads no catalog. */
extern bool qlog_namesakes_concern(const Node *statement);

/* Fill in the types, in place. A statement that needs none is left as it is. */
extern void qlog_namesakes_resolve(GrantStmt *statement);

#endif							/* QLOG_CATALOG_NAMESAKES_H */
