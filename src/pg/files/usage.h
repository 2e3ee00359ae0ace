/*
 * usage.h
 *		The disk blocks of qlog's directories, as du counts them, summed by kind of file and by log.
 *
 * The walk reads only directories and inodes, and takes no lock. A file that is removed meanwhile
 * is left out. Symbolic links below a directory are not followed.
 */
#ifndef QLOG_FILES_USAGE_H
#define QLOG_FILES_USAGE_H

#include "postgres.h"

#define QLOG_USAGE_NO_LOG	PG_UINT64_MAX

/* The files of one kind that belong to one log, or to none. */
typedef struct QlogUsage
{
	uint64		log;			/* or QLOG_USAGE_NO_LOG */
	const char *kind;			/* as the view qlog_disk_usage names it */
	int64		files;
	int64		bytes;
} QlogUsage;

/*
 * Walk the data directory and its sites. Returns a palloc'd array of *n sums, sorted by log and kind.
 * Unless `logs` is NULL, the directories of the logs that are not in this sorted array are left out.
 */
extern QlogUsage *qlog_usage_measure(const uint64 *logs, uint32 nlogs, uint32 *n);

#endif							/* QLOG_FILES_USAGE_H */
