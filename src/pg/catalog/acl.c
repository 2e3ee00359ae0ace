/*
 * acl.c
 *		Privileges on queues.
 */
#include "pg/catalog/acl.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"

Acl *
qlog_acl_make(const QcQueueAlterItem *items, uint32 nitems)
{
	Acl		   *acl = palloc0(ACL_N_SIZE(nitems));

	SET_VARSIZE(acl, ACL_N_SIZE(nitems));
	acl->ndim = 1;
	acl->elemtype = ACLITEMOID;
	ARR_LBOUND(acl)[0] = 1;
	ARR_DIMS(acl)[0] = (int) nitems;
	for (uint32 i = 0; i < nitems; i++)
	{
		AclItem    *item = &ACL_DAT(acl)[i];

		item->ai_grantee = items[i].grantee;
		item->ai_grantor = items[i].grantor;
		ACLITEM_SET_PRIVS_GOPTIONS(*item, items[i].privileges & QLOG_PRIVILEGES, ACL_NO_RIGHTS);
	}
	return acl;
}

QcQueueAlterItem
qlog_acl_item(const Acl *acl, uint32 i)
{
	const AclItem *from = &ACL_DAT(acl)[i];
	QcQueueAlterItem item = {.grantee = from->ai_grantee, .grantor = from->ai_grantor,
		.privileges = (uint32) ACLITEM_GET_PRIVS(*from)};

	Assert(i < (uint32) ACL_NUM(acl));
	return item;
}

Acl *
qlog_acl_default(Oid owner)
{
	QcQueueAlterItem item = {.grantee = owner, .grantor = owner, .privileges = QLOG_PRIVILEGES};

	return qlog_acl_make(&item, 1);
}

bool
qlog_acl_has(const QlogQueue *queue, Oid role, AclMode privileges, AclMaskHow how)
{
	AclMode		held;

	Assert(IsTransactionState());
	if (queue->acl == NULL)
		return role == queue->owner || has_privs_of_role(role, queue->owner);
	if (superuser_arg(role))
		return true;
	held = aclmask(queue->acl, role, queue->owner, privileges, how);
	return how == ACLMASK_ALL ? held == privileges : held != ACL_NO_RIGHTS;
}

bool
qlog_acl_names(const QlogQueue *queue, Oid role)
{
	if (queue->owner == role)
		return true;
	for (int i = 0; queue->acl != NULL && i < ACL_NUM(queue->acl); i++)
	{
		if (ACL_DAT(queue->acl)[i].ai_grantee == role)
			return true;
	}
	return false;
}

bool
qlog_acl_owns(const QlogQueue *queue)
{
	return GetUserId() == queue->owner || has_privs_of_role(GetUserId(), queue->owner);
}

bool
qlog_acl_monitors(void)
{
	return has_privs_of_role(GetUserId(), ROLE_PG_MONITOR);
}

bool
qlog_acl_sees_all(void)
{
	return qlog_acl_monitors() || has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_DATA);
}

bool
qlog_acl_reads(const QlogQueue *queue)
{
	return qlog_acl_has(queue, GetUserId(), QLOG_POP, ACLMASK_ANY) || has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_DATA);
}

bool
qlog_acl_sees(const QlogQueue *queue)
{
	return qlog_acl_has(queue, GetUserId(), QLOG_PRIVILEGES, ACLMASK_ANY) ||
		qlog_acl_owns(queue) || qlog_acl_sees_all();
}

/* Raise 42501, naming the missing privilege and the statement that grants it. */
static void
acl_refuse(AclMode privilege, QlogName name)
{
	const char *word = (privilege & QLOG_PUSH) ? "push" : (privilege & QLOG_POP) ? "pop" : "manage";
	const char *role = GetUserNameFromId(GetUserId(), false);

	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied for queue \"%.*s\"", QLOG_NAME(name)),
			 errdetail("Role \"%s\" lacks the %s privilege.", role, word),
			 errhint("The queue's owner can run: SELECT %s(%s, %s, '%s');", qlog_extension_qualify("queue_grant"),
					 quote_literal_cstr(pnstrdup(name.text, name.len)), quote_literal_cstr(role), word)));
}

void
qlog_acl_check(const QlogQueue *queue, AclMode privilege, QlogName name)
{
	if (qlog_acl_has(queue, GetUserId(), privilege, ACLMASK_ANY) ||
		(privilege == QLOG_MANAGE && qlog_acl_owns(queue)))
		return;
	acl_refuse(privilege, name);
}

void
qlog_acl_check_owner(const QlogQueue *queue, QlogName name)
{
	if (!qlog_acl_owns(queue))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be owner of queue \"%.*s\"", QLOG_NAME(name)),
				 errdetail("No privilege allows this. The view qlog_queues shows the owner."),
				 errhint("Ask the owner to do it, or a superuser to run: SELECT %s(%s, %s);",
						 qlog_extension_qualify("queue_owner"), quote_literal_cstr(pnstrdup(name.text, name.len)),
						 quote_literal_cstr(quote_identifier(GetUserNameFromId(GetUserId(), false))))));
}

int
qlog_acl_hint_create(Oid role)
{
	return errhint("The database's owner can run: GRANT CREATE ON DATABASE %s TO %s;",
				   quote_identifier(get_database_name(MyDatabaseId)),
				   quote_identifier(GetUserNameFromId(role, false)));
}

void
qlog_acl_check_create(QlogName queue)
{
	if (!qlog_may_create_in_database(MyDatabaseId, GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to create queue \"%.*s\"", QLOG_NAME(queue)),
				 errdetail("Creating a queue needs the CREATE privilege on database \"%s\".",
						   get_database_name(MyDatabaseId)),
				 qlog_acl_hint_create(GetUserId())));
}

void
qlog_acl_lock_role(Oid role)
{
	Assert(IsTransactionState());
	LockSharedObject(AuthIdRelationId, role, 0, AccessShareLock);
	if (!SearchSysCacheExists1(AUTHOID, ObjectIdGetDatum(role)))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("role with OID %u does not exist", role)));
}

void
qlog_acl_lock_roles(const QlogQueue *queue)
{
	qlog_acl_lock_role(queue->owner);
	for (int i = 0; queue->acl != NULL && i < ACL_NUM(queue->acl); i++)
		if (ACL_DAT(queue->acl)[i].ai_grantee != ACL_ID_PUBLIC)
			qlog_acl_lock_role(ACL_DAT(queue->acl)[i].ai_grantee);
}
