/*
 * commands.c
 *		handler_set, handler_drop and handler_run.
 *
 * A handler is a row of qlog_stored_handlers, whose key is its queue and its consumer group. A
 * queue with a handler carries the "task flag", by which the launcher finds it without reading
 * that table. qlog_task_flag_keep() locks the queue's name against a drop or a rename, and must
 * precede any lock on the row.
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"

#include "pg/base/row.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/task_flag.h"
#include "pg/catalog/tasks.h"
#include "pg/handler/prepare.h"
#include "pg/handler/search_path.h"
#include "pg/handler/transaction.h"
#include "pg/handler/trust.h"
#include "pg/group/group.h"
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

static QlogTaskQuery lock_handler = {
	.sql = "SELECT owner FROM @qlog_stored_handlers WHERE queue = $2 AND consumer_group = $3 FOR UPDATE",
	.types = {TEXTOID, TEXTOID}
};

/* Another role may insert the row after our look. It is left alone, so that the look is repeated. */
static QlogTaskQuery insert_handler = {
	.sql = "INSERT INTO @qlog_stored_handlers (queue, consumer_group, function, owner, owner_name, workers, batch, timeout, stamp)"
	" VALUES ($2, $3, '', $4, '', 1, 1, '5 min', $1) ON CONFLICT DO NOTHING",
	.types = {TEXTOID, TEXTOID, QLOG_TASK_ROLE}
};

static QlogTaskQuery update_function = {
	.sql = "UPDATE @qlog_stored_handlers SET stamp = $1, owner = $4, owner_name = $5, function = $6 WHERE queue = $2 AND consumer_group = $3",
	.types = {TEXTOID, TEXTOID, QLOG_TASK_ROLE, TEXTOID, TEXTOID}
};

static QlogTaskQuery update_options = {
	.sql = "UPDATE @qlog_stored_handlers SET workers = coalesce($4, workers), batch = coalesce($5, batch), timeout = coalesce($6, timeout),"
	" outcomes = nullif(coalesce($7, outcomes), '0') WHERE queue = $2 AND consumer_group = $3"
	" RETURNING workers > 0, outcomes IS NOT NULL, owner, function",
	.types = {TEXTOID, TEXTOID, INT4OID, INT4OID, INTERVALOID, INTERVALOID}
};

/* The columns that it returns. */
enum
{
	UPDATED_HAS_WORKERS,
	UPDATED_HAS_OUTCOMES,
	UPDATED_OWNER,
	UPDATED_FUNCTION
};

static QlogTaskQuery delete_handler = {
	.sql = "DELETE FROM @qlog_stored_handlers WHERE queue = $2 AND consumer_group = $3",
	.types = {TEXTOID, TEXTOID}
};

/*
 * Check that an integer option lies between min and max, and append it to a statement's arguments.
 * An omitted option is appended as NULL.
 */
static void
commands_add_count(QlogRow *args, NullableDatum given, const char *name, int min, int max)
{
	int64		count = 0;

	if (!given.isnull)
	{
		count = DatumGetInt64(given.value);
		if (count < min || count > max)
			qlog_arg_invalid(name, psprintf("It must be between %d and %d.", min, max));
	}
	qlog_row_add_if(args, !given.isnull, Int32GetDatum((int32) count));
}

/* Parse a text argument as an interval between min and max, and return its microseconds. */
static int64
commands_duration(Datum given, const char *name, int64 min, int64 max)
{
	return qlog_interval_us(qlog_interval_parse(TextDatumGetCString(given), name), name, min, max);
}

/*
 * Parse the option "outcomes", a boolean or an interval, and return for how many microseconds the
 * results of jobs are kept. 0 means that none are stored. The default of a day and the limits are
 * those of job_ack().
 */
static int64
commands_outcomes(Datum given)
{
	bool		wanted;

	if (parse_bool(TextDatumGetCString(given), &wanted))
		return wanted ? USECS_PER_DAY : 0;
	return commands_duration(given, "outcomes", USECS_PER_SEC, 36500 * USECS_PER_DAY);
}

/*
 * Lock the row of the handler whose queue and group are key[0] and key[1]. Returns false if there
 * is none. Raises an error unless the current role may change the handler.
 */
static bool
commands_lock_handler(const Datum *key, const QlogQueue *queue)
{
	QlogTaskRows rows = qlog_tasks_query(&lock_handler, key, NULL);

	if (rows.count == 0)
		return false;

	/* The handler's owner may change it, and so may a role that manages the queue. */
	if (has_privs_of_role(GetUserId(), DatumGetObjectId(rows.values[0][0])))
		return true;
	if (!qlog_acl_owns(queue) && !qlog_acl_has(queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the handler of queue \"%s\" belongs to another role", TextDatumGetCString(key[0])),
				 errhint("Only its owner, or a role that may manage the queue, can replace or drop it.")));
	return true;
}

