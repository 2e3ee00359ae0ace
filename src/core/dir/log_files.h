/*
 * log_files.h
 *		The files of a log: created, zero-filled and removed.
 *
 * All functions do I/O, so the caller must not hold the state lock. core/state/log.h decides how
 * much room a log needs.
 */
#ifndef QC_DIR_LOG_FILES_H
#define QC_DIR_LOG_FILES_H

#include "core/dir/file_cache.h"

#define QC_EXTEND_MIN	65536

#define QC_EXTEND_MAX	(16u * 1024 * 1024)

/* What somebody has to zero-fill before a credit can be given. */
typedef struct QcExtend
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	from;			/* 0 with create */
	uint64_t	to;
	uint64_t	least;			/* the smallest `to` that the credit needs, 0 = made ahead of need */
	bool		create;
} QcExtend;

/* Zero-fill and sync (and create) as told; no lock held.	What was done of it is undone as far as possible when it fails. */
extern QcStatus qc_log_extend_io(QcFiles *files, const QcExtend *extend, QcError *err);

/*
 * Rename the directories to *.dead, sync their parents, unlink their files.	 No lock.  What fails is left, an unknown directory,
 * which the next start retires; the first failure is reported.
 */
extern QcStatus qc_log_remove_files(QcFiles *files, const uint64_t *logs, uint32_t n, QcError *err);

/* Make the directory of a log, and those above it, synced; *existed = it was there. */
extern QcStatus qc_log_make_directory(QcFiles *files, uint64_t log, bool *existed, QcError *err);

/*
 * Make the directory of a new log with its first file (header, `allocated` zero-filled bytes), all of
 * it synced.  What an earlier unfinished attempt left is renamed to *.dead.
 */
extern QcStatus qc_log_create_files(QcFiles *files, uint64_t log, uint64_t allocated, QcError *err);

#endif							/* QC_DIR_LOG_FILES_H */
