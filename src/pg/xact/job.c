/*
 * job.c
 *		A job's transaction (job.h).
 *
 * A client that runs a job sends SET LOCAL qlog.job_transaction after BEGIN, which is called the
 * "mark". The hooks in this file then keep the job from leaving settings, a role or advisory locks
 * behind in the session. They tell the client about the state of the job in ParameterStatus
 * messages.
 */
#include "pg/xact/job.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/objectaccess.h"
#include "commands/dbcommands.h"
#include "executor/executor.h"
#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#include "pg/base/args.h"
#include "pg/base/compat.h"
#include "pg/xact/job_locks.h"

#define SETTING		"qlog.job_transaction"
#define WATCH		"qlog.watch_session"
#define LOCKS		"qlog.job_locks"
#define UNLOCK		", unlock"	/* may follow the kind in a mark */
#define JOB_LEVEL	2			/* the nest level of settings just above the transaction's own */

typedef enum JobKind
{
	JOB_NONE,
	JOB_WHOLE,
	JOB_KEEPS_SETTINGS,			/* its settings and its role may outlast it */
	JOB_UNGUARDED,				/* qlog.require_ack stays as it is */
	JOB_KEEPS_SETTINGS_UNGUARDED
} JobKind;

typedef enum JobState
{
	JOB_ENDED,					/* the transaction that was marked has committed or aborted */
	JOB_OPEN,
	JOB_OTHER_ROLE				/* it is open, and has had another role than at the mark */
} JobState;

static const char *const kind_names[] = {"off", "on", "keep_settings", "unguarded", "keep_settings_unguarded"};
static const char *const state_names[] = {"ended", "open", "other_role"};

static JobKind kind;
static JobState state;
static Oid	role;				/* the current role at the mark */
static bool has_begun;			/* the open transaction has been made the job's */
static bool was_writable;		/* it was not read-only then */
static bool has_level;			/* it has opened JOB_LEVEL */
static bool has_committed;		/* JOB_LEVEL is about to be taken back */
static bool awaits_request_end;
static bool session_is_unchanged;	/* the client was last told that its session is unchanged */

static bool unlocks;			/* the mark has UNLOCK */
static bool owes_unlock;		/* a transaction under such a mark has aborted */
static bool follows_locks;		/* the session has had such a mark, or a SET of LOCKS */
static QlogLockSpan mark_locks; /* since the mark */
static QlogLockSpan job_locks;	/* since the last SET of LOCKS */

static object_access_hook_type previous_access;
static ProcessUtility_hook_type previous_utility;
static ExecutorStart_hook_type previous_start;
static ExecutorRun_hook_type previous_run;

/*
 * Send the client a ParameterStatus message, so that it learns a value without running a query.
 * This allocates nothing, because it is also called during an abort.
 */
static void
job_report(const char *name, const char *value)
{
	char		message[64];

	/* The message is the name and the value, each with a terminating zero byte. */
	int			length = snprintf(message, sizeof(message), "%s%c%s", name, '\0', value);

	if (whereToSendOutput == DestRemote)
		(void) pq_putmessage('S', message, (size_t) length + 1);
}

/* Set the state of the job's transaction, and report it to the client. */
static void
job_report_state(JobState reached)
{
	state = reached;
	job_report("qlog.job_state", state_names[reached]);
}

/*
 * Record whether the session is still as it was at SET qlog.watch_session, and tell the client if
 * that answer changes. The client need not reset an unchanged session after a job.
 */
static void
job_report_session(bool is_unchanged)
{
	if (session_is_unchanged != is_unchanged)
		job_report("qlog.session_state", is_unchanged ? "unchanged" : "changed");
	session_is_unchanged = is_unchanged;
}

/*
 * Track the session's advisory locks from now on, and tell the client whether the job has used
 * any.
 */
static void
job_follow_locks(void)
{
	follows_locks = true;
	job_report("qlog.lock_state", job_locks.uses_locks ? "used" : "unused");
}

/*
 * Called before an advisory lock function runs. At the first such call of a job, remember which
 * locks the session has already, so that only the job's own are released later.
 */
