/*
 * catalog.c
 *		The view qlog_queues and the function queue_definitions.
 *
 * Both show the queues that the role may see, including the current transaction's uncommitted
 * changes.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/catalog/options.h"
#include "pg/shared/gate.h"
#include "pg/shared/open_files.h"
#include "pg/shared/shmem.h"

#include "core/delivery/group.h"
#include "core/format/logfile.h"

PG_FUNCTION_INFO_V1(qlog_queues);
PG_FUNCTION_INFO_V1(queue_definitions);

#define QUEUE_COLUMNS 10

/* The id and name of a consumer group, copied under the state lock. */
typedef struct GroupName
{
	uint64		id;
	uint16		len;
	char text[	QLOG_NAME_MAX];
} GroupName;

/* Calls `form` for each queue that the role may know about. */
static void
catalog_for_each_queue(FunctionCallInfo fcinfo, void (*form) (FunctionCallInfo, const QlogListed *))
{
	QlogListed *listed = palloc(sizeof(QlogListed));
	uint32		n;
	uint64	   *ids = qlog_list_visible(&n);

	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (qlog_list_get(ids[i], listed) && qlog_acl_sees(&listed->queue))
			form(fcinfo, listed);
	}
}

static void
catalog_put_row(FunctionCallInfo fcinfo, Datum *values, bool *nulls)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;

	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* Name the paused side of a queue, or return NULL if it is not paused. */
static const char *
catalog_paused_side(uint8 flags)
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

/* Emit the row of qlog_queues for a copy of a queue. No lock is held. */
static void
catalog_put_queue(FunctionCallInfo fcinfo, const QlogListed *listed)
{
	const QlogQueue *queue = &listed->queue;
	const char *paused = catalog_paused_side(queue->flags);
	char		path[QC_PATH_MAX];
	Datum		values[QUEUE_COLUMNS];
	bool		nulls[QUEUE_COLUMNS] = {false};

	qc_path_log(path, (QcLayout) qlog_files()->layout, queue->log);
	values[0] = PointerGetDatum(cstring_to_text_with_len(listed->name.text, listed->name.len));
	values[1] = ObjectIdGetDatum(queue->owner);
	values[2] = qlog_options_show(&queue->options);
	nulls[3] = queue->acl == NULL;
	values[3] = PointerGetDatum(queue->acl);
	nulls[4] = listed->created_at == 0;
	values[4] = TimestampTzGetDatum(qlog_timestamptz(listed->created_at));
	values[5] = Int64GetDatum((int64) queue->log);
	values[6] = CStringGetTextDatum(path);
	values[7] = Int64GetDatum((int64) listed->npartitions);
	nulls[8] = !listed->damaged;
	if (listed->damaged)
		values[8] = CStringGetTextDatum(psprintf("file " UINT64_FORMAT ", byte " UINT64_FORMAT,
												 listed->damage_file, listed->damage_position));
	nulls[9] = paused == NULL;
	if (paused != NULL)
		values[9] = CStringGetTextDatum(paused);
	catalog_put_row(fcinfo, values, nulls);
}

Datum
qlog_queues(PG_FUNCTION_ARGS)
{
	qlog_enter_read("qlog_queues");
	InitMaterializedSRF(fcinfo, 0);
	catalog_for_each_queue(fcinfo, catalog_put_queue);
	return (Datum) 0;
}

/* A role as the text of a regrole, quoted as a literal; a role that is gone stays a number. */
static const char *
catalog_role_literal(Oid role)
{
	char	   *name = GetUserNameFromId(role, true);

	if (name != NULL)
		return quote_literal_cstr(quote_identifier(name));
	return psprintf("'%u'", role);
}

/* Likewise for queue_grant and queue_revoke, which take the exact name. */
static const char *
catalog_grantee_literal(Oid role)
{
	const char *name = OidIsValid(role) ? GetUserNameFromId(role, true) : "public";

	return name != NULL ? quote_literal_cstr(name) : catalog_role_literal(role);
}

/* Format privileges as a list such as "push, pop". */
static const char *
catalog_privilege_list(AclMode privileges)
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

