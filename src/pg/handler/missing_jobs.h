/*
 * missing_jobs.h
 *		The errors of a handler's function that are due to a missing or outdated qlog_jobs, or to an outdated qlog.
 *
 * That is usual during a deployment, so such a job waits whatever its retry_limit.
 */
#ifndef QLOG_HANDLER_MISSING_JOBS_H
#define QLOG_HANDLER_MISSING_JOBS_H

#include "pg/handler/prepare.h"

/* If the error is one of these, return the reason for which the handler is held, else NULL. */
extern char *qlog_missing_jobs_explain(const QlogPrepared *prepared, const ErrorData *error);

#endif							/* QLOG_HANDLER_MISSING_JOBS_H */
