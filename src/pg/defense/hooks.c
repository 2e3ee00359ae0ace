/*
 * hooks.c
 *		The object access hook and the utility hook of the defenses, and their checks of COPY and TRUNCATE.
 */
#include "pg/defense/hooks.h"

#include "postgres.h"

#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_trigger.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

#include "pg/catalog/extension.h"
#include "pg/catalog/jobs_version.h"
#include "pg/catalog/tasks.h"
#include "pg/defense/foreign_keys.h"
#include "pg/defense/new_triggers.h"
#include "pg/defense/planted.h"
#include "pg/defense/privileged_calls.h"
#include "pg/defense/schema_names.h"
#include "pg/defense/table_locks.h"
#include "pg/defense/triggers.h"
#include "pg/xact/two_phase.h"

static object_access_hook_type previous_access_hook = NULL;
static ProcessUtility_hook_type previous_utility_hook = NULL;

/*
 * Check a table that TRUNCATE has found. PostgreSQL reports each table that a name has denoted, so
 * also the one that it locks in the end.
 */
static void
defense_check_truncate(Oid table)
{
	const char *name = get_rel_name(table);

	/*
	 * The tables of handlers and schedules have the rows of all roles. A statement that names them
	 * passes over them (pg/catalog/tasks_follow.h), unless the role lacks the privilege or the
	 * name has changed its meaning since.
	 */
	if (name != NULL && qlog_tasks_is_table_name(name) && table == qlog_extension_relation(name))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for table %s", name),
				 errdetail("Only the functions of qlog change this table."),
				 errhint("Use handler_drop() or schedule_drop().")));
	if (!superuser() && list_member_oid(qlog_two_phase_relations(), table))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for table %s", name),
				 errdetail("The lock would stop the commits of other roles."),
				 errhint("Leave out this table, which is always empty.")));
	qlog_triggers_check(table, TRIGGER_TYPE_TRUNCATE);
}

/* The object_access_hook. */
static void
defense_access_hook(ObjectAccessType access, Oid class, Oid object, int sub, void *arg)
{
	if (previous_access_hook != NULL)
		previous_access_hook(access, class, object, sub, arg);
	if (access == OAT_FUNCTION_EXECUTE)
		qlog_jobs_refuse_outdated_function(object);
	else if (access == OAT_POST_CREATE && class == TriggerRelationId && !IsBinaryUpgrade)
		qlog_new_trigger_check(object);
	else if ((access == OAT_POST_CREATE || access == OAT_POST_ALTER) && class == ExtensionRelationId && !IsBinaryUpgrade)
		qlog_schema_names_lock_for_script(object);
	else if (access == OAT_TRUNCATE)
		defense_check_truncate(object);

	/*
	 * PostgreSQL sets this flag for a qualified name, which DROP FUNCTION needs, and not for the
	 * search path.
	 */
	else if (access == OAT_NAMESPACE_SEARCH && !((ObjectAccessNamespaceSearch *) arg)->ereport_on_violation)
		qlog_planted_check_path(object);
}

/*
 * COPY FROM fires triggers without the executor's hooks. We take the lock that COPY takes first,
 * so the table can be neither dropped nor renamed, and gets no further trigger.
 */
static void
defense_check_copy(const CopyStmt *statement)
{
	Oid			table = statement->is_from ? RangeVarGetRelid(statement->relation, RowExclusiveLock, true) : InvalidOid;

	if (OidIsValid(table))
		qlog_triggers_check(table, TRIGGER_TYPE_INSERT);
}

/* Does the statement update qlog_jobs, whose script searches the schema _qlog_jobs? */
static bool
defense_updates_jobs(const Node *statement)
{
	return IsA(statement, AlterExtensionStmt) && strcmp(((const AlterExtensionStmt *) statement)->extname, "qlog_jobs") == 0;
}

/* The ProcessUtility_hook. */
static void
defense_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree,
					 ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
					 DestReceiver *receiver, QueryCompletion *completion)
{
	ProcessUtility_hook_type next = previous_utility_hook != NULL ? previous_utility_hook : standard_ProcessUtility;
	Node	   *statement = planned->utilityStmt;
	NodeTag		kind = nodeTag(statement);	/* running a COMMIT may free the statement */
	QlogLockCheck lock = {.mode = NoLock};
	const char *renamed_schema = qlog_schema_names_before(statement);

	if (kind == T_CopyStmt)
		defense_check_copy((const CopyStmt *) statement);
	else if (kind == T_LockStmt)
		lock = qlog_table_locks_before((const LockStmt *) statement);
	else if (defense_updates_jobs(statement))
		qlog_planted_check_jobs();
	else if (kind == T_AlterTableStmt)
		planned = qlog_keys_restore(planned);
	if (planned == NULL)
		return;

	next(planned, text, read_only_tree, context, params, environment, receiver, completion);

	qlog_table_locks_after(&lock);
	qlog_planted_check_statement(kind);
	if (renamed_schema != NULL)
		qlog_schema_names_check_rename(renamed_schema);
}

void
qlog_defense_init(void)
{
	previous_access_hook = object_access_hook;
	object_access_hook = defense_access_hook;
	previous_utility_hook = ProcessUtility_hook;
	ProcessUtility_hook = defense_utility_hook;
	qlog_triggers_init();
	qlog_keys_init();
	qlog_planted_init();
	qlog_privileged_calls_init();
}
