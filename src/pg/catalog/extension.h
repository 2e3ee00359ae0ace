/*
 * extension.h
 *		qlog's row in pg_extension. Call these functions in a transaction, without an LWLock.
 */
#ifndef QLOG_CATALOG_EXTENSION_H
#define QLOG_CATALOG_EXTENSION_H

#include "postgres.h"

/* Is this extension qlog? It may be one that the current command is creating. */
extern bool qlog_is_extension(Oid extension);

/* Qualify the name of one of our functions with its schema, for a statement that a hint offers. */
extern const char *qlog_extension_qualify(const char *function);

#endif							/* QLOG_CATALOG_EXTENSION_H */
