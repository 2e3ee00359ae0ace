/*
 * run_file.h
 *		One run of dedup ids: a file of QcRunPage, in the machine's byte order.
 *
 * The cells ascend by key. Keys are as good as random, so the file needs no index: the prefix of a
 * key gives its *home* page. A cell is in its home page, or in a later one if all between are full.
 * The checksum of a page covers the run's id and the page's number too.
 *
 * The *sieve* comes before the homes. It is a Bloom filter of 12 bits a key, in pages that go by
 * prefix too. A false hit of the filter in memory thus reads a fiftieth of each run, which the kernel
 * keeps cached, and hardly ever waits for the disk.
 *
 * These functions are called without the state lock.
 */
#ifndef QC_DEDUP_RUN_FILE_H
#define QC_DEDUP_RUN_FILE_H

#include <string.h>

#include "core/base/io.h"
#include "core/dir/dir.h"
#include "core/state/dedup.h"

#define QC_PREFIX_END	(UINT64_C(1) << 32)
#define QC_RUN_FILL		14		/* cells that a home page gets on average */

/* A growing array of cells, which begins as zeros. The caller frees `at`. */
typedef struct QcDedupCells
{
	QcDedupCell *at;
	uint32_t	count;
	uint32_t	cap;
} QcDedupCells;

/* A process's access to the runs. The fields from `nopen` on begin as zeros. */
typedef struct QcDedupFiles
{
	QcState    *st;
	const QcIo *io;
	void		(*lock) (void *context, bool take); /* exclusively; NULL if the state is not shared */
	void	   *context;

	/* Does what qc_dedup_reread does. Without it, damaged runs are not mended. */
	QcStatus	(*reread) (struct QcDedupFiles *files, uint64_t from, uint64_t end, int64_t now, QcDedupCells *cells,
						   QcError *err);
	uint64_t	backup_mark;	/* a running base backup can use the runs up to this seq; else 0 */
	uint32_t	nopen;
	uint64_t	ids[QC_RUNS_MAX];
	QcHandle	handles[QC_RUNS_MAX];
} QcDedupFiles;

/* Is this the path of a run? */
static inline bool
qc_dedup_is_path(const char *path)
{
	return strncmp(path, QC_DEDUP_NAME "/", sizeof(QC_DEDUP_NAME)) == 0;
}

/* The number of pages of a run's sieve. */
static inline uint32_t
qc_run_sieves(const QcDedupRun *dedup_run)
{
	return dedup_run->homes / 48 + 1;
}

static inline void
qc_dedup_lock(QcDedupFiles *files, bool take)
{
	if (files->lock != NULL)
		files->lock(files->context, take);
}

/* Close the runs that were read. An open one keeps its disk space after it is removed. */
extern void qc_dedup_close(QcDedupFiles *files);

extern void qc_run_path(char path[QC_PATH_MAX], uint64_t id);

/*
 * Append the cells with prefixes in [from, end) to *cells. Returns QC_MISSING if the file is gone,
 * and QC_DAMAGED if a page is wrong.
 */
extern QcStatus qc_run_read(QcDedupFiles *files, const QcDedupRun *run, uint64_t from, uint64_t end,
							QcDedupCells *cells, QcError *err);

/* The same for the prefix of one key, unless the sieve rules the key out. */
extern QcStatus qc_run_search(QcDedupFiles *files, const QcDedupRun *run, QcDedupKey key, QcDedupCells *cells,
							  QcError *err);

/* Does the file exist, with the right size? */
extern bool qc_run_exists(QcDedupFiles *files, const QcDedupRun *run);

/* Create the file of a run for about `cells` cells. The writer must have the run's id. */
extern QcStatus qc_run_begin(QcDedupFiles *files, QcRunWriter *writer, uint64_t cells, QcError *err);

/* Append sorted cells and sync the file. `last` completes it. After an error the file is of no use. */
extern QcStatus qc_run_write(QcDedupFiles *files, QcRunWriter *writer, const QcDedupCells *cells, bool last,
							 QcError *err);

#endif							/* QC_DEDUP_RUN_FILE_H */
