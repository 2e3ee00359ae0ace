/*
 * archive.h
 *		The files of trace events, in the directory "traces".
 *
 * Only the process with the sweeper's duty writes and deletes files. Any backend reads them,
 * without a lock: a file that disappears meanwhile counts as empty.
 */
#ifndef QLOG_TRACE_ARCHIVE_H
#define QLOG_TRACE_ARCHIVE_H

#include "pg/trace/buffer.h"

#include "core/format/trace.h"

/* One file, as the directory showed it. */
typedef struct QlogTraceFile
{
	uint64		number;
	uint64		bytes;
	int64		changed_at;		/* microseconds since the Unix epoch, rounded up to a second */
} QlogTraceFile;

/* All files, oldest first. The array is palloc'ed. */
typedef struct QlogTraceFiles
{
	QlogTraceFile *files;
	uint32		n;
	uint64		bytes;
} QlogTraceFiles;

/* The callbacks of a scan. Both may raise. */
typedef struct QlogTraceScan
{
	bool		(*wants) (void *context, const QcTraceBlock *block, const uint8 *filter);
	void		(*visit) (void *context, const uint8 *events, Size len);
	void	   *context;
	bool		backward;		/* visit the newest block first; `wants` is then asked twice */
} QlogTraceScan;

/* List the files. A missing directory is empty. */
extern QcStatus qlog_archive_list(QlogTraceFiles *list, QcError *err);

/*
 * Move one block from the ring, which must not be empty, into a file. The events are dropped if
 * that fails, and also while the disk is so full that pushes are refused.
 */
extern QcStatus qlog_archive_write(QcError *err);

/* Delete the files beyond qlog.trace_retention and qlog.trace_max_size. *left counts the others. */
extern QcStatus qlog_archive_prune(uint32 *left, QcError *err);

/*
 * Visit the wanted blocks among the first file->bytes of a file. Damaged blocks are skipped with a
 * WARNING, and a torn tail silently. Raises 58030 on an I/O error.
 */
extern void qlog_archive_scan(const QlogTraceFile *file, const QlogTraceScan *scan);

#endif							/* QLOG_TRACE_ARCHIVE_H */
