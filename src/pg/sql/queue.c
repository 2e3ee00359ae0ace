/*
 * queue.c
 *		queue_create, queue_declare, queue_drop, qlog_version.
 *
 * Creation and drop take effect at COMMIT, with the transaction's table changes. Only queue_declare
 * creates at once, as a push does.
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/builtins.h"

#include "pg/catalog/acl.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/namelock.h"
#include "pg/catalog/options.h"
#include "pg/catalog/pgmq_table.h"
#include "pg/catalog/tasks_follow.h"
#include "pg/jobs/follow.h"
#include "pg/log/audit.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_OPTIONS,
	ARG_IF_NOT_EXISTS,
	ARG_IF_EXISTS = 1			/* of queue_drop */
};

PG_FUNCTION_INFO_V1(queue_create);
PG_FUNCTION_INFO_V1(queue_declare);
PG_FUNCTION_INFO_V1(queue_drop);
PG_FUNCTION_INFO_V1(qlog_version);

/*
 * Stage the creation of a queue, locking its name until the transaction ends. Returns false if it
 * exists and if_not_exists is set.
 */
Datum
queue_create(PG_FUNCTION_ARGS)
{
	bool		if_not_exists = !PG_ARGISNULL(ARG_IF_NOT_EXISTS) &&
		PG_GETARG_BOOL(ARG_IF_NOT_EXISTS);
	QlogName	name;
	QlogQueue	queue;
	QcOptions	options;

	qlog_enter("queue_create()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	qc_options_default(&options);
	if (!PG_ARGISNULL(ARG_OPTIONS))
		qlog_options_parse(PG_GETARG_JSONB_P(ARG_OPTIONS), &options);
	qlog_acl_check_create(name);
	if (qlog_queue_lock_free_name(name))
	{
		qlog_options_check_change(NULL, &options);
		qlog_create_queue(name, &options);
		PG_RETURN_BOOL(true);
	}
	if (!if_not_exists)
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("queue \"%.*s\" already exists", QLOG_NAME(name)),
				 errhint("Pass if_not_exists => true to keep the queue as it is.")));
	if (options.set != 0 && qlog_queue_find(name, &queue))
		qlog_options_warn_of_ignored(name, &options, &queue.options);
	PG_RETURN_BOOL(false);
}

/*
 * Return the queue's name, for a push. If that push would create the queue, create it first with
 * these options. Each push of a typed queue calls this, so it must be cheap if the queue exists.
 */
Datum
queue_declare(PG_FUNCTION_ARGS)
{
	QlogName	name;

	qlog_enter("queue_declare()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	if (!PG_ARGISNULL(ARG_OPTIONS) && qlog_queue_would_be_created(name) && qlog_longer_form_may_create_queue(fcinfo))
	{
		QcOptions	options;

		qc_options_default(&options);
		qlog_options_parse(PG_GETARG_JSONB_P(ARG_OPTIONS), &options);
		qlog_options_check_change(NULL, &options);
		qlog_queue_create_for_push(name, &options);
	}
	PG_RETURN_DATUM(PG_GETARG_DATUM(ARG_QUEUE));
}

/* Find a queue and check its ownership. A missing queue is an error unless if_exists is set. */
static bool
queue_find_owned(QlogName name, bool if_exists, QlogQueue *queue)
{
	if (qlog_queue_find(name, queue))
	{
		qlog_acl_check_owner(queue, name);
		return true;
	}
	if (!if_exists)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("queue \"%.*s\" does not exist", QLOG_NAME(name))));
	return false;
}

/*
 * Stage the drop of a queue, locking it until the transaction ends. Returns false if it is missing
 * and if_exists is set.
 */
Datum
queue_drop(PG_FUNCTION_ARGS)
{
	bool		if_exists = !PG_ARGISNULL(ARG_IF_EXISTS) && PG_GETARG_BOOL(ARG_IF_EXISTS);
	QlogName	name;
	QlogQueue	queue;

	qlog_enter("queue_drop()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));

	/* Check ownership before waiting for the lock, and again since the queue may have changed. */
	if (!queue_find_owned(name, if_exists, &queue))
		PG_RETURN_BOOL(false);
	qlog_lock_name(name, ExclusiveLock);
	if (!queue_find_owned(name, if_exists, &queue))
		PG_RETURN_BOOL(false);
	qlog_refuse_with_pgmq_table(&queue, name, "drop", "Use pgmq.drop_queue(), or pgmq.purge_queue() to empty it.");
	qlog_lock_queue(&queue);
	qlog_jobs_follow_queue(queue.id, name);
	qlog_drop_queue(&queue, name);
	qlog_jobs_follow_queue(queue.id, name);
	qlog_tasks_drop_queue(name);
	qlog_audit_drop(queue.id);
	PG_RETURN_BOOL(true);
}

/*
 * Also called by the extension script, so that CREATE EXTENSION fails where no function would
 * work.
 */
Datum
qlog_version(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	if (qlog_shared == NULL)
		qlog_gate_check();
	qlog_encoding_check();
	PG_RETURN_TEXT_P(cstring_to_text(QLOG_VERSION));
}
