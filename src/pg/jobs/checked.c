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

/* Who has passed check_adding() last, and for which flow. */
static struct
{
	FullTransactionId xid;		/* of the subtransaction, which has locked the flow */
	Oid			role;
	pg_uuid_t	flow;
}			last_adder;

static bool
checked_is_last_adder(NullableDatum flow)
{
	return !flow.isnull && last_adder.role == GetUserId() && FullTransactionIdIsValid(last_adder.xid) &&
		FullTransactionIdEquals(last_adder.xid, GetCurrentFullTransactionIdIfAny()) &&
		memcmp(&last_adder.flow, DatumGetUUIDP(flow.value), sizeof(pg_uuid_t)) == 0;
}

/* SQL function _qlog_jobs.begin_adding(flow). */
Datum
qlog_jobs_begin_adding(PG_FUNCTION_ARGS)
{
	const Oid	type = UUIDOID;

	/* Further members need no check here, because the view members_to_add checks the role too. */
	if (!checked_is_last_adder(fcinfo->args[0]))
		(void) qlog_jobs_call("check_adding", 1, &type, fcinfo->args);
	(void) qlog_jobs_call("keep_flow_open", 1, &type, fcinfo->args);
	last_adder.xid = GetCurrentFullTransactionIdIfAny();
	last_adder.role = GetUserId();
	last_adder.flow = *PG_GETARG_UUID_P(0);
	PG_RETURN_VOID();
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

	checked_require(queue, QLOG_PRIVILEGES, QLOG_PUSH);

	/*
	 * The look-up takes a new snapshot, so a transaction with an older one might not see the row
	 * of that id.
	 */
	ids = IsolationUsesXactSnapshot() ? NIL : qlog_jobs_local_ids(queue);
	return ids != NIL ? Int32GetDatum(llast_int(ids)) : qlog_jobs_call("find_or_add_id", 1, &type, fcinfo->args).value;
}

/* SQL function _qlog_jobs.relink_queue(of_queue). */
Datum
qlog_jobs_relink_queue(PG_FUNCTION_ARGS)
{
	const Oid	type = INT8OID;

	checked_require((uint64) PG_GETARG_INT64(0), QLOG_POP, QLOG_POP);
	return qlog_jobs_call("relink_messages", 1, &type, fcinfo->args).value;
}
