/*
 * stat_limits.c
 *		The view qlog_limits.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"

#include "pg/base/compat.h"
#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/lookup.h"
#include "pg/figures/limit_walk.h"
#include "pg/shared/gate.h"
#include "pg/view/asked.h"

PG_FUNCTION_INFO_V1(qlog_limits);

/* QlogLimitVisitor: emit a row, unless the role may not see its queue. The context is the call. */
static void
limits_put_row(void *context, const QlogLimit *limit)
{
	const QlogStatName *queue = limit->queue_name;
	QlogRow		row = {0};

	if (queue != NULL && !qlog_queue_seen(limit->queue, queue->owner, queue->flags))
		return;
	qlog_row_add(&row, CStringGetTextDatum(limit->name));
	qlog_row_add_if(&row, queue != NULL, queue == NULL ? (Datum) 0 : qlog_text_datum(queue->name, queue->name_len));
	qlog_row_add(&row, Int64GetDatum(limit->used));
	qlog_row_add(&row, Int64GetDatum(limit->capacity));
	qlog_row_add(&row, Float8GetDatum(limit->ratio));
	qlog_row_add_if(&row, limit->last_removal != 0, TimestampTzGetDatum(qlog_timestamptz(limit->last_removal)));
	qlog_row_put(context, &row);
}

/* List the resources of this database's queues and, for monitoring roles, those of the server. */
Datum
qlog_limits(PG_FUNCTION_ARGS)
{
	uint64	   *ids;
	uint32		nids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	if (qlog_asked(fcinfo) == NULL && qlog_acl_monitors())
		qlog_visit_server_limits(limits_put_row, fcinfo);
	ids = qlog_asked_queues(fcinfo, &nids);
	qlog_visit_queue_limits(ids, nids, limits_put_row, fcinfo);
	return (Datum) 0;
}