static void
job_before_lock(void)
{
	/* This is for a job that was marked with "unlock", whose locks are released after an abort. */
	if (kind != JOB_NONE && unlocks)
		qlog_job_locks_note_use(&mark_locks);

	/* This is for SET qlog.job_locks. The client is told that the job has used locks. */
	if (follows_locks && !job_locks.uses_locks)
	{
		qlog_job_locks_note_use(&job_locks);
		job_follow_locks();
	}
}

/*
 * At the end of a job, deal with the advisory locks taken since its SET LOCAL
 * qlog.job_transaction. Release them if that had the option "unlock" and a transaction of the job
 * has aborted. Otherwise the session keeps them.
 *
 * This is not done in the abort itself, because it may raise an error, and because the job may
 * rely on its locks until its ROLLBACK.
 */
static void
job_end_mark_locks(void)
{
	bool		releases = owes_unlock;

	owes_unlock = false;
	if (releases)
		qlog_job_locks_release(&mark_locks);
	else
		qlog_job_locks_keep(&mark_locks);
}

/*
 * Carry out SET qlog.job_locks: keep or release the advisory locks taken since the last such SET.
 * It changes no setting, so it works in any transaction, and no rollback undoes it.
 */
static void
job_settle_locks(const char *value)
{
	if (pg_strcasecmp(value, "keep") == 0)
		qlog_job_locks_keep(&job_locks);
	else if (pg_strcasecmp(value, "release") == 0)
		qlog_job_locks_release(&job_locks);
	else
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid value for parameter \"%s\": \"%s\"", LOCKS, qlog_excerpt(value)),
				 errhint("Give keep or release.")));
	job_follow_locks();
}

/*
 * The object_access_hook: notice the calls of functions that may change the session. Of
 * PostgreSQL's own functions, only set_config() and those for the session's advisory locks leave
 * something to reset.
 */
static void
job_access_hook(ObjectAccessType access, Oid class_id, Oid id, int sub_id, void *arg)
{
	if (access == OAT_FUNCTION_EXECUTE)
	{
		/* The functions for session-level advisory locks have consecutive OIDs. */
		bool		is_for_locks = id >= F_PG_ADVISORY_LOCK_INT8 && id <= F_PG_ADVISORY_UNLOCK_ALL;
		bool		is_user_defined = id >= FirstNormalObjectId;
		bool		may_change_session = is_for_locks || is_user_defined || id == F_SET_CONFIG;

		if (is_for_locks)
			job_before_lock();
		if (session_is_unchanged && may_change_session)
			job_report_session(false);
	}
	if (previous_access != NULL)
		previous_access(access, class_id, id, sub_id, arg);
}

/* Append a time as a JSON string of Unix seconds with six decimals, and a comma. */
static void
job_append_time(StringInfo json, TimestampTz time)
{
	appendStringInfo(json, "\"" INT64_FORMAT ".%06d\",", (int64) timestamptz_to_time_t(time), (int) (time % USECS_PER_SEC));
}

/*
 * Tell the client where its job runs, in the ParameterStatus qlog.job_process. The value is a JSON
 * array: pid, transaction start, server start, in recovery, database and role. Behind a pooler,
 * each job would otherwise need a query for this, which would take its snapshot.
 */
static void
job_report_process(void)
{
	StringInfoData json;
	StringInfoData message;

	if (whereToSendOutput != DestRemote)
		return;
	initStringInfo(&json);
	appendStringInfo(&json, "[%d,", MyProcPid);
	job_append_time(&json, GetCurrentTransactionStartTimestamp());
	job_append_time(&json, PgStartTime);
	appendStringInfoString(&json, RecoveryInProgress() ? "true," : "false,");
	escape_json(&json, get_database_name(MyDatabaseId));
	appendStringInfoChar(&json, ',');
	if (OidIsValid(GetCurrentRoleId()))
		escape_json(&json, GetConfigOption("role", false, false));
	else
		appendStringInfoString(&json, "null");
	appendStringInfoChar(&json, ']');
	pq_beginmessage(&message, 'S');
	pq_sendstring(&message, "qlog.job_process");
	pq_sendstring(&message, json.data);
	pq_endmessage(&message);
}

