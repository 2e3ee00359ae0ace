/*
 * grant.c
 *		queue_grant, queue_revoke, has_queue_privilege.
 */
#include "postgres.h"

#include <ctype.h>

#include "catalog/pg_type.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/base/args.h"
#include "pg/catalog/alter.h"
#include "pg/catalog/longer_form.h"
#include "pg/shared/gate.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_ROLE,
	ARG_PRIVILEGE,
	ARG_HAS_ROLE = 0,			/* of has_queue_privilege, which may come without it */
	ARG_HAS_QUEUE
};

PG_FUNCTION_INFO_V1(queue_grant);
PG_FUNCTION_INFO_V1(queue_revoke);
PG_FUNCTION_INFO_V1(has_queue_privilege);
PG_FUNCTION_INFO_V1(has_queue_privilege_current);

/* Parse one privilege name, or raise an error. "all" is accepted only with with_all. */
static AclMode
grant_parse_privilege(const char *name, bool with_all)
{
	if (pg_strcasecmp(name, "push") == 0)
		return QLOG_PUSH;
	if (pg_strcasecmp(name, "pop") == 0)
		return QLOG_POP;
	if (pg_strcasecmp(name, "manage") == 0)
		return QLOG_MANAGE;
	if (with_all && pg_strcasecmp(name, "all") == 0)
		return QLOG_PRIVILEGES;
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("unrecognized queue privilege: \"%s\"", qlog_excerpt(name)),
			 with_all ? errhint("Valid privileges are: push, pop, manage, all.") :
			 errhint("Valid privileges are: push, pop, manage.")));
	return 0;
}

/* Parse a comma-separated list of privilege names, ignoring surrounding spaces. */
static AclMode
grant_parse_privileges(Datum names, bool with_all)
{
	char	   *at = TextDatumGetCString(names);
	AclMode		privileges = 0;

	while (at != NULL)
	{
		char	   *comma = strchr(at, ',');
		char	   *end = comma != NULL ? comma : at + strlen(at);

		while (isspace((unsigned char) *at))
			at++;
		while (end > at && isspace((unsigned char) end[-1]))
			end--;
		*end = '\0';
		privileges |= grant_parse_privilege(at, with_all);
		at = comma == NULL ? NULL : comma + 1;
	}
	return privileges;
}

/*
 * Find a role, or return ACL_ID_PUBLIC. The exact name comes first, as in has_table_privilege(), so
 * that current_user always means that role. A literal chooses the form for text, because regrole
 * rejects 'public' before we could help.
 */
static Oid
grant_parse_role(FunctionCallInfo fcinfo, int n)
{
	char	   *name;
	Oid			role;

	if (qlog_arg_type(fcinfo, n) == REGROLEOID)
		return PG_GETARG_OID(n);
	name = TextDatumGetCString(PG_GETARG_DATUM(n));
	role = strlen(name) < NAMEDATALEN ? get_role_oid(name, true) : InvalidOid;
	if (OidIsValid(role))
		return role;
	if (pg_strcasecmp(name, "public") == 0)
		return ACL_ID_PUBLIC;
	return DatumGetObjectId(DirectFunctionCall1(regrolein, CStringGetDatum(name)));
}

/* The overloads, which take the queue as another type, are no way around a REVOKE. */
static void
grant_check_overload(FunctionCallInfo fcinfo, int queue, const char *name)
{
	if (get_fn_expr_argtype(fcinfo->flinfo, queue) != TEXTOID)
		qlog_longer_form_check(fcinfo, name, false);
}

/* Stage a grant, or a revoke if `add` is false. The queue stays locked against other changes. */
static void
grant_or_revoke(FunctionCallInfo fcinfo, bool add)
{
	AclMode		privileges;
	QlogName	name;
	QlogQueue	queue;

	qlog_enter(add ? "queue_grant()" : "queue_revoke()");
	grant_check_overload(fcinfo, ARG_QUEUE, add ? "queue_grant" : "queue_revoke");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_ROLE, "role");
	qlog_require(fcinfo, ARG_PRIVILEGE, "privilege");
	privileges = grant_parse_privileges(PG_GETARG_DATUM(ARG_PRIVILEGE), true);
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	qlog_alter_begin(name, true, ShareUpdateExclusiveLock, &queue);
	qlog_alter_acl(&queue, grant_parse_role(fcinfo, ARG_ROLE), privileges, add);
	qlog_alter_stage(&queue, name);
}

Datum
queue_grant(PG_FUNCTION_ARGS)
{
	grant_or_revoke(fcinfo, true);
	PG_RETURN_VOID();
}

Datum
queue_revoke(PG_FUNCTION_ARGS)
{
	grant_or_revoke(fcinfo, false);
	PG_RETURN_VOID();
}

/* Does the role have any of these privileges on the queue? */
static bool
grant_role_has_any(Oid role, Datum queue_name, Datum names)
{
	AclMode		privileges = grant_parse_privileges(names, false);
	QlogQueue	queue;

	qlog_queue_require(qlog_queue_name(queue_name), &queue);
	return qlog_acl_has(&queue, role, privileges, ACLMASK_ANY);
}

Datum
has_queue_privilege(PG_FUNCTION_ARGS)
{
	qlog_enter_read();
	grant_check_overload(fcinfo, ARG_HAS_QUEUE, "has_queue_privilege");
	if (PG_ARGISNULL(ARG_HAS_ROLE) || PG_ARGISNULL(ARG_HAS_QUEUE) || PG_ARGISNULL(ARG_PRIVILEGE))
		PG_RETURN_NULL();
	PG_RETURN_BOOL(grant_role_has_any(grant_parse_role(fcinfo, ARG_HAS_ROLE), PG_GETARG_DATUM(ARG_HAS_QUEUE),
									  PG_GETARG_DATUM(ARG_PRIVILEGE)));
}

Datum
has_queue_privilege_current(PG_FUNCTION_ARGS)
{
	qlog_enter_read();
	if (PG_ARGISNULL(ARG_HAS_QUEUE - 1) || PG_ARGISNULL(ARG_PRIVILEGE - 1))
		PG_RETURN_NULL();
	PG_RETURN_BOOL(grant_role_has_any(GetUserId(), PG_GETARG_DATUM(ARG_HAS_QUEUE - 1),
									  PG_GETARG_DATUM(ARG_PRIVILEGE - 1)));
}
