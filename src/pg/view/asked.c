/*
 * asked.c
 *		Turning the names that a query asks for into queues (asked.h).
 */
#include "pg/view/asked.h"

#include "miscadmin.h"
#include "utils/datum.h"

#include "pg/catalog/list.h"

uint64 *
qlog_asked_queues(FunctionCallInfo fcinfo, uint32 *n)
{
	const QlogAsked *asked = qlog_asked(fcinfo);

	if (asked == NULL)
		return qlog_list_queues(MyDatabaseId, InvalidOid, n);
	Assert(!asked->is_by_lease);
	return qlog_list_named(asked->values, asked->count, n);
}

uint64 *
qlog_asked_visible(FunctionCallInfo fcinfo, uint32 *n)
{
	/* A queue that this transaction has created or renamed is not yet known by its name. */
	return qlog_stage.nchanges > 0 ? qlog_list_visible(n) : qlog_asked_queues(fcinfo, n);
}

bool
qlog_asked_has_name(FunctionCallInfo fcinfo, Datum name)
{
	const QlogAsked *asked = qlog_asked(fcinfo);

	for (int i = 0; asked != NULL && i < asked->count; i++)
	{
		if (datum_image_eq(asked->values[i], name, false, -1))
			return true;
	}
	return asked == NULL;
}