/*
 * After each statement of a job, tell the client if the job has switched to another role. That
 * role may not be allowed to use qlog's schema, so the client must switch back before it acks the
 * job.
 */
static void
job_after_statement(void)
{
	if (state == JOB_OPEN && GetOuterUserId() != role)
		job_report_state(JOB_OTHER_ROLE);
}

/*
 * End the job once the client's request (one protocol message) is processed, unless a transaction
 * is still open. This is a reset callback of MessageContext, which PostgreSQL resets before it
 * reads the next request.
 */
static void
job_at_request_end(void *arg)
{
	(void) arg;
	awaits_request_end = false;
	if (IsTransactionOrTransactionBlock())
		return;
	kind = JOB_NONE;
	job_end_mark_locks();
}

/* Have job_at_request_end called when the client's current request has been processed. */
static void
job_await_request_end(void)
{
	static MemoryContextCallback callback = {.func = job_at_request_end};

	if (!awaits_request_end)
		MemoryContextRegisterResetCallback(MessageContext, &callback);
	awaits_request_end = true;
}

/*
 * Do SET LOCAL qlog.require_ack = on, unless the job was marked as "unguarded". That setting keeps
 * the job from committing its work without the ack.
 */
static void
job_require_ack(void)
{
	if (kind == JOB_WHOLE || kind == JOB_KEEPS_SETTINGS)
		(void) set_config_option("qlog.require_ack", "on", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/*
 * Make the open transaction the job's. Unless the job keeps its settings, open a GUC nest level,
 * which job_on_release rolls back after the commit.
 */
static void
job_begin(void)
{
	has_begun = true;
	was_writable = !XactReadOnly;
	if ((kind == JOB_WHOLE || kind == JOB_UNGUARDED) && !has_level)
	{
		(void) NewGUCNestLevel();
		has_level = true;
	}
	job_require_ack();
}

/*
 * The transaction callback: refuse to PREPARE a job's transaction. At its commit or abort, tell
 * the client, and note which settings and locks must be undone afterwards.
 */
static void
job_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (kind == JOB_NONE)
		return;
	if (event == XACT_EVENT_PRE_PREPARE)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE the transaction of a job"),
				 errhint("Use COMMIT, or do not set \"%s\".", SETTING)));
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT)
		return;

	/* After a commit, job_on_release must undo the job's settings. An abort undoes them itself. */
	has_committed = has_level && event == XACT_EVENT_COMMIT;
	owes_unlock |= unlocks && event == XACT_EVENT_ABORT;
	has_begun = false;
	has_level = false;

	/*
	 * More statements of the job may follow, so the job itself ends only with the client's
	 * request.
	 */
	if (state != JOB_ENDED)
		job_report_state(JOB_ENDED);
	job_await_request_end();
}

/*
 * The resource release callback: after a job's commit, undo its settings and its role by rolling
 * back the GUC nest level that job_begin has opened. This waits for the last phase of the release,
 * because PostgreSQL reads the isolation level until the locks are released.
 */
static void
job_on_release(ResourceReleasePhase phase, bool is_commit, bool is_top_level, void *arg)
{
	(void) is_commit;
	(void) arg;
	if (!has_committed || phase != RESOURCE_RELEASE_AFTER_LOCKS || !is_top_level)
		return;
	has_committed = false;
	AtEOXact_GUC( /* isCommit */ false, JOB_LEVEL);
}

/*
 * Remove ", unlock" from the end of a value of qlog.job_transaction, and return whether it was
 * there.
 */
static bool
job_cut_unlock(char *value)
{
	char	   *comma = strchr(value, ',');

	if (comma == NULL || pg_strcasecmp(comma, UNLOCK) != 0)
		return false;
	*comma = '\0';
	return true;
}

/* Parse a value of qlog.job_transaction, or raise an error. "off" is not accepted. */
static JobKind
job_kind_of(const char *value)
{
	bool		is_on;

	if (parse_bool(value, &is_on) && is_on)
		return JOB_WHOLE;
	for (size_t i = JOB_WHOLE; i < lengthof(kind_names); i++)
	{
		if (pg_strcasecmp(value, kind_names[i]) == 0)
			return (JobKind) i;
	}
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid value for parameter \"%s\": \"%s\"", SETTING, qlog_excerpt(value)),
			 errhint("Give on, keep_settings, unguarded or keep_settings_unguarded. The mark ends with the transaction.")));
	pg_unreachable();
}

