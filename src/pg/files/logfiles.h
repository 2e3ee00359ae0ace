/*
 * logfiles.h
 *		The files of a log, as its directory has them.
 *
 * Callers: pg/sql/files.c, pg/damage/verify.c, pg/worker/scrub.c.
 */
#ifndef QLOG_FILES_LOGFILES_H
#define QLOG_FILES_LOGFILES_H

#include "postgres.h"

/*
 * Return the ids of a log's files in ascending order, palloc'ed. *n is 0 if the log no longer
 * exists. Raises 53200, or 58030 if the directory cannot be read.
 */
extern uint64 *qlog_log_files(uint64 log, uint32 *n);

#endif							/* QLOG_FILES_LOGFILES_H */
