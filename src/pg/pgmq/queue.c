/*
 * queue.c
 *		Finding a pgmq queue (queue.h).
 */
#include "pg/pgmq/queue.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"
#include "pg/group/group.h"

#include "core/format/logfile.h"

#define TABLE_PREFIX "q_"

static _Noreturn void
queue_missing(const char *name)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_TABLE),
			 errmsg("relation \"" PGMQ_SCHEMA "." TABLE_PREFIX "%s\" does not exist", qlog_excerpt(name)),
			 errhint("Create the queue with pgmq.create().")));
}

/* Fill in the queue of a table, whose name begins with the prefix. */
static void
queue_of_table(Form_pg_class table, AclMode on_table, PgmqQueue *queue)
{
	const char *name = pstrdup(NameStr(table->relname) + strlen(TABLE_PREFIX));
	QlogActing	caller;

	queue->table = table->oid;
	queue->owner = table->relowner;
	queue->has_triggers = table->relhastriggers;
	queue->name = (QlogName) {name, (uint16) strlen(name)};
	if (table->relkind != RELKIND_FOREIGN_TABLE || qc_name_check(name, queue->name.len) != QC_NAME_OK ||
		!qlog_queue_find(queue->name, &queue->queue) || queue->queue.options.value[QC_OPT_NUMBERED] == 0)
		queue_missing(name);
	caller = qlog_act_as(queue->owner);
	if ((on_table & ACL_INSERT) != 0)
		qlog_queue_for_push(queue->name, &queue->queue);
	else
		qlog_acl_check(&queue->queue, QLOG_POP, queue->name);
	qlog_stop_acting(caller);
}

static bool
queue_lock_table(Oid table, LOCKMODE mode, bool wait)
{
	LOCKTAG		tag;

	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, RelationRelationId, table, 2);
	return LockAcquire(&tag, mode, false, !wait) != LOCKACQUIRE_NOT_AVAIL;
}

void
qlog_pgmq_share(Oid table)
{
	(void) queue_lock_table(table, ShareLock, true);
}

bool
qlog_pgmq_exclude_others(const PgmqQueue *queue, bool wait)
{
	return queue_lock_table(queue->table, ExclusiveLock, wait);
}

/*
 * Copy the catalog's row of a table in pgmq's schema, and take its lock. Returns false if there is none.
 * As in RangeVarGetRelidExtended, the row is read again only if a catalog has changed meanwhile.
 */
static bool
queue_find_table(const char *table, Form_pg_class found)
{
	Oid			locked = InvalidOid;

	for (bool first = true;; first = false)
	{
		uint64		changes = SharedInvalidMessageCounter;
		HeapTuple	tuple = SearchSysCache2(RELNAMENSP, CStringGetDatum(table), ObjectIdGetDatum(LookupExplicitNamespace(PGMQ_SCHEMA, false)));
		bool		exists = tuple != NULL;

		if (exists)
		{
			memcpy(found, GETSTRUCT(tuple), CLASS_TUPLE_SIZE);
			ReleaseSysCache(tuple);
			if (found->oid == locked)
				return true;
			locked = found->oid;
			qlog_pgmq_share(locked);
		}
		else if (!first)
			return false;
		AcceptInvalidationMessages();
		if (changes == SharedInvalidMessageCounter)
			return exists;
	}
}

/* Return a name in lower case. Most are so already, which spares them the locale's tables. */
static char *
queue_lower(const text *given)
{
	const char *name = VARDATA_ANY(given);
	Size		len = VARSIZE_ANY_EXHDR(given);

	for (Size i = 0; i < len; i++)
		if (IS_HIGHBIT_SET(name[i]) || (name[i] >= 'A' && name[i] <= 'Z'))
			return str_tolower(name, len, DEFAULT_COLLATION_OID);
	return text_to_cstring(given);
}

/* Find and lock the table that a function's first argument names. */
static void
queue_table_of_call(FunctionCallInfo fcinfo, Form_pg_class found)
{
	char		table[NAMEDATALEN];
	char	   *name;

	qlog_require(fcinfo, 0, "queue_name");
	name = queue_lower(PG_GETARG_TEXT_PP(0));
	if (strpbrk(name, "$;'") != NULL || strstr(name, "--") != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_RAISE_EXCEPTION),
				 errmsg("queue name \"%s\" has invalid characters", qlog_excerpt(name)),
				 errhint("A name cannot contain $, ;, ' or --.")));
	if (strlen(name) >= sizeof(table) - strlen(TABLE_PREFIX))
		queue_missing(name);
	strlcpy(table, TABLE_PREFIX, sizeof(table));
	strlcat(table, name, sizeof(table));
	if (!queue_find_table(table, found))
		queue_missing(name);
}

void
qlog_pgmq_open(FunctionCallInfo fcinfo, AclMode on_table, PgmqQueue *queue)
{
	FormData_pg_class found;

	queue_table_of_call(fcinfo, &found);
	if (pg_class_aclmask(found.oid, GetUserId(), on_table, ACLMASK_ALL) != on_table)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, NameStr(found.relname));
	queue_of_table(&found, on_table, queue);
}

static bool
queue_may_read_column(Oid table, const char *column)
{
	AttrNumber	number = get_attnum(table, column);

	return number != InvalidAttrNumber && pg_attribute_aclcheck(table, number, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
}

void
qlog_pgmq_open_for_figures(FunctionCallInfo fcinfo, PgmqQueue *queue)
{
	FormData_pg_class found;

	queue_table_of_call(fcinfo, &found);
	if (pg_class_aclcheck(found.oid, GetUserId(), ACL_SELECT) != ACLCHECK_OK &&
		!(queue_may_read_column(found.oid, "vt") && queue_may_read_column(found.oid, "enqueued_at")))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, NameStr(found.relname));
	queue_of_table(&found, ACL_SELECT, queue);
}

void
qlog_pgmq_open_table(Relation table, AclMode on_table, PgmqQueue *queue)
{
	static const Oid types[] = {INT8OID, INT4OID, TIMESTAMPTZOID, TIMESTAMPTZOID, TIMESTAMPTZOID, JSONBOID, JSONBOID};
	bool		fits = RelationGetNumberOfAttributes(table) == lengthof(types) &&
		strncmp(RelationGetRelationName(table), TABLE_PREFIX, strlen(TABLE_PREFIX)) == 0;

	for (size_t i = 0; fits && i < lengthof(types); i++)
		fits = TupleDescAttr(RelationGetDescr(table), i)->atttypid == types[i];
	if (!fits)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TABLE_DEFINITION),
				 errmsg("foreign table \"%s\" is not the table of a pgmq queue", RelationGetRelationName(table)),
				 errhint("It must keep the name and the columns that pgmq.create() gives it.")));
	queue_of_table(table->rd_rel, on_table, queue);
}

uint64
qlog_pgmq_group(const PgmqQueue *queue)
{
	QlogName	name = {"", 0};
	uint64		id;

	if (qlog_group_find(&queue->queue, name, &id) == QLOG_GROUP_MISSING)
		qlog_group_missing(queue->name, name);
	return id;
}