/*
 * Carry out SET LOCAL qlog.job_transaction = `value`: make this transaction a job's, and report
 * that to the client. `is_top_level` is false if the SET runs inside a function. After another
 * job's COMMIT in the same query string, this begins a new job.
 */
static void
job_mark(char *value, bool is_top_level)
{
	static bool is_registered;
	bool		wants_unlock = job_cut_unlock(value);
	JobKind		wanted = job_kind_of(value);

	/* In a function or a savepoint, the job's GUC nest level would end before the transaction. */
	if (!is_top_level || IsSubTransaction() || MessageContext == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("\"%s\" cannot be set in a function or after a savepoint", SETTING),
				 errhint("Send the SET LOCAL right after BEGIN.")));
	WarnNoTransactionBlock(true, "SET LOCAL");
	if (!is_registered)
	{
		RegisterXactCallback(job_on_xact, NULL);
		RegisterResourceReleaseCallback(job_on_release, NULL);
		is_registered = true;
	}

	/* A second SET in the same transaction does nothing, but must not change the kind of job. */
	if (has_begun)
	{
		if (wanted != kind)
			ereport(ERROR,
					(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
					 errmsg("\"%s\" is already %s in this transaction", SETTING, kind_names[kind])));
		return;
	}

	/* Finish with the advisory locks of any previous job, and begin the new job. */
	job_end_mark_locks();
	unlocks = wants_unlock;
	if (unlocks && !follows_locks)
		job_follow_locks();
	kind = wanted;
	role = GetUserId();
	job_begin();
	job_report_process();
	job_report_state(JOB_OPEN);
}

/*
 * Called before each utility statement of a job. If the job has ended its transaction with a
 * COMMIT or ROLLBACK of its own, make the new transaction the job's too.
 */
static void
job_before_statement(const Node *statement)
{
	bool		is_begin = false;

	if (IsA(statement, TransactionStmt))
	{
		TransactionStmtKind command = ((const TransactionStmt *) statement)->kind;

		is_begin = command == TRANS_STMT_BEGIN || command == TRANS_STMT_START;
	}

	/* In an aborted block, the statement may be the ROLLBACK that ends the job. */
	if (IsAbortedTransactionBlockState())
	{
		job_await_request_end();
		return;
	}

	/* BEGIN is exempt, because the SET LOCAL of another job may follow it. */
	if (!has_begun && !is_begin)
		job_begin();
}

/*
 * The ProcessUtility_hook. It carries out the SET of qlog.job_transaction and qlog.job_locks
 * itself. Other statements run as usual, and all but transaction control count as a change of the
 * session.
 */
static void
job_utility_hook(PlannedStmt *planned, const char *text, bool read_only_tree, ProcessUtilityContext context,
				 ParamListInfo params, QueryEnvironment *environment, DestReceiver *receiver, QueryCompletion *completion)
{
	VariableSetStmt *set = IsA(planned->utilityStmt, VariableSetStmt) ? (VariableSetStmt *) planned->utilityStmt : NULL;
	bool		resets_all = set != NULL && set->kind == VAR_RESET_ALL;
	bool		sets_value = set != NULL && set->kind == VAR_SET_VALUE;

	/* These two SETs are commands to this file, and are not passed on to PostgreSQL. */
	if (sets_value && set->is_local && pg_strcasecmp(set->name, SETTING) == 0)
	{
		job_mark(ExtractSetVariableArgs(set), context == PROCESS_UTILITY_TOPLEVEL);
		return;
	}
	if (sets_value && pg_strcasecmp(set->name, LOCKS) == 0)
	{
		job_settle_locks(ExtractSetVariableArgs(set));
		return;
	}

	/* Run any other statement as usual. */
	if (kind != JOB_NONE)
		job_before_statement(planned->utilityStmt);
	if (!IsA(planned->utilityStmt, TransactionStmt))
		job_report_session(false);
	(previous_utility != NULL ? previous_utility : standard_ProcessUtility)
		(planned, text, read_only_tree, context, params, environment, receiver, completion);

	/* SET qlog.watch_session = on declares the session as it is now to be the unchanged one. */
	if (sets_value && pg_strcasecmp(set->name, WATCH) == 0)
		job_report_session(strcmp(GetConfigOption(WATCH, false, false), "on") == 0);

	/* RESET ALL has also reset qlog.require_ack, so set that again. */
	if (resets_all && has_begun)
		job_require_ack();
	job_after_statement();
}

