/*
 * drop_owned.c
 *		DROP OWNED and REASSIGN OWNED treat the current database's queues like its tables.
 *
 * PostgreSQL finds a role's objects in pg_shdepend, which does not list queues. Our utility hook
 * therefore handles the queues after the server has run the command, and so has checked the user's
 * permission. The hook also announces an explicit ROLLBACK to pg/xact/xact_leases.c, and has
 * our extension scripts (extension.h), triggers (row_trigger.h) and the OID of a new database checked.
 * Handlers and schedules follow their owner through it too (tasks_follow.h). It also keeps out the code of
 * other roles (triggers.h, foreign_keys.h, planted.h), and their locks (table_locks.h).
 */
#include "pg/catalog/drop_owned.h"

#include "postgres.h"

#include "access/transam.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/pg_trigger.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/acl.h"

#include "pg/catalog/alter.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/foreign_keys.h"
#include "pg/catalog/list.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/namesakes.h"
#include "pg/catalog/old_grants.h"
#include "pg/catalog/planted.h"
#include "pg/catalog/row_trigger.h"
#include "pg/catalog/table_locks.h"
#include "pg/catalog/triggers.h"
#include "pg/catalog/update_locks.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/log/audit.h"
#include "pg/xact/xact_leases.h"
#include "pg/shared/gate.h"

static ProcessUtility_hook_type previous_hook = NULL;

/* An action on a queue that names the role. The queue's name is locked exclusively. */
typedef void (*QueueAction) (QlogListed *listed, Oid role, Oid new_owner);

/*
 * Lock the queue's name exclusively, trying again if it was renamed during the wait, and refresh
 * *listed. Returns false if the queue is gone.
 */
static bool
owned_lock_queue(uint64 id, QlogListed *listed)
{
	QlogQueue	found;

	while (qlog_list_get(id, listed))
	{
		qlog_lock_name(listed->name, ExclusiveLock);
		if (qlog_queue_find(listed->name, &found) && found.id == id)
			return qlog_list_get(id, listed);
	}
	return false;
}

/* Lock each queue of this database that names the role, and call the action if it still does. */
static void
owned_visit_queues(Oid role, QueueAction action, Oid new_owner)
{
	QlogListed *listed = palloc(sizeof(QlogListed));
	uint32		n;
	uint64	   *ids = qlog_list_present(&n);

	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (qlog_list_get(ids[i], listed) && qlog_acl_names(&listed->queue, role) &&
			owned_lock_queue(ids[i], listed) && qlog_acl_names(&listed->queue, role))
			action(listed, role, new_owner);
	}
	pfree(ids);
	pfree(listed);
}

/* The QueueAction of DROP OWNED: drop the role's own queue, or else revoke its privileges. */
static void
owned_drop_or_revoke(QlogListed *listed, Oid role, Oid new_owner)
{
	Assert(qlog_acl_names(&listed->queue, role));
	(void) new_owner;
	if (listed->queue.owner == role)
	{
		qlog_lock_queue(&listed->queue);
		qlog_drop_queue(&listed->queue, listed->name);
		qlog_tasks_drop_queue(listed->name);
		qlog_audit_drop(listed->queue.id);
		return;
	}
	qlog_alter_acl(&listed->queue, role, QLOG_PRIVILEGES, false);
	qlog_alter_stage(&listed->queue, listed->name);
}

/* The QueueAction of REASSIGN OWNED. */
static void
owned_reassign(QlogListed *listed, Oid role, Oid new_owner)
{
	if (listed->queue.owner != role || role == new_owner)
		return;
	qlog_alter_owner(&listed->queue, new_owner);
	qlog_alter_stage(&listed->queue, listed->name);
}

static void
owned_visit_roles(List *roles, QueueAction action, Oid new_owner)
{
	ListCell   *cell;

	foreach(cell, roles)
	{
		Oid			role = get_rolespec_oid(lfirst_node(RoleSpec, cell), false);

		owned_visit_queues(role, action, new_owner);
		qlog_tasks_disown(role, new_owner);
	}
}

/* Stage the changes to queues for a DROP OWNED or REASSIGN OWNED that the server has run. */
static void
owned_apply_statement(const Node *statement)
{
	Assert(IsA(statement, DropOwnedStmt) || IsA(statement, ReassignOwnedStmt));
	if (!qlog_gate_serves())
	{
		if (OidIsValid(qlog_extension_oid()))
			ereport(WARNING,
					(errmsg("qlog is out of service, so the queues of this database keep their owners and privileges"),
					 errhint("Run the statement again once qlog is in service, before you drop the role.")));
		return;
	}
	if (IsA(statement, DropOwnedStmt))
		owned_visit_roles(((const DropOwnedStmt *) statement)->roles, owned_drop_or_revoke, InvalidOid);
	else
	{
		const ReassignOwnedStmt *stmt = (const ReassignOwnedStmt *) statement;

		owned_visit_roles(stmt->roles, owned_reassign, get_rolespec_oid(stmt->newrole, false));
	}
}