/*
 * Look up the queue from which a handler is to pop, and store it in *queue. A missing queue is
 * created as a push would do, but with only this group, and a missing consumer group as a pop would do.
 */
static void
commands_find_source(QlogName name, QlogName group, QlogQueue *queue)
{
	if (!qlog_queue_find(name, queue))
		qlog_queue_create_for_group(name, group, queue);

	/* Lock the name, waiting if need be. Then read the queue again, and check the privilege. */
	(void) qlog_task_flag_keep(name, true);
	qlog_queue_get(name, QLOG_POP, queue);
	qlog_group_ensure(queue, name, group);
}

/*
 * Lock a handler's row, and insert it first if there is none. `args` has the queue, the group and
 * the owner.
 */
static void
commands_lock_or_insert(const Datum *args, const QlogQueue *queue, QlogName name, QlogName group)
{
	if (commands_lock_handler(args, queue))
		return;
	do
		(void) qlog_tasks_query(&insert_handler, args, NULL);
	while (!commands_lock_handler(args, queue));

	/*
	 * A concurrent queue_unsubscribe() would not see the new row, and would leave the handler
	 * without a group. So lock the group until the row commits, and create it again if it has been
	 * dropped meanwhile. That is needless for a queue that this transaction has created.
	 */
	if (!queue->own)
	{
		qlog_group_lock(queue->id, group);
		qlog_group_ensure(queue, name, group);
	}
}

/*
 * Check the options of handler_set(), and append them to `args` in the order that the statement
 * update_options expects. An omitted option becomes NULL, which keeps the stored value. Returns
 * true if the call asks for outcomes, that is, for the results of jobs to be stored.
 */
static bool
commands_add_options(FunctionCallInfo fcinfo, QlogRow *args)
{
	const int64 min_timeout_us = 1000;
	int64		timeout_us = 0;
	int64		outcomes_us = 0;

	commands_add_count(args, fcinfo->args[ARG_WORKERS], "workers", 0, WORKERS_MAX);
	commands_add_count(args, fcinfo->args[ARG_BATCH], "batch", 1, QLOG_BATCH_MAX);
	if (!PG_ARGISNULL(ARG_TIMEOUT))
		timeout_us = commands_duration(PG_GETARG_DATUM(ARG_TIMEOUT), "timeout", min_timeout_us, QLOG_TIMEOUT_MAX);
	if (!PG_ARGISNULL(ARG_OUTCOMES))
		outcomes_us = commands_outcomes(PG_GETARG_DATUM(ARG_OUTCOMES));
	qlog_row_add_if(args, !PG_ARGISNULL(ARG_TIMEOUT), IntervalPGetDatum(qlog_interval_make(timeout_us)));
	qlog_row_add_if(args, !PG_ARGISNULL(ARG_OUTCOMES), IntervalPGetDatum(qlog_interval_make(outcomes_us)));
	return outcomes_us != 0;
}

/*
 * Warn if the current role cannot connect to this database, since no background process could then
 * run its handler.
 */
static void
commands_warn_unless_login(void)
{
	const char *obstacle = qlog_trust_why_no_login();

	if (obstacle != NULL)
		ereport(WARNING,
				(errmsg("no process can run the handler, because %s", obstacle),
				 errhint("A handler's processes connect as the role that has set it.")));
}

/*
 * Create a handler, or replace its function, for a handler_set() that names a function. The
 * current role becomes the owner. `options` has the arguments of the statement update_options,
 * which begin with the queue and the group.
 */
static void
commands_set_function(QlogName name, QlogName group, const QlogPrepared *prepared, const QlogRow *options)
{
	Datum		args[] = {options->values[0], options->values[1], ObjectIdGetDatum(GetUserId()),
		CStringGetTextDatum(GetUserNameFromId(GetUserId(), false)), CStringGetTextDatum(prepared->name)};
	QlogQueue	queue;
	const Datum *updated;

	/* Make sure that the queue, the group and the owner exist, and flag the queue. */
	commands_find_source(name, group, &queue);
	qlog_acl_lock_role(GetUserId());
	qlog_task_flag_set(name);

	/* Write the row. */
	commands_lock_or_insert(args, &queue, name, group);
	(void) qlog_tasks_query(&update_function, args, NULL);
	updated = qlog_tasks_query(&update_options, options->values, options->nulls).values[0];

	/* Check the resulting options, some of which may come from an earlier handler_set(). */
	if (DatumGetBool(updated[UPDATED_HAS_OUTCOMES]))
		qlog_prepare_check_outcomes(prepared);
	if (DatumGetBool(updated[UPDATED_HAS_WORKERS]))
		commands_warn_unless_login();
	qlog_search_path_warn(prepared->left_out);
}