/*
 * The ExecutorStart_hook: if a job goes on after its own COMMIT or ROLLBACK, make the new
 * transaction the job's too.
 */
static void
job_start_hook(QueryDesc *query, int flags)
{
	if (kind != JOB_NONE && !has_begun)
		job_begin();
	(previous_start != NULL ? previous_start : standard_ExecutorStart) (query, flags);
}

/* The ExecutorRun_hook: after each query, check whether the job has switched its role. */
static void
job_run_hook(QLOG_EXECUTOR_RUN_PARAMETERS)
{
	(previous_run != NULL ? previous_run : standard_ExecutorRun) (QLOG_EXECUTOR_RUN_ARGUMENTS);
	job_after_statement();
}

/*
 * The check hook of qlog.job_transaction, which accepts only "off". A proper SET LOCAL never gets
 * here, because job_utility_hook intercepts it.
 */
static bool
job_check_setting(char **value, void **extra, GucSource source)
{
	(void) extra;
	(void) source;
	GUC_check_errhint("Send SET LOCAL %s = on as a statement of its own, right after BEGIN.", SETTING);
	return strcmp(*value, kind_names[JOB_NONE]) == 0;
}

/*
 * The check hook of qlog.job_locks, which accepts only "off". A proper SET never gets here,
 * because job_utility_hook intercepts it. A client reads the value to learn that the library has
 * this setting.
 */
static bool
job_check_locks(char **value, void **extra, GucSource source)
{
	(void) extra;
	(void) source;
	GUC_check_errhint("Send SET %s = keep or release as a statement of its own.", LOCKS);
	return strcmp(*value, "off") == 0;
}

/* The show hook of qlog.job_transaction: the kind of the running job, or "off". */
static const char *
job_show_setting(void)
{
	return kind_names[kind];
}

/*
 * Define qlog.job_transaction and qlog.job_locks, and install the hooks, while qlog is preloaded.
 */
void
qlog_job_init(void)
{
	/* The GUC machinery needs variables, but the real state is kept in this file. */
	static char *unused;
	static char *unused_locks;

	DefineCustomStringVariable(SETTING, "Marks a transaction as a job's, so that its settings and its role end with it.",
							   NULL, &unused, kind_names[JOB_NONE], PGC_USERSET, GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   job_check_setting, NULL, job_show_setting);
	DefineCustomStringVariable(LOCKS, "Keeps or releases the advisory locks that the session has taken since the last SET of this.",
							   NULL, &unused_locks, "off", PGC_USERSET, GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
							   job_check_locks, NULL, NULL);
	previous_access = object_access_hook;
	object_access_hook = job_access_hook;
	previous_utility = ProcessUtility_hook;
	ProcessUtility_hook = job_utility_hook;
	previous_start = ExecutorStart_hook;
	ExecutorStart_hook = job_start_hook;
	previous_run = ExecutorRun_hook;
	ExecutorRun_hook = job_run_hook;
}

/*
 * Return the role that began the job, or InvalidOid outside a job and in a SECURITY DEFINER
 * function. A function that runs as its owner must not gain the privileges of the job that calls
 * it.
 */
Oid
qlog_job_role(void)
{
	return has_begun && !InLocalUserIdChange() ? role : InvalidOid;
}

/*
 * Undo a job's SET TRANSACTION READ ONLY, so that its ack or step can write. PostgreSQL resets the
 * flag in the same way when a savepoint is released.
 */
void
qlog_job_make_writable(void)
{
	if (has_begun && was_writable)
		XactReadOnly = false;
}
