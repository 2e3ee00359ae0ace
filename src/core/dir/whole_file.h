/*
 * whole_file.h
 *		Small files that are read whole, and replaced so that a crash leaves the old or the new one.
 */
#ifndef QC_DIR_WHOLE_FILE_H
#define QC_DIR_WHOLE_FILE_H

#include "core/base/error.h"
#include "core/base/io.h"

/* Sync the directory that holds the path. */
extern QcStatus qc_dir_sync_parent(const QcIo *io, const char *path, QcError *err);

/* Write and sync a file that no reader knows yet. */
extern QcStatus qc_dir_write_new(const QcIo *io, const char *path, const void *bytes, size_t len, QcError *err);

/* Rename a file and sync its directory. */
extern QcStatus qc_dir_rename(const QcIo *io, const char *from, const char *to, QcError *err);

/* Replace a file atomically: write and sync *.tmp, rename it, and sync the directory. */
extern QcStatus qc_dir_write_file(const QcIo *io, const char *path, const void *bytes, size_t len,
								  QcError *err);

/* Read a whole file. Return QC_MISSING if it does not exist, or QC_LIMIT if it exceeds cap. */
extern QcStatus qc_dir_read_file(const QcIo *io, const char *path, void *buf, size_t cap, size_t *len,
								 QcError *err);

#endif							/* QC_DIR_WHOLE_FILE_H */
