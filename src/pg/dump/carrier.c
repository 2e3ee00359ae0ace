/*
 * carrier.c
 *		The check of the carriers' triggers, and emptying the queues (carrier.h).
 */
#include "pg/dump/carrier.h"

#include "access/xact.h"
#include "catalog/pg_class.h"
#include "executor/spi.h"
#include "replication/logicalworker.h"
#include "utils/builtins.h"
#include "utils/rel.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/definition.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/list.h"
#include "pg/dump/row_format.h"
#include "pg/dump/scope.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(qlog_truncate_messages);

/* The last transaction or subtransaction that has truncated qlog's table, and pgmq's. */
static FullTransactionId truncated_by[2];

/* The table of the last row that was checked. It spares the rows of a COPY a look at the catalog. */
static Oid	known_table;

/* Any role may attach the functions to a table of its own. */
static bool
carrier_is_ours(Relation table)
{
	TupleDesc	columns = RelationGetDescr(table);

	if (RelationGetRelid(table) != known_table && !qlog_extensions_have(RelationRelationId, RelationGetRelid(table)))
		return false;
	known_table = RelationGetRelid(table);
	return qlog_dump_has_columns(columns, /* as_text */ true) || qlog_dump_has_columns(columns, /* as_text */ false);
}

const TriggerData *
qlog_carrier_trigger(FunctionCallInfo fcinfo, TriggerEvent event)
{
	const TriggerData *trigger = (const TriggerData *) fcinfo->context;

	if (!CALLED_AS_TRIGGER(fcinfo) || (trigger->tg_event & (TRIGGER_EVENT_OPMASK | TRIGGER_EVENT_ROW)) != event ||
		!carrier_is_ours(trigger->tg_relation))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("this function works only as a trigger of the unchanged table %s", QLOG_DUMPED_MESSAGES)));
	return trigger;
}

bool
qlog_carrier_is_truncated(bool of_pgmq)
{
	FullTransactionId xid = truncated_by[of_pgmq];

	/*
	 * A subtransaction's id follows that of its transaction, so an id from an earlier epoch cannot
	 * pass for one.
	 */
	return FullTransactionIdIsValid(xid) && FullTransactionIdFollowsOrEquals(xid, GetTopFullTransactionIdIfAny()) &&
		TransactionIdIsCurrentTransactionId(XidFromFullTransactionId(xid));
}

/* Remove the unfinished messages and the dead letters of a queue. SPI is connected. */
static void
carrier_empty_queue(const QlogListed *listed)
{
	const char *queue = quote_literal_cstr(pnstrdup(listed->name.text, listed->name.len));
	List	   *groups = qlog_definition_groups(&listed->queue);

	qlog_acl_check(&listed->queue, QLOG_MANAGE, listed->name);
	(void) SPI_execute(psprintf("DELETE FROM %s WHERE queue OPERATOR(pg_catalog.=) %s::pg_catalog.text",
								qlog_extension_qualify("qlog_messages"), queue), /* read_only */ false, 0);
	for (int i = 0; i < list_length(groups); i++)
		(void) SPI_execute(psprintf("SELECT %s(queue => %s::pg_catalog.text, consumer_group => %s::pg_catalog.text)",
									qlog_extension_qualify("queue_purge_dead"), queue, quote_literal_cstr(strVal(list_nth(groups, i)))),
						    /* read_only */ false, 0);
}

/* The trigger for TRUNCATE. It acts with the rights of the current role. */
Datum
qlog_truncate_messages(PG_FUNCTION_ARGS)
{
	Relation	table = qlog_carrier_trigger(fcinfo, TRIGGER_EVENT_TRUNCATE)->tg_relation;
	bool		of_pgmq = RelationGetRelid(table) != qlog_extension_relation(QLOG_DUMPED_MESSAGES);
	uint64	   *ids;
	uint32		n;

	/* A subscriber never gets the publisher's messages, so those in its queues are its own. */
	if (IsLogicalWorker())
		return PointerGetDatum(NULL);
	qlog_enter("TRUNCATE");
	ids = qlog_list_visible(&n);
	(void) SPI_connect();
	for (uint32 i = 0; i < n; i++)
	{
		QlogListed	listed;

		if (qlog_list_get(ids[i], &listed) && qlog_scope_leaves_to_pgmq(&listed.queue, listed.name) == of_pgmq)
			carrier_empty_queue(&listed);
	}
	(void) SPI_finish();
	truncated_by[of_pgmq] = GetCurrentFullTransactionId();
	return PointerGetDatum(NULL);
}
