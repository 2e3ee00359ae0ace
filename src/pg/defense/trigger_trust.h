/*
 * trigger_trust.h
 *		Whose code does a trigger run?
 *
 * PostgreSQL does not record who has created a trigger, so a trigger is judged by what it calls. Call these
 * functions in a transaction.
 *
 * On our tables a trigger is "untrusted" unless it is known to run only the code of roles that may become the table's
 * owner. On the application's tables it is "dangerous" only if it is known to run an ordinary role's code as a superuser.
 */
#ifndef QLOG_DEFENSE_TRIGGER_TRUST_H
#define QLOG_DEFENSE_TRIGGER_TRUST_H

#include "postgres.h"

#include "catalog/pg_trigger.h"
#include "nodes/nodes.h"
#include "utils/reltrigger.h"

#define QLOG_ANY_WRITE (TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE)

/* Is the trigger enabled under the current session_replication_role? */
extern bool qlog_trigger_is_enabled(const Trigger *trigger);

/* Does a condition call only harmless functions, and use only types of roles that may become `owner`? */
extern bool qlog_condition_is_trusted(Node *condition, Oid owner);

/* Does the trigger check or cascade a foreign key that refers to its table? */
extern bool qlog_trigger_serves_foreign_key(const Trigger *trigger);

/*
 * Return NULL if the trigger runs only the code of roles that may become `owner`. Otherwise return a
 * sentence that says why not. This reads tgfoid, tgisinternal, tgconstrrelid and tgqual.
 */
extern const char *qlog_trigger_why_untrusted(const Trigger *trigger, Oid owner);

/*
 * Return a sentence that says how the trigger would run an ordinary role's code as a superuser, or NULL. Its
 * condition runs as `condition_role`, and its function as `function_role`.
 */
extern const char *qlog_trigger_why_dangerous(const Trigger *trigger, Oid condition_role, Oid function_role);

#endif							/* QLOG_DEFENSE_TRIGGER_TRUST_H */
