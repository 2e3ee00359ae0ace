/*
 * last_tick.c
 *		What has become of the message of a tick, and the function behind the view qlog_last_ticks.
 */
#include "pg/health/last_tick.h"

#include "access/htup_details.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "utils/uuid.h"

#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/longer_form.h"
#include "pg/message/dead_letter.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(qlog_tick_state);

/* Return what qlog_messages shows as last_error. */
static const char *
last_tick_error(const QlogBacklogRow *row)
{
	QcStr		error = {row->message.reason, row->message.reason_len};

	if (!row->letter && row->failure.cause == 0)
		return NULL;
	if (!row->letter)
		error = qlog_failure_text(row->failure);
	else if ((row->message.flags & QC_FRAME_DEAD) == 0)
		error = qlog_dead_reason(row->failure.cause);
	return error.bytes == NULL ? NULL : pnstrdup((const char *) error.bytes, error.len);
}

/*
 * Look up a tick's message by its id, and return its state in each consumer group in which it is
 * waiting, running or dead.
 */
List *
qlog_tick_rests(const QlogListed *queue, const uint8 *id, bool with_errors)
{
	QlogName	key = {(const char *) id, UUID_LEN};
	QlogBacklogFilter filter = {.states = QLOG_ALL_STATES, .ids = {.given = true, .n = 1, .values = &key}};
	QlogBacklog *scan;
	List	   *rests = NIL;

	filter.horizon = qlog_stage_horizon(InvalidCommandId);
	scan = qlog_backlog_begin(queue, &filter);
	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
	{
		QlogTickRest *rest = palloc(sizeof(QlogTickRest));

		*rest = (QlogTickRest) {.state = QLOG_TICK_WAITING, .attempt = row->attempt};
		if (row->state == QLOG_STATE_DEAD)
			rest->state = QLOG_TICK_DEAD;
		else if (row->state == QLOG_STATE_LEASED)
			rest->state = QLOG_TICK_RUNNING;
		if (row->group.text !=NULL)
			rest->group = pnstrdup(row->group.text, row->group.len);
		if (with_errors)
			rest->error = last_tick_error(row);
		rests = lappend(rests, rest);
	}
	return rests;
}

/* Find a queue whose messages this server can show to the current role. This waits for no drop or rename. */
static bool
last_tick_find_queue(QlogName name, QlogListed *listed)
{
	const QcQueue *committed;
	uint64		id;

	qlog_lock_state_shared();
	committed = qc_queue_by_name(qlog_state, MyDatabaseId, name.text, name.len);
	id = committed != NULL ? committed->id : 0;
	qlog_unlock_state();
	if (id == 0 || !qlog_list_get(id, listed) || listed->damaged)
		return false;
	return qlog_acl_sees(&listed->queue) && (listed->replicated || !RecoveryInProgress());
}

/*
 * May the current role see the errors of this queue's ticks? The rule is that of last_error in
 * qlog_messages, also where an administrator has closed that table or the dead letters.
 */
static bool
last_tick_shows_errors(const QlogQueue *queue)
{
	Oid			messages = qlog_extension_relation("qlog_messages");

	return qlog_acl_reads(queue) && pg_class_aclcheck(messages, GetUserId(), ACL_SELECT) == ACLCHECK_OK &&
		qlog_longer_form_opens_view(messages, "qlog_dead_letters", GetUserId(), GetUserId(), false);
}

/* For the view: the state of a message in the group where that is worst, or NULL if it cannot be known. */
Datum
qlog_tick_state(PG_FUNCTION_ARGS)
{
	static const char *const names[] = {"done", "running", "waiting", "dead"};
	const uint8 *id = PG_GETARG_UUID_P(1)->data;
	QlogTickRest worst = {.state = QLOG_TICK_DONE};
	QlogRow		row = {0};
	QlogListed	listed;
	TupleDesc	columns;
	List	   *rests;

	qlog_enter_read();
	(void) get_call_result_type(fcinfo, NULL, &columns);
	if (!last_tick_find_queue(qlog_queue_name(PG_GETARG_DATUM(0)), &listed))
		PG_RETURN_NULL();
	rests = qlog_tick_rests(&listed, id, last_tick_shows_errors(&listed.queue));

	/*
	 * A restored schedule names a message of another queue. If that was not imported, it need not
	 * be done.
	 */
	if (rests == NIL && qc_id_time(id) < listed.created_at && qlog_copies(listed.queue.id, listed.queue.log, id) == NIL)
		PG_RETURN_NULL();
	for (int i = 0; i < list_length(rests); i++)
	{
		const QlogTickRest *rest = list_nth(rests, i);

		if (rest->state > worst.state)
			worst = *rest;
	}
	qlog_row_add(&row, CStringGetTextDatum(names[worst.state]));
	qlog_row_add_if(&row, worst.group != NULL, worst.group != NULL ? CStringGetTextDatum(worst.group) : (Datum) 0);
	qlog_row_add_if(&row, rests != NIL, Int32GetDatum(worst.attempt));
	qlog_row_add_if(&row, worst.error != NULL, worst.error != NULL ? CStringGetTextDatum(worst.error) : (Datum) 0);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), row.values, row.nulls)));
}
