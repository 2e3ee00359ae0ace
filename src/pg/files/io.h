/*
 * io.h
 *		The core's I/O table (core/base/io.h) over PostgreSQL's fd.c.
 *
 * Handles are virtual file descriptors, so any number of queues fits within max_files_per_process.
 * They belong to the process, not to a transaction. fsync = off is honoured. The callbacks raise
 * no errors: they return errno values, which the caller interprets.
 *
 * The one exception is a failed sync of a file or directory while qlog is in service. As in
 * PostgreSQL (data_sync_retry), that is a PANIC: the kernel may have dropped pages of other
 * processes, whose own syncs would then succeed. During recovery a failed sync only fails that
 * attempt, and the next attempt reads from the disk again (qlog_io_drop_cached).
 */
#ifndef QLOG_FILES_IO_H
#define QLOG_FILES_IO_H

#include "postgres.h"

#include "core/base/io.h"

/* Return the table rooted at qlog.data_directory. It also reaches the sites (core/dir/site.h). */
extern const QcIo *qlog_io(void);

/*
 * Lock the file LOCK in the data directory for the life of this process. The directory must exist.
 * Returns 0, EAGAIN if another server holds the lock, or an errno value.
 */
extern int	qlog_io_lock(void);

/*
 * The same for the sites, once qc_dir_open has verified that they belong to this directory. On
 * failure, *which is the path of the site.
 */
extern int	qlog_io_lock_sites(const char **which);

/*
 * Ask the kernel to drop the clean cached pages of a file; dirty pages stay. After a failed sync,
 * clean pages may hold bytes that never reached the disk, so recovery does this before it reads a
 * file.
 */
extern void qlog_io_drop_cached(int fd);

/* The same for a handle of the I/O table. */
extern void qlog_io_drop_handle(QcHandle handle);

/* Sync a file that qlog can do without, so that a failure is no PANIC. Returns 0 or an errno value. */
extern int	qlog_io_sync_expendable(QcHandle handle);

/* Ask the kernel to begin storing the dirty pages of a file. This makes nothing durable. */
extern void qlog_io_writeback(QcHandle handle);

/* Recovery sets this while it opens only files that it has read before. Their pages then stay. */
extern bool qlog_io_rereading;

/* A small read sets this if it takes so long that it has probably waited for the disk. Whoever asks clears it first. */
extern bool qlog_io_has_waited;

/* Ask the kernel to read a range of a file in the background. */
extern void qlog_io_prefetch(QcHandle handle, uint64_t position, uint64_t len);

/* Open a directory by its absolute path, to keep it open. Returns -1 and sets errno on failure. */
extern int	qlog_io_open_directory(const char *full);

/* Sync a directory by its absolute path.  0 or an errno value. */
extern int	qlog_io_sync_absolute(const char *full);

#endif							/* QLOG_FILES_IO_H */