/*
 * Refuse to give a new database an OID of its choice while nobody can tell whether a dropped one has left
 * queues under it (hooks.c). The low OIDs are those of initdb.
 */
static void
owned_check_database_oid(const CreatedbStmt *statement)
{
	ListCell   *cell;

	foreach(cell, statement->options)
	{
		DefElem    *option = lfirst_node(DefElem, cell);

		if (strcmp(option->defname, "oid") == 0 && !RecoveryInProgress() &&
			defGetNumeric(option) >= FirstNormalObjectId && !qlog_gate_serves())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot choose the OID of a database while qlog is out of service"),
					 errdetail("A dropped database with this OID may have left queues."),
					 errhint("Leave out the option OID.")));
	}
}

/* Could the statement run a script of the named extension? With CASCADE, the creation of any extension could. */
static bool
owned_may_run_script(const Node *statement, const char *name)
{
	if (IsA(statement, AlterExtensionStmt))
		return strcmp(((const AlterExtensionStmt *) statement)->extname, name) == 0;
	return IsA(statement, CreateExtensionStmt) && !OidIsValid(get_extension_oid(name, true));
}

/* COPY FROM fires triggers without the executor's hooks. */
static void
owned_check_copy(const CopyStmt *statement)
{
	Oid			relation = statement->is_from ? RangeVarGetRelid(statement->relation, NoLock, true) : InvalidOid;

	if (OidIsValid(relation))
		qlog_triggers_check(relation, TRIGGER_TYPE_INSERT);
}

/* The ProcessUtility_hook: announce a ROLLBACK, complete and run the statement, then handle owned queues. */
static void
owned_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree,
				   ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
				   DestReceiver *receiver, QueryCompletion *completion)
{
	ProcessUtility_hook_type next = previous_hook != NULL ? previous_hook : standard_ProcessUtility;

	/* Look now: running a statement such as COMMIT may free it. */
	bool		ours = IsA(planned->utilityStmt, DropOwnedStmt) ||
		IsA(planned->utilityStmt, ReassignOwnedStmt);
	bool		jobs_script = owned_may_run_script(planned->utilityStmt, "qlog_jobs");
	NodeTag		kind = nodeTag(planned->utilityStmt);
	Node	   *ddl = qlog_row_trigger_concerns(planned->utilityStmt) ? copyObjectImpl(planned->utilityStmt) : NULL;
	bool		renames_role = IsA(planned->utilityStmt, RenameStmt) && ((const RenameStmt *) planned->utilityStmt)->renameType == OBJECT_ROLE;
	Node	   *spared = qlog_tasks_spare_tables(planned->utilityStmt);

	if (IsA(planned->utilityStmt, TransactionStmt) &&
		((const TransactionStmt *) planned->utilityStmt)->kind == TRANS_STMT_ROLLBACK)
		qlog_xact_leases_ending();
	if (IsA(planned->utilityStmt, CreatedbStmt) && !IsBinaryUpgrade)
		owned_check_database_oid((const CreatedbStmt *) planned->utilityStmt);
	if (IsA(planned->utilityStmt, AlterExtensionStmt))
		qlog_update_lock((const AlterExtensionStmt *) planned->utilityStmt, context == PROCESS_UTILITY_TOPLEVEL);
	if (IsA(planned->utilityStmt, CopyStmt))
		owned_check_copy((const CopyStmt *) planned->utilityStmt);
	if (IsA(planned->utilityStmt, LockStmt))
		qlog_table_locks_check((const LockStmt *) planned->utilityStmt);
	if (jobs_script)
		qlog_planted_check_jobs();
	if (spared == NULL || qlog_grant_is_obsolete(planned->utilityStmt))
		return;
	spared = qlog_keys_skip_validation(spared);
	if (spared != planned->utilityStmt)
	{
		planned = copyObjectImpl(planned);
		planned->utilityStmt = spared;
	}
	if (qlog_namesakes_concern(planned->utilityStmt))
	{
		planned = copyObjectImpl(planned);
		qlog_namesakes_resolve(planned->utilityStmt);
	}

	next(planned, text, read_only_tree, context, params, environment, receiver, completion);
	qlog_planted_check_statement(kind);
	if (ddl != NULL)
		qlog_row_trigger_review(ddl);
	if (renames_role)
		qlog_tasks_rename_role(((const RenameStmt *) planned->utilityStmt)->subname, ((const RenameStmt *) planned->utilityStmt)->newname);
	if (ours && !IsBinaryUpgrade)
		owned_apply_statement(planned->utilityStmt);
}

void
qlog_drop_owned_init(void)
{
	previous_hook = ProcessUtility_hook;
	ProcessUtility_hook = owned_utility_hook;
}
