/*
 * citus.h
 *		What qlog knows of Citus.
 *
 * qlog is not linked with Citus. It goes by what any user can see: a setting, the application name of a session, and
 * the SQL functions and tables of Citus.
 */
#ifndef QLOG_BASE_CITUS_H
#define QLOG_BASE_CITUS_H

#include "postgres.h"

/* Is Citus preloaded? Citus demands to be the first library, so the answer is right in _PG_init too. */
extern bool qlog_citus_is_loaded(void);

/* Has Citus opened this session, to run a part of a statement that a client has sent to another node? */
extern bool qlog_citus_owns_session(void);

/* The functions below read the tables of Citus. Call them in a transaction, without an LWLock. */

/* Has this database the extension citus? */
extern bool qlog_citus_is_installed(void);

/* Has a coordinator added this database as a worker? Until then, it cannot be told from a coordinator without nodes. */
extern bool qlog_citus_is_worker(void);

/* Does the cluster's list of nodes have its coordinator, and does it have a worker? */
extern bool qlog_citus_lists_coordinator(void);
extern bool qlog_citus_lists_worker(void);

#endif							/* QLOG_BASE_CITUS_H */
