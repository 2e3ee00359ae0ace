/*
 * namesakes.c
 *		Filling in the argument types of routines that a statement only names (namesakes.h).
 */
#include "pg/catalog/namesakes.h"

#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/event_trigger.h"
#include "commands/extension.h"
#include "fmgr.h"
#include "nodes/makefuncs.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"

PG_FUNCTION_INFO_V1(qlog_router_name_routines);

/* These had several forms from the start, so none of them is the one that the name means. */
static const char *const never_unique[] = {"queue_push", "queue_pop_json", "queue_next", "has_queue_privilege"};

/* Return the objects of a statement that could be about routines. */
static List *
namesakes_objects(Node *statement)
{
	switch (nodeTag(statement))
	{
		case T_GrantStmt:
			return ((GrantStmt *) statement)->objects;
		case T_CommentStmt:
			return list_make1(((CommentStmt *) statement)->object);
		case T_SecLabelStmt:
			return list_make1(((SecLabelStmt *) statement)->object);
		case T_AlterFunctionStmt:
			return list_make1(((AlterFunctionStmt *) statement)->func);
		case T_AlterOwnerStmt:
			return list_make1(((AlterOwnerStmt *) statement)->object);
		case T_RenameStmt:
			return list_make1(((RenameStmt *) statement)->object);
		case T_AlterObjectSchemaStmt:
			return list_make1(((AlterObjectSchemaStmt *) statement)->object);
		case T_AlterObjectDependsStmt:
			return list_make1(((AlterObjectDependsStmt *) statement)->object);
		case T_AlterExtensionContentsStmt:
			return list_make1(((AlterExtensionContentsStmt *) statement)->object);
		default:
			return NIL;
	}
}

static bool
namesakes_lacks_types(const Node *object)
{
	return object != NULL && IsA(object, ObjectWithArgs) && ((const ObjectWithArgs *) object)->args_unspecified;
}

/* Return the OIDs of the routines that a name finds, or NIL if any is not ours. */
static List *
namesakes_find(List *name)
{
	List	   *routines = NIL;

	for (FuncCandidateList found = FuncnameGetCandidates(name, -1, NIL, false, false, false, true QLOG_SINCE_19(&(int) {0})); found != NULL; found = found->next)
	{
		const char *extension = get_extension_name(getExtensionOfObject(ProcedureRelationId, found->oid));

		if (extension == NULL ||
			(strcmp(extension, "qlog") != 0 && strcmp(extension, "qlog_jobs") != 0 && strcmp(extension, "qlog_router") != 0))
			return NIL;
		routines = lappend_oid(routines, found->oid);
	}
	return routines;
}

static List *
namesakes_qualify(Oid routine, const char *suffix)
{
	return list_make2(makeString(get_namespace_name(get_func_namespace(routine))), makeString(psprintf("%s%s", get_func_name(routine), suffix)));
}

/* Return a routine as a statement would name it in full. */
static ObjectWithArgs *
namesakes_signature(Oid routine)
{
	ObjectWithArgs *signature = makeNode(ObjectWithArgs);
	Oid		   *types;
	int			n;

	(void) get_func_signature(routine, &types, &n);
	signature->objname = namesakes_qualify(routine, "");
	for (int i = 0; i < n; i++)
		signature->objargs = lappend(signature->objargs, makeTypeNameFromOid(types[i], -1));
	return signature;
}

/*
 * Return the first form of a routine, or InvalidOid. Each later one has another type in the place of a
 * text, and may have more arguments. So it is the one with the fewest arguments of other types.
 */
static Oid
namesakes_first_form(List *routines)
{
	Oid			first = InvalidOid;
	int			fewest = FUNC_MAX_ARGS;
	ListCell   *cell;

	for (size_t i = 0; i < lengthof(never_unique); i++)
		if (strcmp(get_func_name(linitial_oid(routines)), never_unique[i]) == 0)
			return InvalidOid;
	foreach(cell, routines)
	{
		Oid		   *types;
		int			n;
		int			others = 0;

		(void) get_func_signature(lfirst_oid(cell), &types, &n);
		for (int i = 0; i < n; i++)
			others += types[i] != TEXTOID;
		if (others <= fewest)
			first = others < fewest ? lfirst_oid(cell) : InvalidOid;
		fewest = Min(fewest, others);
	}
	return first;
}

bool
qlog_namesakes_concern(Node *statement)
{
	ListCell   *cell;

	foreach(cell, namesakes_objects(statement))
	{
		if (namesakes_lacks_types(lfirst(cell)))
			return true;
	}
	return false;
}

void
qlog_namesakes_resolve(Node *statement)
{
	List	   *objects = NIL;
	bool		expanded = false;
	ListCell   *cell;

	foreach(cell, namesakes_objects(statement))
	{
		ObjectWithArgs *object = lfirst(cell);
		List	   *routines = namesakes_lacks_types(lfirst(cell)) ? namesakes_find(object->objname) : NIL;
		ListCell   *form;

		if (list_length(routines) < 2)
			objects = lappend(objects, object);
		else if (IsA(statement, GrantStmt))
		{
			/* An overload may call a longer form, which then needs the privilege too. */
			routines = list_concat(routines, namesakes_find(namesakes_qualify(linitial_oid(routines), "_1_1")));
			foreach(form, routines)
				objects = lappend(objects, namesakes_signature(lfirst_oid(form)));
			expanded = true;
		}
		else if (OidIsValid(namesakes_first_form(routines)))
			*object = *namesakes_signature(namesakes_first_form(routines));
	}
	if (expanded)
		((GrantStmt *) statement)->objects = objects;
}

/*
 * A router need not preload the library, so this event trigger takes the place of the hook. PostgreSQL
 * forbids a trigger to change the tree, but gives it no other say in a statement. So only a statement
 * that would otherwise fail as ambiguous is changed, and none where the hook has run.
 *
 * The trigger gets the tree that is about to run, but a memory context that ends sooner.
 */
Datum
qlog_router_name_routines(PG_FUNCTION_ARGS)
{
	Node	   *statement;
	MemoryContext caller;

	if (!CALLED_AS_EVENT_TRIGGER(fcinfo))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_EVENT_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("qlog_router.name_routines() must be an event trigger")));
	statement = ((EventTriggerData *) fcinfo->context)->parsetree;
	caller = MemoryContextSwitchTo(GetMemoryChunkContext(statement));
	qlog_namesakes_resolve(statement);
	MemoryContextSwitchTo(caller);
	PG_RETURN_VOID();
}
