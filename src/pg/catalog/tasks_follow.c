/*
 * tasks_follow.c
 *		The statements of tasks_follow.h.
 */
#include "pg/catalog/tasks_follow.h"

#include "catalog/namespace.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "utils/acl.h"
#include "utils/builtins.h"

#include "pg/catalog/extension.h"
#include "pg/catalog/tasks.h"

static QlogTaskQuery drop_queue = {
	.sql = "WITH s AS (DELETE FROM @qlog_stored_schedules WHERE queue = $2) DELETE FROM @qlog_stored_handlers WHERE queue = $2",
	.types = {TEXTOID}
};

static QlogTaskQuery rename_queue = {
	.sql = "WITH s AS (UPDATE @qlog_stored_schedules SET queue = $3 WHERE queue = $2)"
	" UPDATE @qlog_stored_handlers SET queue = $3 WHERE queue = $2",
	.types = {TEXTOID, TEXTOID}
};

static QlogTaskQuery drop_group = {
	.sql = "DELETE FROM @qlog_stored_handlers WHERE queue = $2 AND consumer_group = $3",
	.types = {TEXTOID, TEXTOID}
};

static QlogTaskQuery drop_owned = {
	.sql = "WITH s AS (DELETE FROM @qlog_stored_schedules WHERE owner::text = $2::text RETURNING 1),"
	" h AS (DELETE FROM @qlog_stored_handlers WHERE owner::text = $2::text RETURNING 1) TABLE s UNION TABLE h",
	.types = {QLOG_TASK_ROLE}
};

static QlogTaskQuery reassign_owned = {
	.sql = "WITH s AS (UPDATE @qlog_stored_schedules SET owner = $3 WHERE owner::text = $2::text)"
	" UPDATE @qlog_stored_handlers SET owner = $4 WHERE owner::text = $2::text",
	.types = {QLOG_TASK_ROLE, QLOG_TASK_ROLE, QLOG_TASK_ROLE}
};

static QlogTaskQuery rename_role = {
	.sql = "UPDATE @qlog_stored_handlers SET owner_name = $3 WHERE owner_name = $2 AND owner::text = $3",
	.types = {TEXTOID, TEXTOID}
};

static Datum
follow_text(QlogName name)
{
	return PointerGetDatum(cstring_to_text_with_len(name.text, name.len));
}

/*
 * Run a statement on the tables of handlers and schedules. If it reports any row, have the
 * handlers reloaded at commit.
 */
static void
follow_run(QlogTaskQuery *query, const Datum *args)
{
	if (qlog_tasks_may_have_rows() && qlog_tasks_query(query, args, NULL).count > 0)
		qlog_tasks_changed_handlers();
}

/* Delete a queue's handlers and schedules. */
void
qlog_tasks_drop_queue(QlogName queue)
{
	Datum		args[] = {follow_text(queue)};

	follow_run(&drop_queue, args);
}

/* Move a queue's handlers and schedules to its new name. */
void
qlog_tasks_rename_queue(QlogName queue, QlogName new_name)
{
	Datum		args[] = {follow_text(queue), follow_text(new_name)};

	/* A partial restore may have left copies under a name that no queue has. */
	qlog_tasks_drop_queue(new_name);
	follow_run(&rename_queue, args);
}

void
qlog_tasks_drop_group(QlogName queue, QlogName group)
{
	Datum		args[] = {follow_text(queue), follow_text(group)};

	follow_run(&drop_group, args);
}

void
qlog_tasks_disown(Oid role, Oid new_owner)
{
	Datum		args[] = {ObjectIdGetDatum(role), ObjectIdGetDatum(new_owner), ObjectIdGetDatum(QLOG_MISSING_ROLE)};

	if (role != new_owner)
		follow_run(OidIsValid(new_owner) ? &reassign_owned : &drop_owned, args);
}

void
qlog_tasks_rename_role(const char *name, const char *new_name)
{
	Datum		args[] = {CStringGetTextDatum(name), CStringGetTextDatum(new_name)};

	follow_run(&rename_role, args);
}

/*
 * Is this a table of handlers or schedules that the statement should silently skip? It is not
 * skipped for a role without the TRUNCATE privilege, so that such a role gets PostgreSQL's own
 * error.
 */
static bool
follow_is_spared(const RangeVar *table)
{
	Oid			oid = qlog_tasks_is_table_name(table->relname) ? RangeVarGetRelid(table, NoLock, true) : InvalidOid;

	return OidIsValid(oid) && oid == qlog_extension_relation(table->relname) &&
		pg_class_aclcheck(oid, GetUserId(), ACL_TRUNCATE) == ACLCHECK_OK;
}

/*
 * Does this ALTER TABLE do nothing but ENABLE or DISABLE TRIGGER ALL or USER? The triggers must
 * stay as they are, because without them a restore would store rows that nobody has checked.
 */
static bool
follow_switches_triggers(const AlterTableStmt *alter)
{
	AlterTableType type = linitial_node(AlterTableCmd, alter->cmds)->subtype;

	return list_length(alter->cmds) == 1 &&
		(type == AT_DisableTrigAll || type == AT_EnableTrigAll || type == AT_DisableTrigUser || type == AT_EnableTrigUser);
}

/*
 * Take the tables of handlers and schedules out of a TRUNCATE, or of an ALTER TABLE that switches
 * all triggers. Returns NULL if nothing is left of the statement.
 */
Node *
qlog_tasks_spare_tables(Node *statement)
{
	TruncateStmt *truncate = (TruncateStmt *) statement;
	List	   *others = NIL;
	ListCell   *cell;

	if (IsA(statement, AlterTableStmt))
	{
		const AlterTableStmt *alter = (const AlterTableStmt *) statement;

		if (follow_switches_triggers(alter) && follow_is_spared(alter->relation))
			return NULL;
	}
	if (!IsA(statement, TruncateStmt))
		return statement;

	/* Keep only the other tables, in a copy, because the statement may be cached. */
	foreach(cell, truncate->relations)
	{
		if (!follow_is_spared(lfirst(cell)))
			others = lappend(others, lfirst(cell));
	}
	if (list_length(others) == list_length(truncate->relations))
		return statement;
	truncate = copyObjectImpl(truncate);
	truncate->relations = copyObjectImpl(others);
	return others == NIL ? NULL : (Node *) truncate;
}
