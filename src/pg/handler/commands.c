/*
 * commands.c
 *		handler_set, handler_drop and handler_run.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"

#include "pg/base/row.h"
#include "pg/catalog/mark.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/work.h"
#include "pg/handler/prepare.h"
#include "pg/handler/trust.h"
#include "pg/handler/turn.h"
#include "pg/message/group.h"
#include "pg/shared/gate.h"

#define WORKERS_MAX 1000

/* Arguments of handler_set. Those of the other two are the queue and the group. */
enum
{
	ARG_QUEUE,
	ARG_FUNCTION,
	ARG_CONSUMER_GROUP,
	ARG_WORKERS,
	ARG_BATCH,
	ARG_TIMEOUT,
	ARG_OUTCOMES
};

PG_FUNCTION_INFO_V1(handler_set);
PG_FUNCTION_INFO_V1(handler_drop);
PG_FUNCTION_INFO_V1(handler_run);

static QlogWorkQuery lock_handler = {
	.sql = "SELECT owner FROM @qlog_stored_handlers WHERE queue = $2 AND consumer_group = $3 FOR UPDATE",
	.types = {TEXTOID, TEXTOID}
};

/* Another role may insert the row after our look. It is left alone, so that the look is repeated. */
static QlogWorkQuery insert_handler = {
	.sql = "INSERT INTO @qlog_stored_handlers (queue, consumer_group, function, owner, owner_name, workers, batch, timeout, stamp)"
	" VALUES ($2, $3, '', $4, '', 1, 1, '5 min', $1) ON CONFLICT DO NOTHING",
	.types = {TEXTOID, TEXTOID, QLOG_WORK_ROLE}
};

static QlogWorkQuery update_handler = {
	.sql = "UPDATE @qlog_stored_handlers SET stamp = $1, owner = $4, owner_name = $5, function = $6, workers = coalesce($7, workers),"
	" batch = coalesce($8, batch), timeout = coalesce($9, timeout), outcomes = nullif(coalesce($10, outcomes), '0')"
	" WHERE queue = $2 AND consumer_group = $3 RETURNING workers > 0, outcomes IS NOT NULL",
	.types = {TEXTOID, TEXTOID, QLOG_WORK_ROLE, TEXTOID, TEXTOID, INT4OID, INT4OID, INTERVALOID, INTERVALOID}
};

static QlogWorkQuery delete_handler = {
	.sql = "DELETE FROM @qlog_stored_handlers WHERE queue = $2 AND consumer_group = $3",
	.types = {TEXTOID, TEXTOID}
};

/* Add a count to the arguments of a statement. */
static void
commands_add_count(QlogRow *args, NullableDatum given, const char *name, int min, int max)
{
	if (!given.isnull && (DatumGetInt64(given.value) < min || DatumGetInt64(given.value) > max))
		qlog_arg_invalid(name, psprintf("It must be between %d and %d.", min, max));
	qlog_row_add_if(args, !given.isnull, given.isnull ? 0 : Int32GetDatum((int32) DatumGetInt64(given.value)));
}

static int64
commands_duration(Datum given, const char *name, int64 min, int64 max)
{
	return qlog_interval_us(qlog_interval_parse(TextDatumGetCString(given), name), name, min, max);
}

/* Return for how many microseconds outcomes are kept, or 0 for none. The default and the limits are those of job_ack(). */
static int64
commands_outcomes(Datum given)
{
	bool		wanted;

	if (parse_bool(TextDatumGetCString(given), &wanted))
		return wanted ? USECS_PER_DAY : 0;
	return commands_duration(given, "outcomes", USECS_PER_SEC, 36500 * USECS_PER_DAY);
}

/* Lock the handler with this key, or return false if there is none. Raises 42501 unless the current role may change it. */
static bool
commands_lock_handler(const Datum *key, const QlogQueue *queue)
{
	QlogWorkRows rows = qlog_work_run(&lock_handler, key, NULL);

	if (rows.count > 0 && !has_privs_of_role(GetUserId(), DatumGetObjectId(rows.values[0][0])) &&
		!qlog_acl_owns(queue) && !qlog_acl_has(queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the handler of queue \"%s\" belongs to another role", TextDatumGetCString(key[0])),
				 errhint("Only its owner, or a role that may manage the queue, can replace or drop it.")));
	return rows.count > 0;
}

/* Find the queue and the group, or create them as a push and a pop would. */
static void
commands_find_source(QlogName name, QlogName group, QlogQueue *queue)
{
	if (!qlog_queue_find(name, queue))
		qlog_queue_for_push(name, queue);
	(void) qlog_mark_keep(name, true);
	qlog_queue_get(name, QLOG_POP, queue);
	qlog_group_ensure(queue, name, group);
}

