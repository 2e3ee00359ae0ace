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

/* The size of a new queue's first file. It is small because each start reads its zeros. */
#define QC_FIRST_FILE_SIZE 16384

/* The bytes [from, to) of a log file that must be zero-filled before a credit can be given. */
typedef struct QcExtend
{
	uint64_t	log;
	uint64_t	file;
	uint64_t	from;			/* 0 with create */
	uint64_t	to;
	uint64_t	least;			/* the smallest `to` that the credit needs, or 0 if none waits */
	bool		create;
} QcExtend;

/*
 * Create or extend the file, so that the range reads as zeros. A new file is synced, but a crash
 * may undo an extension (doc/internals/protocol.md, C26). A failure is undone as far as possible.
 */
extern QcStatus qc_log_extend_io(QcFiles *files, const QcExtend *extend, QcError *err);

/*
 * Remove whole logs: rename their directories to *.dead, sync the parents, then unlink the files.
 * The first failure is reported. A directory that remains is unknown to the state, so the next
 * start retires it.
 */
extern QcStatus qc_log_remove_files(QcFiles *files, const uint64_t *logs, uint32_t n, QcError *err);

/* Create a log's directory and its parents durably. *existed is set if it was already there. */
extern QcStatus qc_log_make_directory(QcFiles *files, uint64_t log, bool *existed, QcError *err);

/*
 * Durably create the directory of a new log and its first file, zero-filled to `allocated` bytes.
 * A directory left by an unfinished attempt is renamed to *.dead first.
 */
extern QcStatus qc_log_create_files(QcFiles *files, uint64_t log, uint64_t allocated, QcError *err);

#endif							/* QC_DIR_LOG_FILES_H */
