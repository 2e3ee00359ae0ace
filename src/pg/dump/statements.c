/*
 * statements.c
 *		The hooks that notice a transaction with a fixed snapshot, and whether it is a dump (statements.h).
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "tcop/utility.h"
#include "utils/snapmgr.h"

#include "pg/base/acting.h"
#include "pg/catalog/extension.h"
#include "pg/dump/collect.h"
#include "pg/dump/jobs_tables.h"
#include "pg/dump/scope.h"
#include "pg/dump/statements.h"

static ProcessUtility_hook_type previous_hook = NULL;

/* After BEGIN or SET TRANSACTION. pg_dump is known by its statement, because a pooler may send its settings elsewhere. */
static void
statements_follow_begin(const char *text)
{
	bool		is_pg_dump = strcmp(text, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY") == 0 ||
		strcmp(text, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE") == 0;

	/* pg_upgrade dumps no rows, and its servers do not start qlog. */
	if (!FirstSnapshotSet && IsTransactionBlock())
		qlog_dump_before_snapshot(is_pg_dump && !IsBinaryUpgrade && OidIsValid(qlog_extension_oid()));
}

/* After SET. The isolation level can also be set as an ordinary setting. */
static void
statements_follow_set(const VariableSetStmt *set, const char *text)
{
	if (set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0)
		qlog_dump_join(strVal(&linitial_node(A_Const, set->args)->val));
	else
		statements_follow_begin(text);
}

static bool
statements_is_begin(const Node *statement)
{
	const TransactionStmt *transaction = (const TransactionStmt *) statement;

	return IsA(statement, TransactionStmt) && (transaction->kind == TRANS_STMT_BEGIN || transaction->kind == TRANS_STMT_START);
}

/* The ProcessUtility_hook. */
static void
statements_hook(PlannedStmt *planned, const char *text, bool read_only_tree,
				ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
				DestReceiver *receiver, QueryCompletion *completion)
{
	ProcessUtility_hook_type next = previous_hook != NULL ? previous_hook : standard_ProcessUtility;
	Node	   *statement = planned->utilityStmt;

	/* Some other statements are freed while they run, so look at the kind now. */
	bool		is_copy = IsA(statement, CopyStmt);
	bool		is_set = IsA(statement, VariableSetStmt);
	bool		begins = statements_is_begin(statement);
	bool		reads_all;
	QlogActing	caller = {0};

	if (is_copy)
		qlog_dump_take_cut();
	reads_all = !begins && qlog_jobs_tables_admit(statement);
	if (reads_all)
		caller = qlog_act_as(ROLE_PG_READ_ALL_DATA);
	next(planned, text, read_only_tree, context, params, environment, receiver, completion);
	if (reads_all)
		qlog_stop_acting(caller);
	if (is_set)
		statements_follow_set(castNode(VariableSetStmt, statement), text);
	else if (begins)
		statements_follow_begin(text);
	else if (is_copy)
		qlog_collect_after_copy();
}

void
qlog_dump_statements_init(void)
{
	previous_hook = ProcessUtility_hook;
	ProcessUtility_hook = statements_hook;
}
