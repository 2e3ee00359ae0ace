/*
 * standby_check.h
 *		Saying that a standby lacks its primary's queues, before anybody promotes it.
 *
 * Such a standby replays its tables like any other, so PostgreSQL's own monitoring shows no fault. It
 * comes from rsync after pg_upgrade, from a backup that has missed qlog's directory, or from a primary
 * that has since got another directory.
 *
 * Tests: tap 123, 230.
 */
#ifndef QLOG_FILES_STANDBY_CHECK_H
#define QLOG_FILES_STANDBY_CHECK_H

#include "postgres.h"

/* If this server is a standby that lacks its primary's queues, return the remedy. Otherwise return NULL. */
extern const char *qlog_standby_check(void);

/* Log a warning in that case. Redo calls this as it begins, because without hot_standby no process of qlog runs. */
extern void qlog_standby_check_warn(void);

#endif							/* QLOG_FILES_STANDBY_CHECK_H */
