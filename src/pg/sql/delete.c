/*
 * delete.c
 *		queue_delete and queue_reschedule: changing messages by their ids, at COMMIT.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "pg/catalog/lookup.h"
#include "pg/catalog/record.h"
#include "pg/change/finish.h"
#include "pg/answer/lease.h"
#include "pg/answer/run.h"
#include "pg/shared/gate.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_MESSAGE_IDS,
	ARG_AT						/* of queue_reschedule */
};

PG_FUNCTION_INFO_V1(queue_delete);
PG_FUNCTION_INFO_V1(queue_reschedule);

/* Return the ids of the call, sorted and without repetitions. */
static uint8 *
delete_distinct_ids(FunctionCallInfo fcinfo, uint32 *n)
{
	uint32		given;
	uint8	   *ids;

	if (!qlog_ids_given(fcinfo, ARG_MESSAGE_IDS))
		qlog_arg_missing("message_ids");
	ids = qlog_ids_sorted(PG_GETARG_DATUM(ARG_MESSAGE_IDS), &given);
	*n = 0;
	for (size_t i = 0; i < given; i++)
	{
		if (i == 0 || qlog_ids_compare(ids + (size_t) (*n - 1) * QC_ID_SIZE, ids + i * QC_ID_SIZE) != 0)
			memmove(ids + (size_t) (*n)++ * QC_ID_SIZE, ids + i * QC_ID_SIZE, QC_ID_SIZE);
	}
	return ids;
}

/*
 * Stage the requests, and return the ids of the unfinished messages. Any privilege will do, since a
 * role that may only push is never shown the ids of others.
 */
static Datum
delete_by_ids(FunctionCallInfo fcinfo, int64 due)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	QlogName	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "qlog deleted message", ALLOCSET_DEFAULT_SIZES);
	QlogQueue	queue;
	uint32		n;
	uint8	   *ids = delete_distinct_ids(fcinfo, &n);
	bool	   *found = MemoryContextAllocExtended(CurrentMemoryContext, (Size) n + 1, MCXT_ALLOC_HUGE | MCXT_ALLOC_ZERO);

	qlog_queue_require(name, &queue);
	if (!qlog_acl_has(&queue, GetUserId(), QLOG_PUSH, ACLMASK_ANY))
		qlog_finish_check_privilege(&queue, name);
	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	for (uint32 i = 0; i < n; i++)
	{
		MemoryContext caller = MemoryContextSwitchTo(context);

		CHECK_FOR_INTERRUPTS();
		found[i] = qlog_finish_by_id(&queue, name, ids + (size_t) i * QC_ID_SIZE, due);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);
	qlog_finish_own(&queue, name, ids, n, due, found);
	for (uint32 i = 0; i < n; i++)
	{
		Datum		id = PointerGetDatum(ids + (size_t) i * QC_ID_SIZE);
		bool		null = false;

		if (found[i])
			tuplestore_putvalues(result->setResult, result->setDesc, &id, &null);
	}
	return (Datum) 0;
}

Datum
queue_delete(PG_FUNCTION_ARGS)
{
	qlog_enter("queue_delete()");
	qlog_jobs_run_note_write();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_refuse_while_restored(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)));
	return delete_by_ids(fcinfo, QLOG_DELETE);
}

Datum
queue_reschedule(PG_FUNCTION_ARGS)
{
	qlog_enter("queue_reschedule()");
	qlog_jobs_run_note_write();
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_AT, "at");
	qlog_refuse_while_restored(qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE)));
	return delete_by_ids(fcinfo, qlog_finish_due(PG_GETARG_TIMESTAMPTZ(ARG_AT)));
}
