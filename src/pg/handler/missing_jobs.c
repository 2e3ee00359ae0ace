/*
 * missing_jobs.c
 *		Recognizing the call of a routine of qlog_jobs in an error (missing_jobs.h).
 */
#include "pg/handler/missing_jobs.h"

#include "commands/extension.h"

#include "pg/catalog/jobs_version.h"

/* The public routines of qlog_jobs. Any other missing function is the job's own fault, even if its name is similar. */
static const char *const routines[] = {
	"flow_cancel", "flow_continue", "flow_members", "flow_open", "flow_push", "flow_push_batch", "flow_set",
	"flow_set_headers", "flow_wait", "flow_wait_up_to", "job_ack", "job_ack_batch", "job_fail_step",
	"job_forget_steps", "job_give_up", "job_has_progressed", "job_history", "job_keep_steps", "job_long_jobs",
	"job_named_wait", "job_records", "job_report", "job_reset_attempts", "job_restart", "job_resume", "job_send",
	"job_sleep", "job_status", "job_step", "job_steps", "job_suspend", "job_upkeep", "job_wait", "job_wait_for",
	"job_wait_for_any"
};

/* Does the message have a call of this routine? In each language, a space, a dot or a quote comes before the name. */
static bool
missing_jobs_names(const char *message, const char *routine)
{
	const char *call = strstr(message, psprintf("%s(", routine));

	return call != NULL && (call == message || (call[-1] != '_' && !isalnum((unsigned char) call[-1])));
}

static bool
missing_jobs_is_cause(const ErrorData *error)
{
	if (error->sqlerrcode != ERRCODE_UNDEFINED_FUNCTION || error->message == NULL)
		return false;
	for (size_t i = 0; i < lengthof(routines); i++)
	{
		if (missing_jobs_names(error->message, routines[i]))
			return true;
	}
	return qlog_jobs_was_outdated(error->message);
}

char *
qlog_missing_jobs_explain(const QlogPrepared *prepared, const ErrorData *error)
{
	if (error->sqlerrcode == ERRCODE_UNDEFINED_FUNCTION && qlog_declaration_was_outdated(error->message))
		return pstrdup("a job needs the extension \"qlog\", which is outdated: run ALTER EXTENSION qlog UPDATE");

	/*
	 * What counts is the state before the call, because the extension may have come since the
	 * error.
	 */
	if (prepared->has_jobs || !missing_jobs_is_cause(error))
		return NULL;
	if (OidIsValid(get_extension_oid("qlog_jobs", true)))
		return pstrdup("a job needs the extension \"qlog_jobs\", which is outdated: run ALTER EXTENSION qlog_jobs UPDATE");
	return pstrdup("a job needs the extension \"qlog_jobs\", which is missing: run CREATE EXTENSION qlog_jobs");
}
