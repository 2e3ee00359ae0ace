/*
 * checked.c
 *		The SQL functions of qlog_jobs that check the caller, and then call a closed function.
 *
 * A SECURITY DEFINER function cannot tell who has called it, so it cannot check that role's
 * privileges. Ordinary roles therefore have no EXECUTE on it, and reach it only through one of
 * these functions.
 */
#include "pg/jobs/tables.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/uuid.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/list.h"
#include "pg/shared/gate.h"
#include "pg/xact/ended.h"

PG_FUNCTION_INFO_V1(qlog_jobs_send);
PG_FUNCTION_INFO_V1(qlog_jobs_begin_adding);
PG_FUNCTION_INFO_V1(qlog_jobs_register);
PG_FUNCTION_INFO_V1(qlog_jobs_may_add);
PG_FUNCTION_INFO_V1(qlog_jobs_relink_queue);

static bool
checked_answer_is(Datum answer, const char *word)
{
	return strcmp(TextDatumGetCString(answer), word) == 0;
}

/* Has the event of this job_send() ended a wait? Then we have locked that wait's record, and the job cannot pass it. */
static bool
checked_event_has_ended_wait(FunctionCallInfo fcinfo)
{
	Datum		group = PG_ARGISNULL(4) ? CStringGetTextDatum("") : PG_GETARG_DATUM(4);
	Datum		keys[] = {PG_GETARG_DATUM(1), group, CStringGetTextDatum("event"), PG_GETARG_DATUM(2)};
	List	   *rows = qlog_jobs_find(QLOG_STEPS_BY_NAME, keys, lengthof(keys), 1);

	return rows != NIL && !((const QlogJobsRow *) linitial(rows))->nulls[STEP_ENDED_AT];
}

/* SQL function job_send(): send an event to a job. */
Datum
qlog_jobs_send(PG_FUNCTION_ARGS)
{
	static const Oid types[] = {TEXTOID, UUIDOID, TEXTOID, JSONOID, TEXTOID};
	Datum		answer;
	Datum		again;

	/* Both take our own arguments. check_event() does not need the last one, the consumer group. */
	(void) qlog_jobs_call("check_event", 4, types, fcinfo->args);
	answer = qlog_jobs_call("store_event", 5, types, fcinfo->args).value;
	if (!checked_answer_is(answer, "sent") || checked_event_has_ended_wait(fcinfo))
		return answer;

	/*
	 * The event has found no wait. Either the wait is still to come, or the job has ended and
	 * deleted its records since store_event() looked at it. So look again. If the job is still
	 * there, the second call finds our event and stores nothing. If not, upkeep removes the event.
	 *
	 * The records vanish a moment before the job's ack is settled, so wait for that first.
	 */
	qlog_ended_await();
	again = qlog_jobs_call("store_event", 5, types, fcinfo->args).value;
	return checked_answer_is(again, "over") || checked_answer_is(again, "unknown") ? again : answer;
}

/* Who has passed begin_adding() last, and for which flow. */
static struct
{
	FullTransactionId xid;		/* of the subtransaction, which has locked the flow */
	Oid			role;
	pg_uuid_t	flow;
}			last_adder;

/* What register() has been asked last, and its answer. */
static struct
{
	FullTransactionId xid;		/* of the subtransaction; its rollback may take the id back */
	uint64		queue;
	int32		id;
}			last_registered;

static bool
checked_is_last_adder(NullableDatum flow)
{
	return !flow.isnull && last_adder.role == GetUserId() && FullTransactionIdIsValid(last_adder.xid) &&
		FullTransactionIdEquals(last_adder.xid, GetCurrentFullTransactionIdIfAny()) &&
		memcmp(&last_adder.flow, DatumGetUUIDP(flow.value), sizeof(pg_uuid_t)) == 0;
}

/* Return the row with this primary key, or NULL. */
static const QlogJobsRow *
checked_find_row(QlogJobsIndex primary_key, Datum key)
{
	List	   *rows = qlog_jobs_find(primary_key, &key, 1, 1);

	return rows == NIL ? NULL : linitial(rows);
}

/*
 * Does a flow that has taken a member take another? Its lock prevents neither a cancel or a stop,
 * nor that the role loses its privilege. False also means that only the SQL can tell.
 */
