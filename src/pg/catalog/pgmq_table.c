/*
 * pgmq_table.c
 *		Looking for a queue's table in the schema pgmq, and following its drop (pgmq_table.h).
 */
#include "pg/catalog/pgmq_table.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "foreign/fdwapi.h"
#include "foreign/foreign.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "pg/catalog/extension.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/log/audit.h"
#include "pg/shared/gate.h"

/* A table of pgmq that the running statement has dropped. */
typedef struct DroppedTable
{
	QlogName	queue;
	Oid			owner;
} DroppedTable;

static List **collected = NULL;

bool
qlog_has_pgmq_table(const QlogQueue *queue, QlogName name)
{
	char	   *table;
	Oid			schema;

	if (queue->options.value[QC_OPT_NUMBERED] == 0)
		return false;

	/* The table may have come or gone while the caller waited for the queue's name. */
	AcceptInvalidationMessages();
	table = psprintf("q_%.*s", QLOG_NAME(name));
	schema = get_namespace_oid("pgmq", true);
	return OidIsValid(schema) && strlen(table) < NAMEDATALEN && get_rel_relkind(get_relname_relid(table, schema)) == RELKIND_FOREIGN_TABLE;
}

void
qlog_refuse_with_pgmq_table(const QlogQueue *queue, QlogName name, const char *action, const char *hint)
{
	if (qlog_has_pgmq_table(queue, name))
		ereport(ERROR,
				(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
				 errmsg("cannot %s queue \"%.*s\" because pgmq has a table for it", action, QLOG_NAME(name)),
				 errhint("%s", hint)));
}

bool
qlog_pgmq_table_may_cascade(const Node *statement)
{
	if (IsA(statement, DropOwnedStmt))
		return true;
	return IsA(statement, DropStmt) && ((const DropStmt *) statement)->behavior == DROP_CASCADE &&
		((const DropStmt *) statement)->removeType != OBJECT_FOREIGN_TABLE;
}

List **
qlog_pgmq_table_collect_drops(List **drops)
{
	List	  **former = collected;

	collected = drops;
	return former;
}

void
qlog_pgmq_table_note_drop(Oid relation)
{
	HeapTuple	tuple;
	Form_pg_class row;
	MemoryContext caller;
	DroppedTable *table;
	char	   *queue;

	if (collected == NULL || get_rel_relkind(relation) != RELKIND_FOREIGN_TABLE)
		return;
	tuple = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(relation));
	row = (Form_pg_class) GETSTRUCT(tuple);
	if (row->relnamespace != get_namespace_oid("pgmq", true) || strncmp(NameStr(row->relname), "q_", 2) != 0 ||
		strcmp(GetForeignServer(GetForeignServerIdByRelId(relation))->servername, "pgmq") != 0)
		return;
	caller = MemoryContextSwitchTo(TopTransactionContext);
	queue = pstrdup(NameStr(row->relname) + 2);
	table = palloc(sizeof(DroppedTable));
	*table = (DroppedTable)
	{
		.queue =
		{
		queue, (uint16) strlen(queue)
		}, .owner = row->relowner
	};
	*collected = lappend(*collected, table);
	MemoryContextSwitchTo(caller);
}

void
qlog_pgmq_table_drop_queues(const List *drops)
{
	/* If the statement has dropped qlog too, all queues are gone already. */
	if (drops == NIL || !OidIsValid(qlog_extension_oid()))
		return;
	qlog_gate_check();
	for (int i = 0; i < list_length(drops); i++)
	{
		const DroppedTable *table = list_nth(drops, i);
		QlogQueue	queue;

		/* A queue has the owner of its table. Any other has only the name in common with it. */
		qlog_lock_name(table->queue, ExclusiveLock);
		if (!qlog_queue_find(table->queue, &queue) || queue.options.value[QC_OPT_NUMBERED] == 0 || queue.owner != table->owner)
			continue;
		qlog_lock_queue(&queue);
		qlog_drop_queue(&queue, table->queue);
		qlog_tasks_drop_queue(table->queue);
		qlog_audit_drop(queue.id);
	}
}
