/*
 * schema_names.c
 *		Keeping the names of the schemas of our extensions (schema_names.h).
 */
#include "pg/defense/schema_names.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_namespace.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "storage/lmgr.h"

#include "pg/catalog/extension_lock.h"
#include "pg/catalog/schemas.h"

/* Each of these modes conflicts with the other, but not with itself. */
#define FOR_INSTALLING ShareLock
#define FOR_RENAMING RowExclusiveLock

/*
 * Lock the names of all schemas of this database until the transaction ends. A rename cannot see an installation that
 * has not committed, and PostgreSQL chooses the schema of an installation before it calls any hook.
 */
static void
schema_names_lock(LOCKMODE mode)
{
	LockDatabaseObject(NamespaceRelationId, InvalidOid, 0, mode);
}

/* With CASCADE, any extension may bring one of ours. */
static bool
schema_names_may_install(const CreateExtensionStmt *statement)
{
	ListCell   *cell;

	foreach(cell, statement->options)
	{
		if (strcmp(lfirst_node(DefElem, cell)->defname, "cascade") == 0)
			return true;
	}
	return qlog_extension_named(statement->extname) != QLOG_EXTENSION_OTHER;
}

/* Of our extensions, only qlog can move. That frees the names of its objects in the old schema. */
static void
schema_names_before_move(const AlterObjectSchemaStmt *statement)
{
	Oid			extension;

	if (statement->objectType != OBJECT_EXTENSION || qlog_extension_named(strVal(statement->object)) != QLOG_EXTENSION_QLOG)
		return;
	schema_names_lock(FOR_INSTALLING);
	extension = qlog_extension_find(QLOG_EXTENSION_QLOG);
	if (OidIsValid(extension))
		qlog_extension_lock_exclusively(extension);
}

const char *
qlog_schema_names_before(const Node *statement)
{
	/* PostgreSQL is going to refuse each of these statements. */
	if (XactReadOnly)
		return NULL;
	if (IsA(statement, RenameStmt) && ((const RenameStmt *) statement)->renameType == OBJECT_SCHEMA)
	{
		schema_names_lock(FOR_RENAMING);
		return pstrdup(((const RenameStmt *) statement)->newname);
	}
	if (IsA(statement, CreateExtensionStmt) && superuser() && schema_names_may_install((const CreateExtensionStmt *) statement))
		schema_names_lock(FOR_INSTALLING);
	else if (IsA(statement, AlterObjectSchemaStmt))
		schema_names_before_move((const AlterObjectSchemaStmt *) statement);
	return NULL;
}

/* We look up the new name, because no other transaction can change what that denotes. */
void
qlog_schema_names_check_rename(const char *new_name)
{
	Oid			schema;

	CommandCounterIncrement();
	schema = get_namespace_oid(new_name, true);
	for (QlogExtension which = 0; which < QLOG_EXTENSIONS; which++)
	{
		if (!list_member_oid(qlog_schemas_of(which), schema))
			continue;
		if (!superuser())
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("must be superuser to rename a schema that holds extension \"%s\"", qlog_extension_names[which]),
					 errdetail("Code that runs as a superuser finds the extension by the name of its schema."),
					 errhint("Create another schema, and move your own objects there.")));
		qlog_extension_lock_exclusively(qlog_extension_find(which));
		qlog_schemas_report_renamed(which, WARNING);
	}
}

/* The script names the extension's schema, and objects of the extensions that it requires. Lock these against a drop. */
void
qlog_schema_names_lock_for_script(Oid extension)
{
	const char *name;
	List	   *uses;
	ListCell   *cell;

	CommandCounterIncrement();
	name = get_extension_name(extension);
	if (qlog_extension_named(name) == QLOG_EXTENSION_OTHER)
		return;
	LockDatabaseObject(ExtensionRelationId, extension, 0, AccessShareLock);
	uses = qlog_dependencies_of(ExtensionRelationId, extension);
	foreach(cell, uses)
	{
		Form_pg_depend used = lfirst(cell);

		LockDatabaseObject(used->refclassid, used->refobjid, 0, AccessShareLock);
		if (!qlog_object_exists(used->refclassid, used->refobjid))
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("a schema or extension that \"%s\" needs was concurrently dropped", name),
					 errhint("Run the statement again.")));
	}
}
