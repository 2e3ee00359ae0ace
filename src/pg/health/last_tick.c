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

#include "pg/catalog/acl.h"
#include "pg/catalog/longer_form.h"
#include "pg/answer/dead_letter.h"
#include "pg/scan/backlog.h"
#include "pg/shared/gate.h"
#include "pg/timetable/timetable.h"

PG_FUNCTION_INFO_V1(qlog_tick_state);
PG_FUNCTION_INFO_V1(qlog_tick_was_missed);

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
 * Look up a tick's message. Returns a list with one QlogTickRest for each consumer group in which
 * the message is waiting, running or dead, so NIL means that it is done. The last error of each is
 * filled in only if `with_errors` is set.
 */
static List *
last_tick_rests(const QlogListed *queue, QlogBacklogFilter filter, bool with_errors)
{
	QlogBacklog *scan;
	List	   *rests = NIL;

	/* Scan the queue's unfinished messages, including what this transaction has done so far. */
	filter.states = QLOG_ALL_STATES;
	filter.high = PG_INT64_MAX - 1;
	filter.horizon = qlog_stage_horizon(InvalidCommandId);
	scan = qlog_backlog_begin(queue, &filter);
	for (const QlogBacklogRow *row; (row = qlog_backlog_next(scan)) != NULL;)
	{
		QlogTickRest *rest = palloc(sizeof(QlogTickRest));

		*rest = (QlogTickRest) {.state = QLOG_TICK_WAITING, .attempt = row->attempt};
		memcpy(rest->id.data, row->message.id, UUID_LEN);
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

List *
qlog_tick_rests(const QlogListed *queue, const uint8 *id, bool with_errors)
{
	QlogName	key = {(const char *) id, UUID_LEN};
	QlogBacklogFilter filter = {.ids = {.given = true, .n = 1, .values = &key}};

	return last_tick_rests(queue, filter, with_errors);
}

List *
qlog_tick_rests_by_dedup_id(const QlogListed *queue, QlogName dedup_id, bool with_errors)
{
	QlogBacklogFilter filter = {.dedup_ids = {.given = true, .n = 1, .values = &dedup_id}};

	return last_tick_rests(queue, filter, with_errors);
}

/*
 * Look up a committed queue by name, and fill in *listed. Returns false if its messages cannot be
 * shown: the queue is missing or damaged, the current role may not see it, or this is a standby to
 * which it is not replicated. We take no lock on the name, and so never wait for a drop or rename.
 */
bool
qlog_tick_find_queue(QlogName name, QlogListed *listed)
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

/* May the current role see the error texts of this queue's ticks? */
bool
qlog_tick_shows_errors(const QlogQueue *queue)
{
	return qlog_acl_reads(queue) && qlog_longer_form_opens_errors();
}

void
qlog_tick_add_state(QlogRow *row, const List *rests)
{
	static const char *const names[] = {"done", "running", "waiting", "dead"};
	QlogTickRest worst = {.state = QLOG_TICK_DONE};

	for (int i = 0; i < list_length(rests); i++)
	{
		const QlogTickRest *rest = list_nth(rests, i);

		if (rest->state > worst.state)
			worst = *rest;
	}
	qlog_row_add(row, CStringGetTextDatum(names[worst.state]));
	qlog_row_add_if(row, worst.group != NULL, worst.group != NULL ? CStringGetTextDatum(worst.group) : (Datum) 0);
	qlog_row_add_if(row, rests != NIL, Int32GetDatum(worst.attempt));
	qlog_row_add_if(row, worst.error != NULL, worst.error != NULL ? CStringGetTextDatum(worst.error) : (Datum) 0);
}

/*
 * The SQL function behind the view qlog_last_ticks. Given a queue's name and a message id, return
 * the message's state, consumer group, attempt and error, for the group in which its state is
 * worst (see QlogTickState). Returns NULL if the state cannot be known.
 */
Datum
qlog_tick_state(PG_FUNCTION_ARGS)
{
	const uint8 *id = PG_GETARG_UUID_P(1)->data;
	QlogRow		row = {0};
	QlogListed	listed;
	TupleDesc	columns;
	List	   *rests;

	qlog_enter_read();
	(void) get_call_result_type(fcinfo, NULL, &columns);
	if (!qlog_tick_find_queue(qlog_queue_name(PG_GETARG_DATUM(0)), &listed))
		PG_RETURN_NULL();
	rests = qlog_tick_rests(&listed, id, qlog_tick_shows_errors(&listed.queue));

	/*
	 * A message that no group has left is normally done. But a restored schedule names a message
	 * of the queue in the old database. If the id is older than this queue, and the queue's log
	 * has no record of it, then the message was probably never imported, and its state is unknown.
	 */
	if (rests == NIL && qc_id_time(id) < listed.created_at && qlog_copies(listed.queue.id, listed.queue.log, id) == NIL)
		PG_RETURN_NULL();
	qlog_tick_add_state(&row, rests);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(columns), row.values, row.nulls)));
}

/*
 * The server stores only how many ticks a schedule has missed. So we look for a time of its
 * timetable between the last tick that it pushed and the next one.
 */
bool
qlog_tick_is_missed(Datum schedule, Datum time_zone, TimestampTz last, TimestampTz next)
{
	QlogTimetable timetable;

	if (TIMESTAMP_IS_NOBEGIN(last))
		return true;
	if (last < QLOG_YEAR_START(1971) || last >= QLOG_YEAR_START(9999))
		return false;
	return qlog_timetable_try_parse(schedule, time_zone, &timetable) == NULL && qlog_timetable_after(&timetable, last) < next;
}

/* The same in SQL, so that the console judges each schedule as the finding schedule_missed does. */
Datum
qlog_tick_was_missed(PG_FUNCTION_ARGS)
{
	qlog_enter_read();
	PG_RETURN_BOOL(qlog_tick_is_missed(PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), PG_GETARG_TIMESTAMPTZ(2), PG_GETARG_TIMESTAMPTZ(3)));
}
