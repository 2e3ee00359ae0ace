/*
 * jobs_tables.c
 *		Judging a dump of the tables of qlog_jobs (jobs_tables.h).
 */
#include "pg/dump/jobs_tables.h"

#include "access/heapam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/jobs_version.h"
#include "pg/catalog/owners.h"

#define JOBS_SCHEMA "_qlog_jobs"

/*
 * The ids of the queues that the role may read, or has owned until their drop. This finds a queue as the view `queues` does,
 * because pg_dump forbids views. No name depends on the role's search path.
 */
#define READABLE_IDS \
	"SELECT queue_id FROM _qlog_jobs.known_queues AS k WHERE coalesce((_qlog_jobs.live_queue(" \
	"CASE WHEN (_qlog_jobs.live_queue(qlog_id)).created_at OPERATOR(pg_catalog.=) created_at THEN qlog_id ELSE _qlog_jobs.search_queue(k.*) END" \
	")).may_read, _qlog_jobs.has_rights_of(CURRENT_USER::pg_catalog.text, owner)) ORDER BY 1"

static const char *const dumped_tables[] = {"known_queues", "flows", "members", "outcomes", "steps"};

/* Is this one of the dumped tables? */
static bool
tables_has(Oid table)
{
	const char *name = get_rel_name(table);

	for (size_t i = 0; name != NULL && i < lengthof(dumped_tables); i++)
	{
		if (strcmp(name, dumped_tables[i]) == 0)
			return get_rel_namespace(table) == get_namespace_oid(JOBS_SCHEMA, /* missing_ok */ true) && qlog_extensions_have(RelationRelationId, table);
	}
	return false;
}

/* Return the grant that a role lacks for the dumped tables, or NULL. */
static const char *
tables_missing_grant(Oid role)
{
	Oid			schema = get_namespace_oid(JOBS_SCHEMA, /* missing_ok */ true);
	StringInfo	closed = makeStringInfo();

	for (size_t i = 0; i < lengthof(dumped_tables); i++)
	{
		Oid			table = get_relname_relid(dumped_tables[i], schema);

		if (OidIsValid(table) && pg_class_aclcheck(table, role, ACL_SELECT) != ACLCHECK_OK)
			appendStringInfo(closed, "%s%s.%s", closed->len == 0 ? "" : ", ", JOBS_SCHEMA, dumped_tables[i]);
	}
	if (closed->len == 0)
		return NULL;
	return psprintf("To let the role read and dump the results, steps and flows of all queues, run as a superuser: GRANT SELECT ON %s TO %s;",
					closed->data, quote_identifier(GetUserNameFromId(role, /* noerr */ false)));
}

/* Is this one of the dumped tables, and may the current role read none of its columns? */
static bool
tables_is_closed(Oid table)
{
	return tables_has(table) && pg_class_aclcheck(table, GetUserId(), ACL_SELECT) != ACLCHECK_OK &&
		pg_attribute_aclcheck_all(table, GetUserId(), ACL_SELECT, ACLMASK_ANY) != ACLCHECK_OK;
}

static _Noreturn void
tables_refuse(Oid table, const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied for table %s", get_rel_name(table)),
			 errdetail_internal("%s", detail),
			 errhint("%s", tables_missing_grant(GetUserId()))));
}

/* Return the closed table of this name, or InvalidOid. It is locked, so that the statement finds the same one. */
static Oid
tables_lock(const RangeVar *name, bool nowait)
{
	Oid			table;

	if (name->schemaname == NULL || strcmp(name->schemaname, JOBS_SCHEMA) != 0 || !tables_is_closed(RangeVarGetRelid(name, NoLock, true)))
		return InvalidOid;
	table = RangeVarGetRelidExtended(name, AccessShareLock, nowait ? RVR_NOWAIT : 0, NULL, NULL);
	return tables_is_closed(table) ? table : InvalidOid;
}

static int
tables_compare_ids(const void *a, const void *b)
{
	return (*(const int32 *) a > *(const int32 *) b) - (*(const int32 *) a < *(const int32 *) b);
}

