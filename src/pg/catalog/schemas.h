/*
 * schemas.h
 *		The schemas of our extensions: whether they still have their names, and who owns them.
 *
 * The functions of qlog_jobs, qlog_router and pgmq contain the names of their schemas. After a rename, any role that
 * may create a schema could take the old name.
 */
#ifndef QLOG_CATALOG_SCHEMAS_H
#define QLOG_CATALOG_SCHEMAS_H

#include "pg/catalog/extension.h"

/* Return the OIDs of the extension's schema and of its internal one, or NIL if it is not installed. */
extern List *qlog_schemas_of(QlogExtension which);

/* Return a name that the extension's functions use, but that its schema no longer has, or NULL. It is quoted as needed. */
extern const char *qlog_schemas_lost_name(QlogExtension which);

/* If there is such a name, report it at this level with the SQLSTATE 55000. */
extern void qlog_schemas_report_renamed(QlogExtension which, int level);

/* Return the status of the check "schemas" of qlog_check_setup(), and set its detail and hint. */
extern const char *qlog_schemas_check(const char **detail, const char **hint);

#endif							/* QLOG_CATALOG_SCHEMAS_H */
