/*
 * remove.h
 *		Deleting closed log files, and the leftovers of interrupted work.
 *
 * First the log file is renamed to *.dead and the derived files are unlinked. After a sync of the
 * directory, it is truncated and unlinked. So a crash leaves the file whole, gone, or as leftovers
 * that the next start or pass sweeps away. Truncation frees the space at once, even if a reader
 * has the file open; that reader gets a short read and searches again.
 *
 * No lock is needed. The caller, reclaim, ensures that no record is needed and that no base backup
 * runs.
 */
#ifndef QC_SPACE_REMOVE_H
#define QC_SPACE_REMOVE_H

#include "core/dir/file_cache.h"

/* Called after each step, for tests that kill the server there. May be NULL. */
typedef void (*QcStepHook) (void *context, const char *step);

/* Delete n files of one log, given in ascending order. A missing file is not an error. */
extern QcStatus qc_remove_files(QcFiles *files, uint64_t log, const uint64_t *ids, uint32_t n,
								QcStepHook step, void *step_context, QcError *err);

/*
 * Remove *.dead files, unpublished rewrites (r*.qlog.tmp), and derived files numbered below
 * `below` whose log file is gone. In a running server, only the process that rewrites files may
 * call this.
 */
extern QcStatus qc_remove_leftovers(QcFiles *files, uint64_t log, uint64_t below, QcError *err);

#endif							/* QC_SPACE_REMOVE_H */
