/*
 * planted.h
 *		Functions, operators and types that another role has put where our SQL looks up names.
 *
 * PostgreSQL prefers the closest match of any schema on the search path, even to a built-in function. The SECURITY
 * DEFINER functions of qlog_jobs search _qlog_jobs. So no other role can overload a name there, and no search path
 * may have that schema while it holds such an object.
 *
 * Each refusal has the SQLSTATE 42501.
 */
#ifndef QLOG_DEFENSE_PLANTED_H
#define QLOG_DEFENSE_PLANTED_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Call this for each schema that PostgreSQL puts on the search path. */
extern void qlog_planted_check_path(Oid schema);

/* Call this before other SQL that names the functions in _qlog_jobs with their schema, such as a script of qlog_jobs. */
extern void qlog_planted_check_jobs(void);

/* Call this after a utility statement. It refuses one that has put such an object into _qlog_jobs. */
extern void qlog_planted_check_statement(NodeTag statement);

/* Warn if this schema on the path of the current role's handler has such an object of a role that may not become it. */
extern void qlog_planted_warn_handler(Oid schema);

/* Register the callbacks that keep the check up to date. */
extern void qlog_planted_init(void);

#endif							/* QLOG_DEFENSE_PLANTED_H */
