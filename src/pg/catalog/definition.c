/*
 * definition.c
 *		The calls that recreate a queue (definition.h).
 */
#include "pg/catalog/definition.h"

#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/options.h"
#include "pg/shared/shmem.h"

/* The id and name of a consumer group, copied under the state lock. */
typedef struct GroupName
{
	uint64		id;
	uint16		len;
	char text[	QLOG_NAME_MAX];
} GroupName;

const char *
qlog_paused_side(uint8 flags)
{
	switch (flags & (QC_QUEUE_NO_PUSH | QC_QUEUE_NO_POP))
	{
		case QC_QUEUE_NO_PUSH:
			return "push";
		case QC_QUEUE_NO_POP:
			return "pop";
		case QC_QUEUE_NO_PUSH | QC_QUEUE_NO_POP:
			return "both";
		default:
			return NULL;
	}
}

/* Return a role as the text of a regrole. A role that is gone stays a number. */
static const char *
definition_role_text(Oid role)
{
	char	   *name = GetUserNameFromId(role, true);

	return name != NULL ? quote_identifier(name) : psprintf("%u", role);
}

/* Likewise for queue_grant and queue_revoke, which take the exact name. */
static const char *
definition_grantee_text(Oid role)
{
	const char *name = OidIsValid(role) ? GetUserNameFromId(role, true) : "public";

	return name != NULL ? name : definition_role_text(role);
}

/* Format privileges as a list such as "push, pop". */
static const char *
definition_privilege_list(AclMode privileges)
{
	StringInfoData list;

	initStringInfo(&list);
	if (privileges & QLOG_PUSH)
		appendStringInfoString(&list, "push, ");
	if (privileges & QLOG_POP)
		appendStringInfoString(&list, "pop, ");
	if (privileges & QLOG_MANAGE)
		appendStringInfoString(&list, "manage, ");
	list.data[Max(list.len - 2, 0)] = '\0';
	return list.data;
}

static List *
definition_add(List *calls, const char *function, const char *first, const char *second)
{
	QlogCall   *call = palloc(sizeof(QlogCall));

	*call = (QlogCall) {function, first, second};
	return lappend(calls, call);
}

static List *
definition_add_privileges(List *calls, const char *function, Oid role, AclMode privileges)
{
	if (privileges == ACL_NO_RIGHTS)
		return calls;
	return definition_add(calls, function, definition_grantee_text(role), definition_privilege_list(privileges));
}

/* Add the grants and revokes that turn the default ACL into the queue's ACL. */
static List *
definition_add_acl(List *calls, const QlogQueue *queue)
{
	AclMode		owners = ACL_NO_RIGHTS;

	if (queue->acl == NULL)
		return calls;
	for (int i = 0; i < ACL_NUM(queue->acl); i++)
	{
		const AclItem *item = &ACL_DAT(queue->acl)[i];

		if (item->ai_grantee == queue->owner)
			owners |= ACLITEM_GET_PRIVS(*item);
		else
			calls = definition_add_privileges(calls, "queue_grant", item->ai_grantee, ACLITEM_GET_PRIVS(*item));
	}
	return definition_add_privileges(calls, "queue_revoke", queue->owner, QLOG_PRIVILEGES & ~owners);
}

/*
 * Copy the names of a queue's groups, except the default group, and return their number. Takes the
 * state lock in shared mode.
 */
static uint32
definition_copy_group_names(uint64 id, GroupName *names)
{
	uint32		n = 0;
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups);
		 group != NULL; group = QC_AT(qlog_state, QcGroup, group->next))
	{
		if (group->state != QC_GROUP_LIVE || group->name_len == 0)
			continue;
		Assert(n < QC_GROUPS_MAX);
		names[n].id = group->id;
		names[n].len = group->name_len;
		memcpy(names[n++].text, qc_name_at(qlog_state, group->name), group->name_len);
	}
	qlog_unlock_state();
	return n;
}

static int
definition_compare_groups(const void *a, const void *b)
{
	const GroupName *x = a;
	const GroupName *y = b;

	return (x->id > y->id) - (x->id < y->id);
}

/*
 * Add a subscription for each group, in order of creation. The recreated queue is empty, so every
 * group starts at the oldest message.
 */
static List *
definition_add_groups(List *calls, uint64 queue)
{
	GroupName  *names = palloc(QC_GROUPS_MAX * sizeof(GroupName));
	uint32		n = definition_copy_group_names(queue, names);

	qsort(names, n, sizeof(GroupName), definition_compare_groups);
	for (uint32 i = 0; i < n; i++)
		calls = definition_add(calls, "queue_subscribe", pnstrdup(names[i].text, names[i].len), "oldest");
	pfree(names);
	return calls;
}

List *
qlog_definition(const QlogListed *listed)
{
	const QlogQueue *queue = &listed->queue;
	Datum		options = DirectFunctionCall1(jsonb_out, qlog_options_show(&queue->options));
	const char *paused = qlog_paused_side(queue->flags);
	List	   *calls = definition_add(NIL, "queue_create", DatumGetCString(options), NULL);

	calls = definition_add(calls, "queue_owner", definition_role_text(queue->owner), NULL);
	calls = definition_add_acl(calls, queue);
	calls = definition_add_groups(calls, queue->id);
	return paused == NULL ? calls : definition_add(calls, "queue_pause", paused, NULL);
}