/*
 * Change only the options of an existing handler, for a handler_set() without a function.
 * `options` has the arguments of the statement update_options. `asks_for_outcomes` says that they
 * ask for the results of jobs to be stored.
 *
 * The owner stays, so an administrator's change gives the function no further privileges. The
 * column "stamp" stays too, so a row that was copied from another database still does not run.
 */
static void
commands_set_options(QlogName name, const QlogRow *options, bool asks_for_outcomes)
{
	QlogQueue	queue;
	const Datum *updated;
	Oid			owner;

	(void) qlog_task_flag_keep(name, true);
	if (!qlog_queue_find(name, &queue) || !commands_lock_handler(options->values, &queue))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("a new handler needs a function"),
				 errhint("Give the argument \"function\", or the queue and the consumer group of a handler that exists.")));
	updated = qlog_tasks_query(&update_options, options->values, options->nulls).values[0];
	owner = DatumGetObjectId(updated[UPDATED_OWNER]);

	/* Outcomes show other roles what the function returns, so only its owner may ask for them. */
	if (asks_for_outcomes && !has_privs_of_role(GetUserId(), owner))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be owner of the handler to keep its outcomes"),
				 errhint("Give the function too, which makes you the handler's owner.")));
	if (asks_for_outcomes)
		qlog_prepare_check_stored_outcomes(TextDatumGetCString(updated[UPDATED_FUNCTION]));
	if (DatumGetBool(updated[UPDATED_HAS_WORKERS]) && owner == GetUserId())
		commands_warn_unless_login();
}

/*
 * SQL function: create or change the handler of a queue and consumer group. If "function" is NULL,
 * only the options of an existing handler change.
 */
Datum
handler_set(PG_FUNCTION_ARGS)
{
	QlogPrepared prepared = {0};
	QlogRow		options = {0};
	QlogName	name;
	QlogName	group;
	bool		asks_for_outcomes;

	qlog_enter("handler_set()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	group = qlog_group_name(fcinfo, ARG_CONSUMER_GROUP);
	if (!PG_ARGISNULL(ARG_FUNCTION))
		qlog_prepare_function(qlog_prepare_find(PG_GETARG_TEXT_PP(ARG_FUNCTION)), &prepared);
	qlog_row_add(&options, qlog_text_datum(name.text, name.len));
	qlog_row_add(&options, qlog_text_datum(group.text, group.len));
	asks_for_outcomes = commands_add_options(fcinfo, &options);
	if (PG_ARGISNULL(ARG_FUNCTION))
		commands_set_options(name, &options, asks_for_outcomes);
	else
	{
		/*
		 * The creation of a queue or a group is not undone by a rollback, so the other errors come
		 * first.
		 */
		if (asks_for_outcomes)
			qlog_prepare_check_outcomes(&prepared);
		commands_set_function(name, group, &prepared, &options);
	}
	qlog_tasks_changed_handlers();
	PG_RETURN_VOID();
}

/*
 * SQL function handler_drop(queue, consumer_group): delete a handler. Returns false if there is
 * none.
 */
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
	(void) qlog_task_flag_keep(name, true);
	if (!qlog_queue_find(name, &queue) || !commands_lock_handler(key, &queue))
		PG_RETURN_BOOL(false);
	(void) qlog_tasks_query(&delete_handler, key, NULL);
	qlog_tasks_changed_handlers();
	PG_RETURN_BOOL(true);
}

/*
 * SQL procedure handler_run(queue, consumer_group): run a handler in the caller's session until no
 * message is due.
 */
Datum
handler_run(PG_FUNCTION_ARGS)
{
	bool		is_call = fcinfo->context != NULL && IsA(fcinfo->context, CallContext);
	bool		may_commit = is_call && !castNode(CallContext, fcinfo->context)->atomic;
	QlogName	name;
	QlogQueue	queue;

	qlog_enter("handler_run()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	if (!may_commit || IsSubTransaction())
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_TERMINATION),
				 errmsg("handler_run() cannot run inside a transaction block or a function"),
				 errdetail("It commits each batch, and gets only messages that have committed."),
				 errhint("Call it by itself, or from a procedure or DO block that may use COMMIT.")));
	qlog_queue_require(name, &queue);
	qlog_handler_run(name, qlog_group_name(fcinfo, 1));
	PG_RETURN_VOID();
}