/* May the current role read the queue of every row that the transaction's snapshot sees in this locked table? */
static bool
tables_is_readable(Oid oid)
{
	Relation	table = table_open(oid, NoLock);
	AttrNumber	column = get_attnum(oid, "queue_id");
	TableScanDesc scan = table_beginscan(table, GetTransactionSnapshot(), 0, NULL QLOG_SINCE_19(0));
	bool		is_readable = true;
	bool		is_null;
	HeapTuple	tuple;
	int32	   *ids;

	(void) SPI_connect();
	(void) SPI_execute(READABLE_IDS, /* read_only */ true, 0);
	ids = palloc(SPI_processed * sizeof(int32));
	for (uint64 i = 0; i < SPI_processed; i++)
		ids[i] = DatumGetInt32(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &is_null));
	while (is_readable && (tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		int32		id = DatumGetInt32(heap_getattr(tuple, column, RelationGetDescr(table), &is_null));

		is_readable = !is_null && bsearch(&id, ids, SPI_processed, sizeof(int32), tables_compare_ids) != NULL;
	}
	(void) SPI_finish();
	table_endscan(scan);
	table_close(table, NoLock);
	return is_readable;
}

static bool
tables_admit_copy(const CopyStmt *copy)
{
	Oid			table = copy->is_from || copy->relation == NULL ? InvalidOid : tables_lock(copy->relation, /* nowait */ false);

	if (!OidIsValid(table))
		return false;
	if (!has_privs_of_role(GetUserId(), ROLE_PG_DATABASE_OWNER))
		tables_refuse(table, "Only the database's owner can dump the tables of qlog_jobs without a grant.");

	/*
	 * Options could run a conversion of the role's choice, and a later snapshot could show other
	 * rows.
	 */
	if (copy->filename != NULL || copy->options != NIL || !IsolationUsesXactSnapshot())
		tables_refuse(table, "Without a grant, the database's owner can copy it only as pg_dump does.");
	qlog_jobs_refuse_outdated();
	if (!tables_is_readable(table))
		tables_refuse(table, "It has rows of a queue on which the database's owner lacks the privilege pop.");
	return true;
}

/* Each connection of pg_dump --jobs locks a table before it copies it. */
static bool
tables_admit_lock(const LockStmt *lock)
{
	return lock->mode == AccessShareLock && list_length(lock->relations) == 1 && has_privs_of_role(GetUserId(), ROLE_PG_DATABASE_OWNER) &&
		OidIsValid(tables_lock(linitial_node(RangeVar, lock->relations), lock->nowait));
}

/* pg_dump --inserts reads through a cursor. Its query could run any code, so it never gets other rights. */
static void
tables_check_cursor(const DeclareCursorStmt *cursor)
{
	const Query *query = castNode(Query, cursor->query);
	Oid			table = list_length(query->rtable) == 1 ? linitial_node(RangeTblEntry, query->rtable)->relid : InvalidOid;

	if (strcmp(cursor->portalname, "_pg_dump_cursor") == 0 && tables_is_closed(table))
		tables_refuse(table, "A dump with --inserts needs a grant on the tables of qlog_jobs.");
}

bool
qlog_jobs_tables_admit(const Node *statement)
{
	if (IsA(statement, DeclareCursorStmt))
		tables_check_cursor((const DeclareCursorStmt *) statement);
	if (IsA(statement, LockStmt))
		return tables_admit_lock((const LockStmt *) statement);
	return IsA(statement, CopyStmt) && tables_admit_copy((const CopyStmt *) statement);
}

void
qlog_jobs_tables_advise(const char **detail, const char **hint)
{
	*hint = tables_missing_grant(qlog_owner_of(DatabaseRelationId, MyDatabaseId));
	*detail = *hint == NULL ? "No table of qlog_jobs keeps the database's owner from running pg_dump." :
		"A pg_dump by the database's owner fails with --inserts, or if qlog_jobs has rows of a queue that this role may not read.";
}
