/*
 * tuning.c
 *		Passing over ALTER TABLE ... SET (...) and RESET (...) on the table of a queue, and refusing constraints (tuning.h).
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/reloptions.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "commands/tablecmds.h"
#include "foreign/fdwapi.h"
#include "foreign/foreign.h"
#include "tcop/utility.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#include "pg/pgmq/counter.h"
#include "pg/pgmq/queue.h"
#include "pg/pgmq/tuning.h"

static ProcessUtility_hook_type previous_hook = NULL;

/* Return the relation if it is the table of a queue, or else InvalidOid. */
static Oid
tuning_find(const RangeVar *relation)
{
	Oid			table = RangeVarGetRelid(relation, NoLock, true);

	if (get_rel_relkind(table) != RELKIND_FOREIGN_TABLE)
		return InvalidOid;
	return strcmp(GetForeignServer(GetForeignServerIdByRelId(table))->servername, PGMQ_SCHEMA) == 0 ? table : InvalidOid;
}

/* The other columns are never null, so NOT NULL holds for them. */
static bool
tuning_may_be_null(const char *column)
{
	return strcmp(column, "message") == 0 || strcmp(column, "headers") == 0 || strcmp(column, "last_read_at") == 0;
}

/* A dump of 1.2 may have constraints, and must still be restored. Dumps switch check_function_bodies off. */
static void
tuning_refuse_constraint(const RangeVar *relation)
{
	ereport(check_function_bodies ? ERROR : WARNING,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("constraints cannot be enforced on \"%s\", the table of a queue", relation->relname),
			 errhint("Check the messages before they are sent, for example by a cast to a domain.")));
}

/* Refuse the constraints of a table that has just been created. */
static void
tuning_check_created(const RangeVar *relation)
{
	Relation	table = relation_openrv(relation, AccessShareLock);
	TupleDesc	columns = RelationGetDescr(table);
	bool		constrained = table->rd_rel->relchecks > 0;

	for (int i = 0; i < columns->natts; i++)
		constrained |= TupleDescAttr(columns, i)->attnotnull && tuning_may_be_null(NameStr(TupleDescAttr(columns, i)->attname));
	relation_close(table, AccessShareLock);
	if (constrained)
		tuning_refuse_constraint(relation);
}

/*
 * Return the table of a queue that the statement is about to create, or else NULL. pgmq.create() says IF NOT EXISTS, and must go
 * on accepting a table that has got a constraint under 1.2.
 */
static const RangeVar *
tuning_new_table(Node *statement)
{
	const CreateForeignTableStmt *create = IsA(statement, CreateForeignTableStmt) ? (CreateForeignTableStmt *) statement : NULL;
	const RangeVar *table = create != NULL && strcmp(create->servername, PGMQ_SCHEMA) == 0 ? create->base.relation : NULL;

	return table == NULL || OidIsValid(get_relname_relid(table->relname, RangeVarGetCreationNamespace(table))) ? NULL : table;
}

/* Refuse new constraints. Return the table of a queue if the statement changes nothing but its storage parameters, or else InvalidOid. */
static Oid
tuning_table(const AlterTableStmt *statement)
{
	bool		only_tunes = statement->objtype == OBJECT_TABLE;
	bool		constrains = false;
	ListCell   *cell;

	foreach(cell, statement->cmds)
	{
		const AlterTableCmd *command = lfirst_node(AlterTableCmd, cell);
		AlterTableType kind = command->subtype;

		only_tunes &= kind == AT_SetRelOptions || kind == AT_ResetRelOptions;

		/* A new type may be a domain. */
		constrains |= kind == AT_AddConstraint || kind == AT_AlterColumnType || (kind == AT_SetNotNull && tuning_may_be_null(command->name));
	}
	if (constrains && OidIsValid(tuning_find(statement->relation)))
		tuning_refuse_constraint(statement->relation);
	return only_tunes ? tuning_find(statement->relation) : InvalidOid;
}

/* Raise the errors that an ordinary table would. */
static void
tuning_check(const AlterTableStmt *statement, Oid table)
{
	char	   *spaces[] = HEAP_RELOPT_NAMESPACES;
	ListCell   *cell;

	PreventCommandIfReadOnly("ALTER TABLE");
	RangeVarCallbackOwnsRelation(statement->relation, table, InvalidOid, NULL);
	foreach(cell, statement->cmds)
	{
		const AlterTableCmd *command = lfirst_node(AlterTableCmd, cell);

		/* The cast is for PostgreSQL 18, where the names are constant. */
		(void) heap_reloptions(RELKIND_RELATION, transformRelOptions((Datum) 0, castNode(List, command->def), NULL, (void *) spaces, false,
																	 command->subtype == AT_ResetRelOptions), true);
	}
}

static void
tuning_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree, ProcessUtilityContext context, ParamListInfo params,
					QueryEnvironment *environment, DestReceiver *receiver, QueryCompletion *completion)
{
	ProcessUtility_hook_type next = previous_hook != NULL ? previous_hook : standard_ProcessUtility;
	Oid			table = IsA(planned->utilityStmt, AlterTableStmt) ? tuning_table((AlterTableStmt *) planned->utilityStmt) : InvalidOid;
	const RangeVar *created = tuning_new_table(planned->utilityStmt);

	if (context != PROCESS_UTILITY_TOPLEVEL && qlog_pgmq_counter_stays(planned->utilityStmt))
		return;
	if (!OidIsValid(table))
	{
		next(planned, text, read_only_tree, context, params, environment, receiver, completion);
		if (created != NULL)
			tuning_check_created(created);
		return;
	}
	tuning_check((AlterTableStmt *) planned->utilityStmt, table);
	ereport(NOTICE,
			(errmsg("the queue of table \"%s\" needs no vacuum, so its storage parameters are ignored", get_rel_name(table))));
}

void
qlog_pgmq_tuning_init(void)
{
	previous_hook = ProcessUtility_hook;
	ProcessUtility_hook = tuning_utility_hook;
}
