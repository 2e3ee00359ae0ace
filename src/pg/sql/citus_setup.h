/*
 * citus_setup.h
 *		qlog_citus_two_phase(), and the check of the setup that asks for it.
 */
#ifndef QLOG_SQL_CITUS_SETUP_H
#define QLOG_SQL_CITUS_SETUP_H

#include "postgres.h"

/* Return the status of the check "citus" for this database, and set its detail and its hint, which may be NULL. */
extern const char *qlog_citus_check(bool has_queues, const char **detail, const char **hint);

#endif							/* QLOG_SQL_CITUS_SETUP_H */
