/*
 * role.c
 *		The type qlog_role, in which qlog_dumped_queues keeps owners and grantees.
 *
 * Like regrole it is an OID that is written as a name, so rows survive the renaming of a role and
 * dumps survive a change of OIDs. Unlike regrole it accepts a missing role: dumps are often restored
 * without their roles, and one error would undo all queues. It uses no shared state.
 */
#include "postgres.h"

#include "fmgr.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "utils/acl.h"

#include "pg/catalog/tasks.h"

PG_FUNCTION_INFO_V1(qlog_role_in);
PG_FUNCTION_INFO_V1(qlog_role_out);
PG_FUNCTION_INFO_V1(qlog_role_recv);
PG_FUNCTION_INFO_V1(qlog_role_send);

/* No role can be named "public". */
static Oid
role_of_name(const char *name)
{
	Oid			role;

	if (strcmp(name, "public") == 0)
		return ACL_ID_PUBLIC;
	role = strlen(name) < NAMEDATALEN ? get_role_oid(name, true) : InvalidOid;
	if (OidIsValid(role))
		return role;
	ereport(WARNING,
			(errmsg("skipping a role in the definition of a queue"),
			 errdetail("Role %s does not exist.", name)));
	return QLOG_MISSING_ROLE;
}

static char *
role_name(Oid role)
{
	char	   *name = role == ACL_ID_PUBLIC ? pstrdup("public") : GetUserNameFromId(role, true);

	return name != NULL ? name : psprintf("%u", role);
}

Datum
qlog_role_in(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(role_of_name(PG_GETARG_CSTRING(0)));
}

Datum
qlog_role_out(PG_FUNCTION_ARGS)
{
	PG_RETURN_CSTRING(role_name(PG_GETARG_OID(0)));
}

/* The binary form is the name too, because subscribers and copy tools take it to other clusters. */
Datum
qlog_role_recv(PG_FUNCTION_ARGS)
{
	StringInfo	buffer = (StringInfo) PG_GETARG_POINTER(0);
	int			len;

	PG_RETURN_OID(role_of_name(pq_getmsgtext(buffer, buffer->len - buffer->cursor, &len)));
}

Datum
qlog_role_send(PG_FUNCTION_ARGS)
{
	char	   *name = role_name(PG_GETARG_OID(0));
	StringInfoData buffer;

	pq_begintypsend(&buffer);
	pq_sendtext(&buffer, name, (int) strlen(name));
	PG_RETURN_BYTEA_P(pq_endtypsend(&buffer));
}
