/*
 * own_errors.h
 *		The SQLSTATEs that a handler's jobs are known to cause by themselves, so that their process need not be replaced.
 *
 * The handler's entry in the registry keeps the latest few for all its processes. Both functions take the state lock.
 */
#ifndef QLOG_HANDLER_OWN_ERRORS_H
#define QLOG_HANDLER_OWN_ERRORS_H

#include "pg/base/args.h"

/* Note that a job has failed with this SQLSTATE in a process that no earlier failure can have spoiled. */
extern void qlog_own_errors_add(uint64 queue, QlogName group, int sqlstate);

/* Has that been noted for this SQLSTATE? */
extern bool qlog_own_errors_has(uint64 queue, QlogName group, int sqlstate);

#endif							/* QLOG_HANDLER_OWN_ERRORS_H */
