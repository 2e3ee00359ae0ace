/*
 * file_cache.h
 *		Open log files of one process: a small cache of handles over the I/O table.
 *
 * Not shared.  Every process that reads or writes log files has one; a handle stays open until it
 * is the least recently used one of QC_FILES_MAX, so thousands of queues cost no descriptors.
 */
#ifndef QC_DIR_FILE_CACHE_H
#define QC_DIR_FILE_CACHE_H

#include "core/base/error.h"
#include "core/base/io.h"
#include "core/format/logfile.h"

#define QC_FILES_MAX 64

/* One slot of the cache. `used` is the cache's clock at the last access. */
typedef struct QcOpenFile
{
	uint64_t	log;
	uint64_t	file;			/* 0 = free */
	QcHandle	handle;
	bool		writable;
	bool		salted;			/* is `salt` valid? */
	uint64_t	salt;
	uint64_t	used;
} QcOpenFile;

/* The cache of one process, with the facts needed to find log files and derive their salts. */
typedef struct QcFiles
{
	const QcIo *io;
	QcLayout	layout;
	uint64_t	directory_id;	/* if 0, salts are taken from the file headers */
	uint64_t	clock;
	QcOpenFile	open[QC_FILES_MAX];
	bool		seldom_synced;	/* no commit waits for the log that is extended next */
} QcFiles;

extern void qc_files_init(QcFiles *files, const QcIo *io, QcLayout layout);

/*
 * Get the handle of a log file, opening it or reopening it for writing if necessary. The cache
 * owns the handle, and a later call may close it. Return QC_MISSING if the file does not exist.
 */
extern QcStatus qc_files_get(QcFiles *files, uint64_t log, uint64_t file, bool write,
							 QcHandle *handle, QcError *err);

/* Close one file of a log, or all of them if `file` is 0. qc_files_close empties the cache. */
extern void qc_files_forget(QcFiles *files, uint64_t log, uint64_t file);
extern void qc_files_close(QcFiles *files);

/* Get the size of a log file. A caller that is about to write sets `write`, to save a reopen. */
extern QcStatus qc_files_size(QcFiles *files, uint64_t log, uint64_t file, bool write,
							  uint64_t *size, QcError *err);

/*
 * Read exactly len bytes at an offset, or return QC_SHORT if the file ends first. Errors name the
 * file.
 */
extern QcStatus qc_files_read(QcFiles *files, uint64_t log, uint64_t file, uint64_t position,
							  void *buf, size_t len, QcError *err);

/* Return the slot of a file, or NULL if the file is not open. */
extern QcOpenFile *qc_files_slot(QcFiles *files, uint64_t log, uint64_t file);

/*
 * Does the written part end at this offset? It does if the file ends there or a zero record length
 * follows. An I/O error gives false.
 */
extern bool qc_files_ends_at(QcFiles *files, uint64_t log, uint64_t file, uint64_t length);

/*
 * Call this after putting a derived file in place at `path`. If reclaim has deleted the log file
 * meanwhile, nobody else will remove what was derived from it, so it is removed here.
 */
extern void qc_files_drop_orphan(QcFiles *files, uint64_t log, uint64_t file, const char *path);

#endif							/* QC_DIR_FILE_CACHE_H */
