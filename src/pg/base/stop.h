/*
 * stop.h
 *		Points at which a test can stop a process, usually to kill the server exactly there.
 *
 * The setting qlog.debug_stop (superusers only, not shown in the sample file) names a point. A
 * process that reaches it writes one LOG line. It then sleeps until it is killed, or until the
 * file pgsql_tmp.qlog_go_on appears in PGDATA. If the setting is empty, a point costs one load and
 * a branch.
 */
#ifndef QLOG_BASE_STOP_H
#define QLOG_BASE_STOP_H

#include "postgres.h"

extern char *qlog_debug_stop;

/* Stop here if qlog.debug_stop names this point. Use it through QLOG_STOP. */
extern void qlog_stop_at(const char *name);

/* The same for the point "prefix-name", whose name is composed at run time. */
extern void qlog_stop_at_step(const char *prefix, const char *name);

#define QLOG_STOP(name) \
	do { \
		if (unlikely(qlog_debug_stop != NULL && qlog_debug_stop[0] != '\0')) \
			qlog_stop_at(name); \
	} while (0)

#endif							/* QLOG_BASE_STOP_H */
