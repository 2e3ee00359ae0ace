/*
 * schema_names.h
 *		Keeping the name of a schema that holds one of our extensions, or is about to.
 *
 * Scripts and privileged SQL look up such a schema by its name. So only a superuser can rename it, and nobody can rename
 * or drop it while a script runs. Recent minor versions of PostgreSQL lock the schemas of a script too, but we do not
 * rely on that.
 */
#ifndef QLOG_DEFENSE_SCHEMA_NAMES_H
#define QLOG_DEFENSE_SCHEMA_NAMES_H

#include "postgres.h"

#include "nodes/nodes.h"

/*
 * Call this before a utility statement. If that renames a schema, the new name is returned, and otherwise NULL.
 * Raises 42501 for a statement that would wait for one of our locks only to be refused.
 */
extern const char *qlog_schema_names_before(const Node *statement);

/* Call this after such a rename. Raises 42501 if the schema is one of ours, unless the role is a superuser. */
extern void qlog_schema_names_check_rename(const char *new_name);

/* Call this when the row of any extension has been created or changed, which is before its script runs. */
extern void qlog_schema_names_lock_for_script(Oid extension);

#endif							/* QLOG_DEFENSE_SCHEMA_NAMES_H */
