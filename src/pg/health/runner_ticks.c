/*
 * runner_ticks.c
 *		The view qlog_runner_ticks: what has become of the last tick of each schedule that a runner keeps.
 *
 * Runners note their ticks in the table qlog_ticks, whose policy gives each role only its own rows.
 * This view reads past that policy, and goes by the privileges on the queues instead. Any role can
 * write any row of its own there, so no value of the table is trusted.
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/health/last_tick.h"
#include "pg/shared/gate.h"
#include "pg/view/asked.h"

PG_FUNCTION_INFO_V1(qlog_runner_ticks);

/* The columns of qlog_ticks, none of which can be NULL. */
enum
{
	TICKS_PUSHER,
	TICKS_QUEUE,
	TICKS_SCHEDULE,
	TICKS_TICK
};

/* Add the columns from message_id on. Both packages give a tick the dedup id "schedule:NAME:SECONDS". */
static void
runner_add_fate(QlogRow *row, const QlogListed *queue, const char *schedule, TimestampTz tick)
{
	const char *dedup_id = psprintf("schedule:%s:" INT64_FORMAT, schedule, (int64) timestamptz_to_time_t(tick));
	List	   *rests = qlog_tick_rests_by_dedup_id(queue, (QlogName) {dedup_id, strlen(dedup_id)}, qlog_tick_shows_errors(&queue->queue));

	/* An older tick may have gone with another queue of this name. */
	if (rests == NIL && tick < qlog_timestamptz(queue->created_at))
		return;
	qlog_row_add_if(row, rests != NIL, rests != NIL ? UUIDPGetDatum(&((QlogTickRest *) linitial(rests))->id) : (Datum) 0);
	qlog_tick_add_state(row, rests);
}

/* Put the row for one of qlog_ticks, if the current role may see it. A role that may only push learns nothing of its message. */
static void
runner_put_tick(FunctionCallInfo fcinfo, const Datum *values)
{
	const char *name = TextDatumGetCString(values[TICKS_QUEUE]);
	Oid			pusher = get_role_oid(NameStr(*DatumGetName(values[TICKS_PUSHER])), true);
	QlogRow		row = {0};
	QlogListed	listed;
	bool		shows_fate;

	if (strlen(name) > QLOG_NAME_MAX || !qlog_asked_has_name(fcinfo, CStringGetTextDatum(name)))
		return;
	if (!qlog_tick_find_queue((QlogName) {name, strlen(name)}, &listed))
		return;
	if (!OidIsValid(pusher) || !qlog_acl_has(&listed.queue, pusher, QLOG_PUSH, ACLMASK_ANY))
		return;
	shows_fate = qlog_acl_sees_all() || qlog_acl_owns(&listed.queue) ||
		qlog_acl_has(&listed.queue, GetUserId(), QLOG_POP | QLOG_MANAGE, ACLMASK_ANY);
	if (!shows_fate && pusher != GetUserId())
		return;
	qlog_row_add(&row, values[TICKS_QUEUE]);
	qlog_row_add(&row, values[TICKS_SCHEDULE]);
	qlog_row_add(&row, ObjectIdGetDatum(pusher));
	qlog_row_add(&row, values[TICKS_TICK]);
	if (shows_fate)
		runner_add_fate(&row, &listed, TextDatumGetCString(values[TICKS_SCHEDULE]), DatumGetTimestampTz(values[TICKS_TICK]));
	while (row.n < ((ReturnSetInfo *) fcinfo->resultinfo)->setDesc->natts)
		qlog_row_add_if(&row, false, (Datum) 0);
	qlog_row_put(fcinfo, &row);
}

/* List the runners' last ticks. A standby has none, because the table is unlogged. */
Datum
qlog_runner_ticks(PG_FUNCTION_ARGS)
{
	Oid			ticks = qlog_extension_relation("qlog_ticks");
	MemoryContext of_row = AllocSetContextCreate(CurrentMemoryContext, "qlog runner tick", ALLOCSET_DEFAULT_SIZES);
	Relation	table;
	TableScanDesc scan;
	TupleTableSlot *slot;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	if (!OidIsValid(ticks) || RecoveryInProgress())
		return (Datum) 0;

	/* A role that is kept from the table is kept from this view too. */
	if (pg_class_aclcheck(ticks, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, "qlog_ticks");
	table = table_open(ticks, AccessShareLock);
	slot = table_slot_create(table, NULL);
	scan = table_beginscan(table, GetActiveSnapshot(), 0, NULL QLOG_SINCE_19(0));
	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		MemoryContext caller = MemoryContextSwitchTo(of_row);

		CHECK_FOR_INTERRUPTS();
		slot_getallattrs(slot);
		if (!TIMESTAMP_NOT_FINITE(DatumGetTimestampTz(slot->tts_values[TICKS_TICK])))
			runner_put_tick(fcinfo, slot->tts_values);
		MemoryContextSwitchTo(caller);
		MemoryContextReset(of_row);
	}
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	table_close(table, NoLock);
	return (Datum) 0;
}
