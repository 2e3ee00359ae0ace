/*
 * namesakes.h
 *		Statements that name one of our routines without its argument types.
 *
 * PostgreSQL accepts that only for a unique name, so an overload would break a statement that worked in
 * a release. Where a name has several routines, all of qlog, qlog_jobs or qlog_router, the types are filled in:
 * GRANT and REVOKE get all forms, and other statements the one that was released first.
 */
#ifndef QLOG_CATALOG_NAMESAKES_H
#define QLOG_CATALOG_NAMESAKES_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Does this utility statement name any routine without types? It reads no catalog. */
extern bool qlog_namesakes_concern(Node *statement);

/* Fill in the types, in place. A statement that needs none is left as it is. */
extern void qlog_namesakes_resolve(Node *statement);

#endif							/* QLOG_CATALOG_NAMESAKES_H */
