/*
 * dumped.h
 *		Which log files the running dumps may read (doc/internals/protocol.md, D3).
 *
 * Those are the files that begin at or below `dumped`, the highest cut of these dumps. The callers keep base backups and
 * new dumps out, and hold no lock.
 */
#ifndef QC_SPACE_DUMPED_H
#define QC_SPACE_DUMPED_H

#include "core/dir/file_cache.h"

/* Might a dump read this file, to which nothing is appended any more? */
extern bool qc_dumped_reads(QcFiles *files, uint64_t log, uint64_t file, uint64_t dumped);

/*
 * Delete those files of a dropped queue's log that no dump reads, up to the one with the last record. Set *kept_from to the
 * lowest `dumped` for which the others stay. If no file is read, delete nothing and set 0: the caller then removes the whole log.
 */
extern QcStatus qc_dumped_trim(QcFiles *files, uint64_t log, uint64_t dumped, uint64_t *kept_from, QcError *err);

#endif							/* QC_SPACE_DUMPED_H */
