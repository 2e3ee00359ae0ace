/*
 * drop_owned.c
 *		DROP OWNED and REASSIGN OWNED treat the current database's queues like its tables.
 *
 * PostgreSQL finds a role's objects in pg_shdepend, which does not list queues. The utility hook
 * therefore calls us after the server has run the command, and so has checked the user's permission.
 */
#include "pg/catalog/drop_owned.h"

#include "miscadmin.h"
#include "utils/acl.h"

#include "pg/catalog/alter.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/list.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/log/audit.h"
#include "pg/shared/gate.h"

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

void
qlog_drop_owned_apply(const Node *statement)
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
