/*
 * memory_fit.h
 *		The check of qlog_check_setup that compares qlog's shared memory, once it is full, with the machine.
 */
#ifndef QLOG_SQL_MEMORY_FIT_H
#define QLOG_SQL_MEMORY_FIT_H

#include "postgres.h"

/* Return the status of the check, and set its detail and its hint, which may be NULL. */
extern const char *qlog_memory_fit_check(const char **detail, const char **hint);

#endif							/* QLOG_SQL_MEMORY_FIT_H */
