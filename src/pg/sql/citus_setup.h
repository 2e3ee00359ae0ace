/*
 * citus_setup.h
 *		The setup for commits in two phases, which comes with the extension or by qlog_citus_two_phase(), and its check.
 */
#ifndef QLOG_SQL_CITUS_SETUP_H
#define QLOG_SQL_CITUS_SETUP_H

#include "postgres.h"

/* Called by _PG_init while preloading. */
extern void qlog_citus_setup_init(void);

/* Return the status of the check "citus" for this database, and set its detail and its hint, which may be NULL. */
extern const char *qlog_citus_check(bool has_queues, const char **detail, const char **hint);

#endif							/* QLOG_SQL_CITUS_SETUP_H */