static bool
checked_flow_takes_more(Datum id)
{
	const QlogJobsRow *flow = checked_find_row(QLOG_FLOWS_BY_ID, id);
	const QlogJobsRow *known = flow == NULL ? NULL : checked_find_row(QLOG_KNOWN_BY_OWN_ID, flow->values[FLOW_QUEUE_ID]);
	QlogListed	listed;

	if (known == NULL || !qlog_jobs_column_is(flow, FLOW_STATE, "open") || !flow->nulls[FLOW_STOPPED_BY])
		return false;

	/* With another time of creation, qlog's id belongs to another queue. */
	qlog_enter_read();
	return qlog_list_get((uint64) DatumGetInt64(known->values[KNOWN_QLOG_ID]), &listed) &&
		DatumGetTimestampTz(known->values[KNOWN_CREATED_AT]) == qlog_timestamptz(listed.created_at) &&
		qlog_acl_has(&listed.queue, GetUserId(), QLOG_PRIVILEGES, ACLMASK_ANY);
}

/* SQL function _qlog_jobs.begin_adding(flow). */
Datum
qlog_jobs_begin_adding(PG_FUNCTION_ARGS)
{
	const Oid	type = UUIDOID;

	if (checked_is_last_adder(fcinfo->args[0]) && checked_flow_takes_more(PG_GETARG_DATUM(0)))
		PG_RETURN_VOID();
	(void) qlog_jobs_call("check_adding", 1, &type, fcinfo->args);
	(void) qlog_jobs_call("keep_flow_open", 1, &type, fcinfo->args);

	/* If an outer level of the transaction had the lock already, this level has no id yet. */
	last_adder.xid = GetCurrentFullTransactionId();
	last_adder.role = GetUserId();
	last_adder.flow = *PG_GETARG_UUID_P(0);
	PG_RETURN_VOID();
}

/* SQL function _qlog_jobs.may_add(flow, id). */
Datum
qlog_jobs_may_add(PG_FUNCTION_ARGS)
{
	QlogListed	listed;

	if (!checked_is_last_adder(fcinfo->args[0]) || !FullTransactionIdEquals(last_registered.xid, last_adder.xid) ||
		last_registered.id != PG_GETARG_INT32(1))
		PG_RETURN_BOOL(false);
	qlog_enter_read();
	PG_RETURN_BOOL(qlog_list_get(last_registered.queue, &listed) && qlog_acl_has(&listed.queue, GetUserId(), QLOG_PUSH, ACLMASK_ANY));
}

/* The current role must have one of the privileges on the queue with this id of qlog's. The error names `needed`. */
static void
checked_require(uint64 queue, AclMode privileges, AclMode needed)
{
	QlogListed	listed;

	qlog_enter_read();
	if (!qlog_list_get(queue, &listed))
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("the queue has been dropped")));
	if (!qlog_acl_has(&listed.queue, GetUserId(), privileges, ACLMASK_ANY))
		qlog_acl_check(&listed.queue, needed, listed.name);
}

/* SQL function _qlog_jobs.register(of_queue). */
Datum
qlog_jobs_register(PG_FUNCTION_ARGS)
{
	const Oid	type = INT8OID;
	uint64		queue = (uint64) PG_GETARG_INT64(0);
	List	   *ids;
	Datum		id;

	checked_require(queue, QLOG_PRIVILEGES, QLOG_PUSH);

	/*
	 * The look-up takes a new snapshot, so a transaction with an older one might not see the row
	 * of that id.
	 */
	ids = IsolationUsesXactSnapshot() ? NIL : qlog_jobs_local_ids(queue);
	id = ids != NIL ? Int32GetDatum(llast_int(ids)) : qlog_jobs_call("find_or_add_id", 1, &type, fcinfo->args).value;
	last_registered.xid = GetCurrentFullTransactionIdIfAny();
	last_registered.queue = queue;
	last_registered.id = DatumGetInt32(id);
	return id;
}

/* SQL function _qlog_jobs.relink_queue(of_queue). */
Datum
qlog_jobs_relink_queue(PG_FUNCTION_ARGS)
{
	const Oid	type = INT8OID;

	checked_require((uint64) PG_GETARG_INT64(0), QLOG_POP, QLOG_POP);
	return qlog_jobs_call("relink_messages", 1, &type, fcinfo->args).value;
}
