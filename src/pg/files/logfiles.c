/*
 * logfiles.c
 *		The files of a log (contract in logfiles.h).
 */
#include "pg/files/logfiles.h"

#include <errno.h>

#include "pg/base/report.h"
#include "pg/files/io.h"
#include "pg/files/open_files.h"
#include "core/base/search.h"
#include "pg/shared/shmem.h"

/* The file ids collected so far from a directory. */
typedef struct FileIds
{
	uint64	   *ids;
	uint32		n;
	uint32		max;
	bool		failed;			/* out of memory */
} FileIds;

/*
 * QcNameVisitor that collects the ids of log files. It must not raise, so if memory runs out it
 * sets `failed` and ends the listing.
 */
static bool
logfiles_collect_id(void *context, const char *name, bool is_directory)
{
	FileIds    *files = context;
	uint64		id;

	if (is_directory || !qc_name_parse_file(name, "qlog", &id))
		return true;
	if (files->n == files->max)
	{
		uint32		max = files->max * 2 + 16;
		uint64	   *ids = palloc_extended(max * sizeof(uint64), MCXT_ALLOC_NO_OOM);

		files->failed = ids == NULL;
		if (files->failed)
			return false;
		if (files->ids != NULL)
		{
			memcpy(ids, files->ids, files->n * sizeof(uint64));
			pfree(files->ids);
		}
		files->ids = ids;
		files->max = max;
	}
	files->ids[files->n++] = id;
	return true;
}

uint64 *
qlog_log_files(uint64 log, uint32 *n)
{
	const QcIo *io = qlog_io();
	FileIds		files = {0};
	char		path[QC_PATH_MAX];
	QcError		err;
	int			rc;

	qc_path_log(path, qlog_files()->layout, log);
	rc = io->list(io->context, path, logfiles_collect_id, &files);
	if (files.failed)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	if (rc != 0 && rc != ENOENT)
	{
		(void) qc_error_sys(&err, rc, path, "could not list directory");
		qlog_report(ERROR, &err, "could not list the files of a log");
	}
	*n = rc == 0 ? files.n : 0;
	if (*n > 0)
		qsort(files.ids, *n, sizeof(uint64), qc_compare_u64);
	return files.ids;
}
