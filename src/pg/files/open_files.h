/*
 * open_files.h
 *		The log files that this process has open, and closing those that reclaim has removed.
 */
#ifndef QLOG_FILES_OPEN_FILES_H
#define QLOG_FILES_OPEN_FILES_H

#include "postgres.h"

#include "pg/files/invalidation.h"

#include "core/dir/file_cache.h"

/* Return this process's cache of open log files, which is set up at first use. */
extern QcFiles *qlog_files(void);

/* Register a function that drops cached contents of a file when the file is forgotten. */
extern void qlog_files_on_forget(QlogForgetFile callback);

/* Close a file and drop its cached contents.  The arguments are those of QlogForgetFile. */
extern void qlog_files_forget(uint64 log, uint64 file);

/*
 * Forget the files that were removed or replaced since the last call.  Hold no lock; never raises.
 */
extern void qlog_files_catch_up(void);

#endif							/* QLOG_FILES_OPEN_FILES_H */
