/*
 * dumped.c
 *		Judging a file by its first record (dumped.h).
 */
#include "core/space/dumped.h"

#include <stdlib.h>

#include "core/dir/dir.h"
#include "core/read/scan.h"
#include "core/space/remove.h"

/* Set the seq at which a file begins, or return false if the log has no record from there on. In doubt it begins at 1. */
static bool
dumped_first_seq(QcFiles *files, uint64_t log, uint64_t file, uint64_t *seq)
{
	QcScan		scan;
	QcStatus	status;
	bool		is_empty;

	*seq = 1;
	if (qc_scan_begin(&scan, files, log, file, QC_FILE_HEADER_SIZE, NULL) != QC_OK)
		return true;
	status = qc_scan_next(&scan, NULL);
	if (status == QC_OK)
		*seq = scan.record.seq;
	is_empty = status == QC_END && scan.end == QC_SCAN_CLEAN;
	qc_scan_end(&scan);
	return !is_empty;
}

bool
qc_dumped_reads(QcFiles *files, uint64_t log, uint64_t file, uint64_t dumped)
{
	uint64_t	first;

	return dumped != 0 && dumped_first_seq(files, log, file, &first) && first <= dumped;
}

QcStatus
qc_dumped_trim(QcFiles *files, uint64_t log, uint64_t dumped, uint64_t *kept_from, QcError *err)
{
	uint64_t   *ids;
	uint32_t	n;
	uint32_t	nkept;
	uint32_t	newest = 0;
	uint64_t	first = 0;
	QcStatus	status;

	*kept_from = 0;
	if (dumped == 0)
		return QC_OK;
	status = qc_dir_files(files->io, files->layout, log, &ids, &n, err);

	/* A start from a snapshot can bring back a log whose directory is gone. */
	if (status == QC_MISSING)
		return QC_OK;
	if (status != QC_OK)
	{
		*kept_from = 1;
		return status;
	}
	for (nkept = n; nkept > 0; nkept--)
	{
		if (!dumped_first_seq(files, log, ids[nkept - 1], &first))
			continue;
		if (newest == 0)
			newest = nkept - 1;
		if (first <= dumped)
			break;
	}
	if (nkept > 0)
		*kept_from = first;

	/* A snapshot may still have this log, and a start from there would miss its last file. */
	if (nkept > 0 && nkept < newest)
		status = qc_remove_files(files, log, ids + nkept, newest - nkept, NULL, NULL, err);
	free(ids);
	return status;
}
