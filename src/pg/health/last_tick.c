/*
 * last_tick.c
 *		What has become of the message of a tick, and the function behind the view qlog_last_ticks.
 *
 * A "tick" is one run of a schedule, and pushes one message.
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

/*
 * Return a palloc'd copy of the text that qlog_messages shows as last_error for this row, or NULL.
 */
static const char *
last_tick_error(const QlogBacklogRow *row)
{
	QcStr		error = {row->message.reason, row->message.reason_len};

	if (!row->letter)
	{
		/* This is no committed dead letter, so show its last failure, if it has had one. */
		if (row->failure.cause == 0)
			return NULL;
		error = qlog_failure_text(row->failure);
	}
	else if ((row->message.flags & QC_FRAME_DEAD) == 0)
	{
		/* No reason is stored with this dead letter, so show the standard text for its cause. */
		error = qlog_dead_reason(row->failure.cause);
	}
	return error.bytes == NULL ? NULL : pnstrdup((const char *) error.bytes, error.len);
}

/*
 * Look up a tick's message by its id. Returns a list with one QlogTickRest for each consumer group
 * in which the message is waiting, running or dead, so NIL means that it is done. The last error
 * of each is filled in only if `with_errors` is set.
 */
List *
qlog_tick_rests(const QlogListed *queue, const uint8 *id, bool with_errors)
{
	QlogName	key = {(const char *) id, UUID_LEN};
	QlogBacklogFilter filter = {.states = QLOG_ALL_STATES, .ids = {.given = true, .n = 1, .values = &key}};
	QlogBacklog *scan;
	List	   *rests = NIL;

	/*
	 * Scan the queue's unfinished messages for this one id, including what this transaction has
	 * done so far.
	 */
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

/*
 * Look up a committed queue by name, and fill in *listed. Returns false if its messages cannot be
 * shown: the queue is missing or damaged, the current role may not see it, or this is a standby to
 * which it is not replicated. We take no lock on the name, and so never wait for a drop or rename.
 */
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
 * May the current role see the error texts of this queue's ticks? It needs the same privileges as
 * for last_error in qlog_messages, so that an administrator's REVOKE on that table or on the view
 * qlog_dead_letters applies here too.
 */
static bool
last_tick_shows_errors(const QlogQueue *queue)
{
	Oid			messages = qlog_extension_relation("qlog_messages");

	if (!qlog_acl_reads(queue))
		return false;
	if (pg_class_aclcheck(messages, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		return false;

	/* Check SELECT on qlog_dead_letters and EXECUTE on its function, without raising an error. */
	return qlog_longer_form_opens_view(messages, "qlog_dead_letters", GetUserId(), GetUserId(), false);
}

/*
 * The SQL function behind the view qlog_last_ticks. Given a queue's name and a message id, return
 * the message's state, consumer group, attempt and error, for the group in which its state is
 * worst (see QlogTickState). Returns NULL if the state cannot be known.
 */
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
	 * A message that no group has left is normally done. But a restored schedule names a message
	 * of the queue in the old database. If the id is older than this queue, and the queue's log
	 * has no record of it, then the message was probably never imported, and its state is unknown.
	 */
	if (rests == NIL && qc_id_time(id) < listed.created_at && qlog_copies(listed.queue.id, listed.queue.log, id) == NIL)
		PG_RETURN_NULL();

	/* Pick the group with the worst state. */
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
