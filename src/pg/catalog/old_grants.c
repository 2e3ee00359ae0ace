/*
 * old_grants.c
 *		Recognizing the grants of old_grants.h.
 */
#include "pg/catalog/old_grants.h"

#include "catalog/namespace.h"
#include "commands/extension.h"
#include "parser/parse_func.h"

/*
 * Is this a GRANT or REVOKE from a dump, on a function in _qlog_jobs that the installed qlog_jobs
 * no longer has? The caller skips such a statement, which would otherwise fail the restore.
 */
bool
qlog_grant_is_obsolete(const Node *statement)
{
	const GrantStmt *grant = (const GrantStmt *) statement;
	ObjectWithArgs *function;

	if (!IsA(statement, GrantStmt) || grant->targtype != ACL_TARGET_OBJECT || grant->objtype != OBJECT_FUNCTION)
		return false;

	/* A dump empties the search path, and names one function in each statement. */
	if (namespace_search_path[0] != '\0' || list_length(grant->objects) != 1)
		return false;
	function = linitial_node(ObjectWithArgs, grant->objects);
	if (list_length(function->objname) != 2 || strcmp(strVal(linitial(function->objname)), "_qlog_jobs") != 0)
		return false;

	/* The grant is obsolete if the extension exists, but the function does not. */
	if (!OidIsValid(get_extension_oid("qlog_jobs", true)))
		return false;
	return !OidIsValid(LookupFuncWithArgs(OBJECT_FUNCTION, function, true));
}
