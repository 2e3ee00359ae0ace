/*
 * table_dump.c
 *		Comparing the tables through which a restore may bring one queue (table_dump.h).
 */
#include "pg/dump/table_dump.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/reloptions.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_foreign_table.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "pg/base/compat.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/pgmq_table.h"
#include "pg/shared/shmem.h"
#include "pg/table/table.h"

#define FIELD(name) (1U << QLOG_TABLE_##name)

/* The columns of a table that keeps all of a message. */
#define WHOLE_MESSAGE \
	(FIELD(ID) | FIELD(PAYLOAD) | FIELD(PAYLOAD_BYTES) | FIELD(PARTITION) | FIELD(DEDUP_ID) | FIELD(HEADERS) | FIELD(DELIVER_AT) | FIELD(TTL))

/* A table on the server queue_copy. */
typedef struct DumpTable
{
	Oid			oid;
	Oid			owner;
	const char *queue;			/* its option, or NULL if it has all queues */
	uint32		fields;			/* the parts of WHOLE_MESSAGE that it keeps */
	uint32		respelled;		/* the parts of type jsonb, which changes their spelling */
	bool		is_loadable;	/* a restore can push its rows */
	bool		shows_any;		/* its types fit every message */
	bool		may_alter;		/* a restore may change values in other ways too */
} DumpTable;

const char *
qlog_table_name(Oid table)
{
	const char *name = get_rel_name(table);

	return name != NULL ? quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)), name) : psprintf("%u", table);
}

/* ---- second copies ---- */

void
qlog_table_warn_of_copies(QlogName queue, Oid first, Oid second)
{
	ereport(WARNING,
			(errmsg("the dump has the messages of queue \"%.*s\" more than once", QLOG_NAME(queue)),
			 errdetail("The tables %s and %s each bring a copy, and a restore may push both.", qlog_table_name(first), qlog_table_name(second)),
			 errhint("Leave out the rows of one table, with pg_dump --exclude-table-data or pg_restore --use-list.")));
}

/* ---- the tables of a dump ---- */

static void
dump_describe_column(DumpTable *table, Form_pg_attribute column)
{
	QlogTableField field = qlog_table_find_field(column);
	Oid			type = getBaseType(column->atttypid);

	/* Either column keeps the time at which a message is due. */
	table->fields |= field == QLOG_TABLE_DELAY ? FIELD(DELIVER_AT) : 1U << field;

	/* jsonb also refuses some JSON, such as the escape of a zero byte. */
	if (type == JSONBOID)
	{
		table->respelled |= 1U << field;
		table->shows_any = false;
	}

	/* A text comes back from such a column as a binary message. */
	if (field == QLOG_TABLE_PAYLOAD && type == BYTEAOID)
	{
		table->may_alter = true;
		table->shows_any = false;
	}

	/* A domain or a modifier may round a value, and pg_dump leaves out a generated column. */
	if (type != column->atttypid || column->atttypmod >= 0 || column->attgenerated)
		table->may_alter = true;

	/* A delay counts from the restore. */
	if (field == QLOG_TABLE_DELAY)
		table->may_alter = true;
}

/* Describe a table without locking it, so that a dump waits for no table that it leaves out. */
static DumpTable *
dump_describe(Oid oid, List *options)
{
	DumpTable  *table = palloc(sizeof(DumpTable));
	HeapTuple	row = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(oid));
	Form_pg_class relation;
	uint32		needed = FIELD(PAYLOAD) | (options == NIL ? FIELD(QUEUE) : 0);

	*table = (DumpTable) {.oid = oid, .queue = options == NIL ? NULL : defGetString(linitial(options)), .shows_any = true};
	if (!HeapTupleIsValid(row))
		return table;
	relation = (Form_pg_class) GETSTRUCT(row);
	table->owner = relation->relowner;
	table->may_alter = relation->relhastriggers;
	for (AttrNumber number = 1; number <= relation->relnatts; number++)
	{
		HeapTuple	column = SearchSysCacheAttNum(oid, number);

		if (!HeapTupleIsValid(column))
			continue;
		dump_describe_column(table, (Form_pg_attribute) GETSTRUCT(column));
		ReleaseSysCache(column);
	}
	table->is_loadable = (table->fields & needed) == needed && (table->fields & ~(WHOLE_MESSAGE | needed)) == 0;
	table->shows_any &= (table->fields & FIELD(PAYLOAD_BYTES)) != 0;
	table->fields &= WHOLE_MESSAGE;
	return table;
}

/* May a restore through the table change a value that the other one keeps as it was? */
static bool
dump_alters_more(const DumpTable *table, const DumpTable *other)
{
	return table->may_alter || (table->respelled & other->fields & ~other->respelled) != 0;
}

bool
qlog_table_covers(Oid table, Oid other)
{
	const DumpTable *own;

	if (table == qlog_table_of_pgmq())
		return true;
	own = dump_describe(table, NIL);
	return own->fields == WHOLE_MESSAGE && !dump_alters_more(own, dump_describe(other, NIL));
}

/* pg_dump leaves out temporary tables and those of extensions. */
static bool
dump_may_include(Oid table)
{
	return !isAnyTempNamespace(get_rel_namespace(table)) && !OidIsValid(getExtensionOfObject(RelationRelationId, table));
}

/* List the loadable tables of a server that the active snapshot has. */
static List *
dump_list_tables(Oid server, MemoryContext memory)
{
	MemoryContext caller = MemoryContextSwitchTo(memory);
	Relation	catalog = table_open(ForeignTableRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, GetActiveSnapshot(), 0, NULL);
	HeapTuple	row;
	List	   *tables = NIL;

	while ((row = systable_getnext(scan)) != NULL)
	{
		Form_pg_foreign_table foreign = (Form_pg_foreign_table) GETSTRUCT(row);
		bool		null;
		Datum		options = heap_getattr(row, Anum_pg_foreign_table_ftoptions, RelationGetDescr(catalog), &null);
		DumpTable  *table;

		if (foreign->ftserver != server)
			continue;
		table = dump_describe(foreign->ftrelid, null ? NIL : untransformRelOptions(options));
		if (table->is_loadable && dump_may_include(table->oid))
			tables = lappend(tables, table);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	MemoryContextSwitchTo(caller);
	return tables;
}

List *
qlog_table_list_loadable(MemoryContext memory)
{
	return dump_list_tables(get_foreign_server_oid("queue_copy", true), memory);
}

static bool
dump_names_queue(const DumpTable *table, const char *queue)
{
	return table->queue == NULL || strcmp(table->queue, queue) == 0;
}

bool
qlog_table_covers_rival(const List *tables, Oid table, const char *queue)
{
	for (int i = 0; i < list_length(tables); i++)
	{
		const DumpTable *other = list_nth(tables, i);

		if (other->oid != table && dump_names_queue(other, queue) && qlog_table_covers(table, other->oid))
			return true;
	}
	return false;
}

Oid
qlog_table_of_pgmq(void)
{
	Oid			oid = get_relname_relid("_dumped_messages", get_namespace_oid("pgmq", true));

	/* Without the extension, any role could have made that schema. */
	return OidIsValid(getExtensionOfObject(RelationRelationId, oid)) ? oid : InvalidOid;
}
