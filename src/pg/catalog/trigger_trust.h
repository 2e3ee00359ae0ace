/*
 * trigger_trust.h
 *		Whose code does a trigger run?
 *
 * PostgreSQL does not record who has created a trigger, so a trigger is judged by what it calls. A role is
 * trusted if it is a superuser or may become the owner of the table. Call these functions in a transaction.
 */
#ifndef QLOG_CATALOG_TRIGGER_TRUST_H
#define QLOG_CATALOG_TRIGGER_TRUST_H

#include "postgres.h"

#include "nodes/nodes.h"
#include "utils/reltrigger.h"

/* Does a condition call only harmless functions, and use only types of roles that may become `owner`? */
extern bool qlog_condition_is_trusted(Node *condition, Oid owner);

/* Does the trigger check or cascade a foreign key that refers to its table? */
extern bool qlog_trigger_serves_foreign_key(const Trigger *trigger);

/*
 * Return NULL if the trigger runs only the code of roles that may become `owner`. Otherwise return a
 * sentence that says why not. This reads tgfoid, tgisinternal, tgconstrrelid and tgqual.
 */
extern const char *qlog_trigger_why_untrusted(const Trigger *trigger, Oid owner);

#endif							/* QLOG_CATALOG_TRIGGER_TRUST_H */
