/*
 * citus.h
 *		What qlog knows of Citus.
 *
 * qlog is not linked with Citus. It goes by what any user can see: a setting, the application name of a session, and
 * for pg/xact/two_phase.h the SQL functions and tables of Citus.
 */
#ifndef QLOG_BASE_CITUS_H
#define QLOG_BASE_CITUS_H

#include "postgres.h"

/* Is Citus preloaded? Citus demands to be the first library, so the answer is right in _PG_init too. */
extern bool qlog_citus_is_loaded(void);

/* Has Citus opened this session, to run a part of a statement that a client has sent to another node? */
extern bool qlog_citus_owns_session(void);

#endif							/* QLOG_BASE_CITUS_H */