/* Emit "SELECT schema.function(queue...);" as a row. `more` holds the further arguments. */
static void
catalog_put_statement(FunctionCallInfo fcinfo, const char *function, const QlogListed *listed,
					  const char *more)
{
	char	   *schema = get_namespace_name(get_func_namespace(fcinfo->flinfo->fn_oid));
	char	   *queue = pnstrdup(listed->name.text, listed->name.len);
	Datum		value;
	bool		null = false;

	value = CStringGetTextDatum(psprintf("SELECT %s(%s%s);",
										 quote_qualified_identifier(schema, function),
										 quote_literal_cstr(queue), more));
	catalog_put_row(fcinfo, &value, &null);
}

static void
catalog_put_acl_statement(FunctionCallInfo fcinfo, const char *function, const QlogListed *listed, Oid role,
						  AclMode privileges)
{
	if (privileges != ACL_NO_RIGHTS)
		catalog_put_statement(fcinfo, function, listed,
							  psprintf(", %s, '%s'", catalog_grantee_literal(role), catalog_privilege_list(privileges)));
}

/* Emit the grants and revokes that turn the default ACL into the queue's ACL. */
static void
catalog_put_acl_statements(FunctionCallInfo fcinfo, const QlogListed *listed)
{
	const Acl  *acl = listed->queue.acl;
	Oid			owner = listed->queue.owner;
	AclMode		owners = ACL_NO_RIGHTS;

	if (acl == NULL)
		return;
	for (int i = 0; i < ACL_NUM(acl); i++)
	{
		const AclItem *item = &ACL_DAT(acl)[i];

		if (item->ai_grantee == owner)
			owners |= ACLITEM_GET_PRIVS(*item);
		else
			catalog_put_acl_statement(fcinfo, "queue_grant", listed, item->ai_grantee,
									  ACLITEM_GET_PRIVS(*item));
	}
	catalog_put_acl_statement(fcinfo, "queue_revoke", listed, owner, QLOG_PRIVILEGES & ~owners);
}

/*
 * Copy the names of a queue's groups, except the default group, and return their number. Takes the
 * state lock in shared mode.
 */
static uint32
catalog_copy_group_names(uint64 id, GroupName *names)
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
catalog_compare_groups(const void *a, const void *b)
{
	const GroupName *x = a;
	const GroupName *y = b;

	return (x->id > y->id) - (x->id < y->id);
}

/*
 * Emit a subscription for each group, in order of creation. The recreated queue is empty, so every
 * group starts at the oldest message.
 */
static void
catalog_put_group_statements(FunctionCallInfo fcinfo, const QlogListed *listed)
{
	GroupName  *names = palloc(QC_GROUPS_MAX * sizeof(GroupName));
	uint32		n = catalog_copy_group_names(listed->queue.id, names);

	qsort(names, n, sizeof(GroupName), catalog_compare_groups);
	for (uint32 i = 0; i < n; i++)
		catalog_put_statement(fcinfo, "queue_subscribe", listed,
							  psprintf(", %s, 'oldest'",
									   quote_literal_cstr(pnstrdup(names[i].text, names[i].len))));
	pfree(names);
}

/* Emit the statements that recreate a queue, without its messages. */
static void
catalog_put_definition(FunctionCallInfo fcinfo, const QlogListed *listed)
{
	Datum		options = qlog_options_show(&listed->queue.options);
	const char *paused = catalog_paused_side(listed->queue.flags);

	catalog_put_statement(fcinfo, "queue_create", listed,
						  psprintf(", %s", quote_literal_cstr(DatumGetCString(DirectFunctionCall1(jsonb_out,
																								  options)))));
	catalog_put_statement(fcinfo, "queue_owner", listed,
						  psprintf(", %s", catalog_role_literal(listed->queue.owner)));
	catalog_put_acl_statements(fcinfo, listed);
	catalog_put_group_statements(fcinfo, listed);
	if (paused != NULL)
		catalog_put_statement(fcinfo, "queue_pause", listed, psprintf(", '%s'", paused));
}

Datum
queue_definitions(PG_FUNCTION_ARGS)
{
	qlog_enter_read("queue_definitions()");
	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	catalog_for_each_queue(fcinfo, catalog_put_definition);
	return (Datum) 0;
}
