/*
 * restore.c
 *		The order of definitions and messages in a restore (restore.h).
 */
#include "pg/catalog/restore.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_foreign_table.h"
#include "commands/defrem.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/group_definition.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"

static uint64 restore_number = 0;

/* The transaction in which the session's last restore has begun. */
static LocalTransactionId begun_in = InvalidLocalTransactionId;

void
qlog_restore_note_statement(const Node *statement)
{
	const char *setting = IsA(statement, VariableSetStmt) ? ((const VariableSetStmt *) statement)->name : NULL;
	const CopyStmt *copy = IsA(statement, CopyStmt) ? (const CopyStmt *) statement : NULL;

	/* Every dump sets this at its beginning, and only there. */
	if (setting != NULL && strcmp(setting, "check_function_bodies") == 0)
	{
		restore_number++;
		begun_in = QLOG_MY_LXID;
	}

	/* A dump's COPY is a plain FROM stdin, so any other one is a load that follows the restore. */
	if (copy != NULL && (copy->options != NIL || copy->filename != NULL || copy->whereClause != NULL || copy->attlist == NIL))
		restore_number++;
}

uint64
qlog_restore_number(void)
{
	return restore_number;
}

bool
qlog_restore_is_one_transaction(void)
{
	return IsTransactionBlock() && (!qlog_restore_is_running() || begun_in == QLOG_MY_LXID);
}

static bool
restore_limits_pushes(const QlogQueue *queue)
{
	return (queue->flags & QC_QUEUE_NO_PUSH) != 0 || queue->options.value[QC_OPT_MAX_BYTES] != QC_FOREVER ||
		queue->options.value[QC_OPT_DELAY] != 0;
}

/* A push would refuse a missing queue if qlog.auto_create is off, although the dump has its definition. */
static void
restore_create_queue(QlogName name)
{
	QcOptions	options;

	qlog_acl_check_create(name);
	qc_options_default(&options);
	if (qlog_queue_lock_free_name(name))
		qlog_create_queue(name, &options);
}

void
qlog_restore_before_message(QlogName name)
{
	QlogQueue	queue;

	qlog_lock_restore(RowExclusiveLock);
	if (!qlog_queue_find(name, &queue))
	{
		if (!qlog_auto_create)
			restore_create_queue(name);
	}
	else if (restore_limits_pushes(&queue) && !qlog_stage_is_exempt(queue.id) &&
			 qlog_acl_has(&queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY))
		qlog_stage_exempt(queue.id);
}

void
qlog_restore_before_definition(QlogName name)
{
	QlogQueue	queue;

	/* Refuse a role now, or the messages of a real restore would wait behind it. */
	if (!qlog_may_create_in_database(MyDatabaseId, GetUserId()) && !qlog_queue_find(name, &queue))
		qlog_acl_check_create(name);
	qlog_lock_restore(ShareLock);
}

/* Is the queue as a push creates it? */
static bool
restore_has_defaults(const QlogQueue *queue)
{
	QcOptions	defaults;
	QlogQueue	made;

	qc_options_default(&defaults);
	qlog_create_describe(&defaults, &made);
	return queue->flags == 0 && memcmp(queue->options.value, made.options.value, sizeof(made.options.value)) == 0 &&
		qc_options_default_backoff(&queue->options) && equal(qlog_definition_groups(queue), list_make1(makeString(""))) &&
		qlog_group_definitions(queue->id) == NIL;
}

/* Can this foreign table push to the queue? One without the option has a column that may name any queue. */
static bool
restore_table_fills(Oid relation, QlogName name)
{
	ForeignTable *table = GetForeignTable(relation);

	if (strcmp(GetForeignDataWrapper(GetForeignServer(table->serverid)->fdwid)->fdwname, "queue_copy") != 0)
		return false;
	return table->options == NIL || strcmp(defGetString(linitial(table->options)), pnstrdup(name.text, name.len)) == 0;
}

static bool
restore_any_table_fills(QlogName name)
{
	Relation	catalog = table_open(ForeignTableRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
	bool		found = false;
	HeapTuple	tuple;

	while (!found && (tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
		found = restore_table_fills(((Form_pg_foreign_table) GETSTRUCT(tuple))->ftrelid, name);
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

bool
qlog_restore_awaits_definition(QlogName name, const QlogQueue *queue, const QcOptions *dumped)
{
	/*
	 * The extension pgmq creates a numbered queue with its table, and a restore makes all tables
	 * first.
	 */
	if (queue->options.value[QC_OPT_NUMBERED] != 0)
		return dumped->value[QC_OPT_NUMBERED] != 0;
	return qlog_acl_owns(queue) && restore_has_defaults(queue) && restore_any_table_fills(name);
}
