/*
 * table_dump.c
 *		Dumping a queue that several tables name (table_dump.h).
 *
 * pg_dump reads all foreign tables in one transaction, because it refuses --jobs with them.
 */
#include "pg/table/table_dump.h"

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

/* What the owner of a table is to a queue. */
typedef enum Standing
{
	STANDING_STRANGER,
	STANDING_READER,
	STANDING_OWNER
} Standing;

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
	bool		is_of_pgmq;
} DumpTable;

/* The first table that has brought messages of a queue. */
typedef struct FirstCopy
{
	char		queue[QLOG_NAME_MAX + 1];
	Oid			table;
} FirstCopy;

/* The dump in this transaction. It lives in TopTransactionContext. */
static struct
{
	LocalTransactionId transaction;
	List	   *tables;			/* the DumpTables that it may include */
	HTAB	   *copies;			/* of FirstCopy */
}			dump;

bool
qlog_table_dump_is_running(void)
{
	return XactReadOnly && IsolationUsesXactSnapshot() && !synchronize_seqscans && namespace_search_path[0] == '\0';
}

const char *
qlog_table_name(Oid table)
{
	const char *name = get_rel_name(table);

	return name != NULL ? quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)), name) : psprintf("%u", table);
}

/* ---- second copies ---- */

static HTAB *
dump_make_copies(MemoryContext memory)
{
	HASHCTL		control = {.keysize = QLOG_NAME_MAX + 1, .entrysize = sizeof(FirstCopy), .hcxt = memory};

	return hash_create("qlog copies of queues", 16, &control, HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
}

/* Note that a table brings messages of a queue. Returns the table that did so first, or InvalidOid. */
static Oid
dump_note_copy(HTAB *copies, Oid table, QlogName queue)
{
	bool		found;
	FirstCopy  *first = hash_search(copies, pnstrdup(queue.text, queue.len), HASH_ENTER, &found);

	if (found)
		return first->table;
	first->table = table;
	return InvalidOid;
}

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

static bool
dump_is_exact(const DumpTable *table)
{
	return table->fields == WHOLE_MESSAGE && table->shows_any && !table->may_alter;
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

static void
dump_begin(Oid server)
{
	dump.tables = dump_list_tables(server, TopTransactionContext);
	dump.copies = dump_make_copies(TopTransactionContext);
	dump.transaction = QLOG_MY_LXID;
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

/* The extension pgmq dumps the messages of its queues through a table of its own. Returns NULL for other queues. */
static DumpTable *
dump_table_of_pgmq(const QlogListed *queue)
{
	DumpTable  *table;
	Oid			oid = qlog_has_pgmq_table(&queue->queue, queue->name) ? qlog_table_of_pgmq() : InvalidOid;

	if (!OidIsValid(oid))
		return NULL;
	table = palloc(sizeof(DumpTable));
	*table = (DumpTable) {.oid = oid, .owner = queue->queue.owner, .fields = WHOLE_MESSAGE, .is_loadable = true, .shows_any = true, .is_of_pgmq = true};
	return table;
}

/* List the tables that the dump may include for a queue. */
static List *
dump_tables_of(const QlogListed *queue)
{
	const char *name = pnstrdup(queue->name.text, queue->name.len);
	DumpTable  *of_pgmq = dump_table_of_pgmq(queue);
	List	   *tables = of_pgmq != NULL ? list_make1(of_pgmq) : NIL;

	for (int i = 0; i < list_length(dump.tables); i++)
	{
		DumpTable  *table = list_nth(dump.tables, i);

		if (dump_names_queue(table, name))
			tables = lappend(tables, table);
	}
	return tables;
}

/* ---- the part of one table ---- */

static Standing
dump_standing(const DumpTable *table, const QlogQueue *queue)
{
	if (has_privs_of_role(table->owner, queue->owner))
		return STANDING_OWNER;
	if (qlog_acl_has(queue, table->owner, QLOG_POP, ACLMASK_ANY) || has_privs_of_role(table->owner, ROLE_PG_READ_ALL_DATA))
		return STANDING_READER;
	return STANDING_STRANGER;
}

/* Is table a better than b for the queue? The order is total, so one table is the best. */
static bool
dump_is_better(const DumpTable *a, const DumpTable *b, const QlogQueue *queue)
{
	if (a->shows_any != b->shows_any)
		return a->shows_any;
	if (dump_standing(a, queue) != dump_standing(b, queue))
		return dump_standing(a, queue) > dump_standing(b, queue);
	if (pg_popcount32(a->fields) != pg_popcount32(b->fields))
		return pg_popcount32(a->fields) > pg_popcount32(b->fields);
	return a->oid < b->oid;
}

/* Is it a stranger's table, which must do no harm to a reader's other one? */
static bool
dump_gives_way(const DumpTable *table, const DumpTable *other, const QlogQueue *queue)
{
	/*
	 * A role for migrations may own the table for dumps, beside an application's smaller one for
	 * loads.
	 */
	bool		keeps_more = table->shows_any && table->fields != other->fields && (other->fields & ~table->fields) == 0;

	return dump_standing(table, queue) == STANDING_STRANGER && dump_standing(other, queue) != STANDING_STRANGER && !keeps_more;
}

/* Return why a table leaves the queue to another one, or NULL if it does not. The dump may lack that other table. */
static const char *
dump_why_left_out(const DumpTable *table, const DumpTable *other, const QlogQueue *queue)
{
	if (!table->is_loadable)
		return "A restore could not push its rows, because of its columns.";
	if (!dump_gives_way(table, other, queue))
		return NULL;

	/*
	 * If these rows came first, pgmq would find its numbers given out, and would restore none of
	 * its queues.
	 */
	if (other->is_of_pgmq)
		return "The queue belongs to pgmq, and the table's owner lacks the privilege pop on it.";
	if (table->fields != WHOLE_MESSAGE)
		return "It lacks columns, and its owner lacks the privilege pop on the queue.";
	return NULL;
}

/* Could the rows of a table make a restore drop the fuller rows of another as duplicates? */
static bool
dump_may_displace(const DumpTable *table, const DumpTable *other, const QlogQueue *queue)
{
	Standing	own = dump_standing(table, queue);
	Standing	others = dump_standing(other, queue);

	/* With the same columns, jsonb still rewrites a payload, and leaves out some messages. */
	bool		keeps_less = (other->fields & ~table->fields) != 0 || (other->shows_any && !table->shows_any);

	if (dump_alters_more(table, other) && dump_gives_way(table, other, queue))
		keeps_less = true;
	if ((table->fields & other->fields & FIELD(DEDUP_ID)) == 0 || !keeps_less)
		return false;

	/* If each has a column that the other lacks, only one of them gives way. */
	return others > own || (others == own && dump_is_better(other, table, queue));
}

QlogDumpPart
qlog_table_dump_queue(Oid table, const QlogListed *queue)
{
	const ForeignTable *foreign = GetForeignTable(table);
	const DumpTable *own = dump_describe(table, foreign->options);
	DumpTable  *of_pgmq = dump_table_of_pgmq(queue);
	const DumpTable *fuller = NULL;
	QlogDumpPart part = {0};
	List	   *tables;
	Oid			first;

	if (dump.transaction != QLOG_MY_LXID)
		dump_begin(foreign->serverid);
	tables = dump_tables_of(queue);
	for (int i = 0; i < list_length(tables); i++)
	{
		const DumpTable *other = list_nth(tables, i);
		const char *reason;
		bool		is_missing = false;

		/* The dump cannot include a table that its role may not read. */
		if (other->oid == table || pg_class_aclcheck_ext(other->oid, GetUserId(), ACL_SELECT, &is_missing) != ACLCHECK_OK)
			continue;
		reason = dump_why_left_out(own, other, &queue->queue);
		if (reason != NULL)
		{
			ereport(WARNING,
					(errmsg("table %s is dumped without the messages of queue \"%.*s\"", qlog_table_name(table), QLOG_NAME(queue->name)),
					 errdetail_internal("%s", reason),
					 errhint("Make sure that the dump includes table %s, which has them.", qlog_table_name(other->oid))));
			return (QlogDumpPart) {.is_left_out = true};
		}
		if (dump_gives_way(own, other, &queue->queue) ||
			(!dump_gives_way(other, own, &queue->queue) && dump_is_better(other, own, &queue->queue)))
			part.is_spare = true;
		if (dump_may_displace(own, other, &queue->queue))
			fuller = other;
	}
	part.hides_dedup_ids = fuller != NULL;
	if (fuller != NULL)
		ereport(WARNING,
				(errmsg("table %s is dumped without the dedup ids of queue \"%.*s\"", qlog_table_name(table), QLOG_NAME(queue->name)),
				 errdetail("A restore could otherwise drop the rows of table %s, which keeps more of a message, as duplicates.",
						   qlog_table_name(fuller->oid)),
				 errhint("Dump only the rows of that table.")));

	first = of_pgmq != NULL ? of_pgmq->oid : dump_note_copy(dump.copies, table, queue->name);
	if (OidIsValid(first))
		qlog_table_warn_of_copies(queue->name, first, table);
	return part;
}

/* ---- before a dump ---- */

/* Return the one of a queue's tables that a dump should include. */
static const DumpTable *
dump_recommend(const List *tables, const QlogQueue *queue)
{
	const DumpTable *best = linitial(tables);

	for (int i = 1; i < list_length(tables) && !best->is_of_pgmq; i++)
	{
		const DumpTable *table = list_nth(tables, i);

		/* A table that would be dumped without the messages is of no use. */
		if (dump_why_left_out(table, best, queue) != NULL)
			continue;
		if (dump_why_left_out(best, table, queue) != NULL ||
			(dump_is_exact(table) != dump_is_exact(best) ? dump_is_exact(table) : dump_is_better(table, best, queue)))
			best = table;
	}
	return best;
}

const char *
qlog_table_describe_rivals(void)
{
	uint32		n = 0;
	const uint64 *ids;
	StringInfoData out;

	dump_begin(get_foreign_server_oid("queue_copy", true));
	if (dump.tables == NIL)
		return NULL;
	ids = qlog_list_queues(MyDatabaseId, InvalidOid, &n);
	initStringInfo(&out);
	for (uint32 i = 0; i < n; i++)
	{
		QlogListed	queue;
		List	   *tables = qlog_list_get(ids[i], &queue) ? dump_tables_of(&queue) : NIL;

		CHECK_FOR_INTERRUPTS();
		if (list_length(tables) < 2)
			continue;
		appendStringInfo(&out, "%sQueue \"%.*s\" has the tables", out.len > 0 ? " " : "", QLOG_NAME(queue.name));
		for (int k = 0; k < list_length(tables); k++)
			appendStringInfo(&out, "%s %s", k > 0 ? "," : "", qlog_table_name(((DumpTable *) list_nth(tables, k))->oid));
		appendStringInfo(&out, "; dump only %s.", qlog_table_name(dump_recommend(tables, &queue.queue)->oid));
	}
	return out.len > 0 ? out.data : NULL;
}

/* ---- after a restore ---- */

static bool
dump_has_had_messages(const QcQueue *queue, const void *context)
{
	(void) context;
	return queue->database == MyDatabaseId && queue->pushed_bytes + queue->unsettled_bytes > 0;
}

void
qlog_table_warn_after_restore(void)
{
	uint32		n;
	const uint64 *ids = qlog_list_where(dump_has_had_messages, NULL, &n);

	dump_begin(get_foreign_server_oid("queue_copy", true));
	for (uint32 i = 0; i < n && dump.tables != NIL; i++)
	{
		QlogListed	queue;
		List	   *tables = qlog_list_get(ids[i], &queue) ? dump_tables_of(&queue) : NIL;

		CHECK_FOR_INTERRUPTS();
		if (list_length(tables) > 1)
			ereport(WARNING,
					(errmsg("a restore may have pushed the messages of queue \"%.*s\" more than once", QLOG_NAME(queue.name)),
					 errdetail("Both %s and %s can bring its messages in a dump.",
							   qlog_table_name(((DumpTable *) linitial(tables))->oid), qlog_table_name(((DumpTable *) lsecond(tables))->oid)),
					 errhint("If you have restored a dump with messages, look at qlog_messages before you start the workers.")));
	}
}