/*
 * Lock the handler with this key, and insert its row if there is none. A concurrent queue_unsubscribe
 * would not see a new row, and so would leave the handler without a group. The group is therefore
 * locked until the row commits, and is created again if it has been dropped meanwhile.
 */
static void
commands_lock_or_insert(const Datum *args, const QlogQueue *queue, QlogName name, QlogName group)
{
	if (commands_lock_handler(args, queue))
		return;
	do
		(void) qlog_work_run(&insert_handler, args, NULL);
	while (!commands_lock_handler(args, queue));
	if (!queue->own)
	{
		qlog_group_lock(queue->id, group);
		qlog_group_ensure(queue, name, group);
	}
}

Datum
handler_set(PG_FUNCTION_ARGS)
{
	QlogPrepared prepared = {0};
	QlogRow		args = {0};
	QlogName	name;
	QlogName	group;
	QlogQueue	queue;
	int64		timeout_us;
	int64		outcomes_us;
	const Datum *now;
	const char *obstacle;

	qlog_enter("handler_set()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_FUNCTION, "function");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	qlog_prepare_function(qlog_prepare_find(PG_GETARG_TEXT_PP(ARG_FUNCTION)), &prepared);
	qlog_row_add(&args, qlog_text_datum(name.text, name.len));
	qlog_row_add(&args, qlog_text_datum(group.text, group.len));
	qlog_row_add(&args, ObjectIdGetDatum(GetUserId()));
	qlog_row_add(&args, CStringGetTextDatum(GetUserNameFromId(GetUserId(), false)));
	qlog_row_add(&args, CStringGetTextDatum(prepared.name));
	commands_add_count(&args, fcinfo->args[ARG_WORKERS], "workers", 0, WORKERS_MAX);
	commands_add_count(&args, fcinfo->args[ARG_BATCH], "batch", 1, QLOG_BATCH_MAX);
	timeout_us = PG_ARGISNULL(ARG_TIMEOUT) ? 0 : commands_duration(PG_GETARG_DATUM(ARG_TIMEOUT), "timeout", 1000, QLOG_TIMEOUT_MAX);
	outcomes_us = PG_ARGISNULL(ARG_OUTCOMES) ? 0 : commands_outcomes(PG_GETARG_DATUM(ARG_OUTCOMES));
	qlog_row_add_if(&args, !PG_ARGISNULL(ARG_TIMEOUT), IntervalPGetDatum(qlog_interval_make(timeout_us)));
	qlog_row_add_if(&args, !PG_ARGISNULL(ARG_OUTCOMES), IntervalPGetDatum(qlog_interval_make(outcomes_us)));

	/*
	 * The creation of a queue or a group is not undone by a rollback, so the other errors come
	 * first.
	 */
	if (outcomes_us != 0)
		qlog_prepare_check_outcomes(&prepared);
	commands_find_source(name, group, &queue);
	qlog_acl_lock_role(GetUserId());
	qlog_mark_set(name);
	commands_lock_or_insert(args.values, &queue, name, group);
	now = qlog_work_run(&update_handler, args.values, args.nulls).values[0];
	if (DatumGetBool(now[1]))
		qlog_prepare_check_outcomes(&prepared);
	if (DatumGetBool(now[0]) && (obstacle = qlog_trust_why_no_login()) != NULL)
		ereport(WARNING,
				(errmsg("no process can run the handler, because %s", obstacle),
				 errhint("A handler's processes connect as the role that has set it.")));
	qlog_work_changed_handlers();
	PG_RETURN_VOID();
}

Datum
handler_drop(PG_FUNCTION_ARGS)
{
	QlogName	name;
	QlogName	group;
	QlogQueue	queue;
	Datum		key[2];

	qlog_enter("handler_drop()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	group = qlog_group_name(fcinfo, 1);
	key[0] = qlog_text_datum(name.text, name.len);
	key[1] = qlog_text_datum(group.text, group.len);
	(void) qlog_mark_keep(name, true);
	if (!qlog_queue_find(name, &queue) || !commands_lock_handler(key, &queue))
		PG_RETURN_BOOL(false);
	(void) qlog_work_run(&delete_handler, key, NULL);
	qlog_work_changed_handlers();
	PG_RETURN_BOOL(true);
}

Datum
handler_run(PG_FUNCTION_ARGS)
{
	QlogName	name;
	QlogQueue	queue;

	qlog_enter("handler_run()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	if (IsSubTransaction() || fcinfo->context == NULL || !IsA(fcinfo->context, CallContext) || castNode(CallContext, fcinfo->context)->atomic)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_TERMINATION),
				 errmsg("handler_run() cannot run inside a transaction block or a function"),
				 errdetail("It commits each batch, and gets only messages that have committed."),
				 errhint("Call it by itself, or from a procedure or DO block that may use COMMIT.")));
	qlog_queue_require(name, &queue);
	qlog_handler_run(name, qlog_group_name(fcinfo, 1));
	PG_RETURN_VOID();
}
