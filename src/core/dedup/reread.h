/*
 * reread.h
 *		Reading the cells of a range of prefixes from the logs, in the place of a damaged run.
 *
 * A call passes over all dedup ids that may count, while the server runs. A start reads the lingering
 * ones in the same way. Both take the state lock through QcDedupFiles, and rouse no partition.
 */
#ifndef QC_DEDUP_REREAD_H
#define QC_DEDUP_REREAD_H

#include "core/dedup/run_file.h"
#include "core/dir/file_cache.h"

/* Bring the entries up to seq into the log files. Returns false after an error. */
typedef bool (*QcWriteLogs) (uint64_t seq, QcError *err);

/*
 * Append the cells with prefixes in [from, end) that are not void, those of one key in the order of
 * their pushes. A log record that cannot be read is an error. Unless `go_on` is NULL, it is asked
 * before each file, and false gives QC_INTERRUPTED.
 */
extern QcStatus qc_dedup_reread(QcDedupFiles *files, QcFiles *logs, QcWriteLogs write_logs, bool (*go_on) (void),
								uint64_t from, uint64_t end, int64_t now, QcDedupCells *cells, QcError *err);

/*
 * Append the cells of one file that are not void, from the records that were made in [since, before). After an
 * error, these are the cells up to the damage. Only for a start, when nobody writes the log.
 */
extern QcStatus qc_dedup_reread_file(QcDedupFiles *files, QcFiles *logs, const QcLog *log, uint64_t file, int64_t since,
									 int64_t before, int64_t now, QcDedupCells *cells, QcError *err);

/* Of a log's n files, find the index of the last that was begun before `since`, or 0. No earlier one matters. */
extern uint32_t qc_dedup_first_file(const QcState *st, QcFiles *logs, uint64_t log, const uint64_t *ids, uint32_t n,
									int64_t since, int64_t now);

#endif							/* QC_DEDUP_REREAD_H */
