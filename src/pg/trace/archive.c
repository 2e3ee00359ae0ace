/*
 * archive.c
 *		Appending to the trace files, deleting them and scanning them (archive.h).
 *
 * A file takes at most an eighth of the allowed bytes and of the allowed time, so deleting the
 * oldest file gives up only a small part of the traces.
 */
#include "pg/trace/archive.h"

#include <sys/stat.h>

#include "miscadmin.h"
#include "nodes/pg_list.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/disk.h"
#include "pg/files/io.h"

#include "core/base/search.h"
#include "core/format/logfile.h"

#define DIRECTORY	"traces"
#define SHARES		8
#define MB			UINT64CONST(1048576)
#define FILE_MAX	(16 * MB)
#define LIST_STEP	256

static uint64 own_file;			/* the file that this process may continue, or 0 */
static int64 own_since;			/* monotonic time of its creation */

/* Room for one block, packed and unpacked. */
static uint8 packed[QC_TRACE_BLOCK_MAX];
static uint8 raw[QC_TRACE_RAW_MAX];

/* Return the path of a file. It is valid until the next call. */
static const char *
archive_path(uint64 number)
{
	static char path[QC_PATH_MAX];

	snprintf(path, sizeof(path), DIRECTORY "/r%08llu.qtrc", (unsigned long long) number);
	return path;
}

static uint64
archive_file_limit(void)
{
	return Min(qlog_trace_max_size * MB / SHARES, FILE_MAX);
}

/* QcNameVisitor: add a trace file to the list. */
static bool
archive_note_file(void *context, const char *name, bool is_directory)
{
	QlogTraceFiles *list = context;
	char		full[MAXPGPATH];
	struct stat st;
	uint64_t	number;

	snprintf(full, sizeof(full), "%s/" DIRECTORY "/%s", qlog_directory(), name);
	if (is_directory || !qc_name_parse_file(name, "qtrc", &number) || stat(full, &st) != 0)
		return true;
	list->files[list->n++] = (QlogTraceFile) {number, st.st_size, (st.st_mtime + 1) * USECS_PER_SEC};
	list->bytes += st.st_size;
	if (list->n % LIST_STEP == 0)
		list->files = repalloc(list->files, (list->n + LIST_STEP) * sizeof(QlogTraceFile));
	return true;
}

QcStatus
qlog_archive_list(QlogTraceFiles *list, QcError *err)
{
	const QcIo *io = qlog_io();
	int			rc;

	*list = (QlogTraceFiles) {.files = palloc(LIST_STEP * sizeof(QlogTraceFile))};
	rc = io->list(io->context, DIRECTORY, archive_note_file, list);
	if (rc != 0 && rc != ENOENT)
		return qc_error_sys(err, rc, DIRECTORY, "could not list directory");
	qsort(list->files, list->n, sizeof(QlogTraceFile), qc_compare_u64);
	return QC_OK;
}

/* Delete old files until `room` more bytes fit. *left counts the remaining files. */
static QcStatus
archive_make_room(const QlogTraceFiles *list, uint64 room, uint32 *left, QcError *err)
{
	const QcIo *io = qlog_io();
	int64		oldest = qlog_now() - qlog_trace_retention * USECS_PER_SEC;
	uint64		bytes = list->bytes + room;

	*left = list->n;
	for (const QlogTraceFile *file = list->files; file < list->files + list->n; file++)
	{
		int			rc;

		if (bytes <= qlog_trace_max_size * MB && file->changed_at >= oldest)
			continue;
		rc = io->unlink(io->context, archive_path(file->number));
		if (rc != 0 && rc != ENOENT)
			return qc_error_sys(err, rc, archive_path(file->number), "could not remove file");
		if (file->number == own_file)
			own_file = 0;
		bytes -= file->bytes;
		--*left;
	}
	return QC_OK;
}

QcStatus
qlog_archive_prune(uint32 *left, QcError *err)
{
	uint64		written = qlog_trace_buffer_figures().mark.bytes;
	uint64		limit = archive_file_limit();
	QlogTraceFiles list;
	QcStatus	status = qlog_archive_list(&list, err);

	return status != QC_OK ? status : archive_make_room(&list, limit - Min(written, limit), left, err);
}

/*
 * Make room for a whole file, and move the mark to its start. The mark moves before the file
 * exists, so a reader that finds no mark has listed only files of earlier runs.
 */
static QcStatus
archive_begin_file(QlogTraceMark *mark, QcError *err)
{
	const QcIo *io = qlog_io();
	QlogTraceFiles list;
	uint32		left;

	if (qlog_archive_list(&list, err) != QC_OK ||
		archive_make_room(&list, archive_file_limit(), &left, err) != QC_OK)
		return err->code;
	if (list.n > 0)
		mark->file = Max(mark->file, list.files[list.n - 1].number);
	else
		(void) io->make_directory(io->context, DIRECTORY);
	*mark = (QlogTraceMark) {mark->file + 1, 0};
	qlog_trace_buffer_advance(0, 0, *mark);
	own_since = qlog_monotonic();
	return QC_OK;
}

/* Append the packed block at the mark, or to a new file, and move *mark behind it. */
static QcStatus
archive_append(QlogTraceMark *mark, Size size, QcError *err)
{
	const QcIo *io = qlog_io();
	QcIoSlice	slice = {packed, size};
	QcHandle	handle;
	int			rc;
	bool		fresh = own_file == 0 || own_file != mark->file || mark->bytes + size > archive_file_limit() ||
		qlog_monotonic() - own_since > qlog_trace_retention * USECS_PER_SEC / SHARES;

	own_file = 0;
	if (fresh && archive_begin_file(mark, err) != QC_OK)
		return err->code;
	rc = io->open(io->context, archive_path(mark->file), QC_OPEN_WRITE | (fresh ? QC_OPEN_CREATE : 0), &handle);
	if (rc == ENOENT && !fresh)
		return archive_append(mark, size, err); /* an administrator has deleted the file */
	if (rc == 0)
	{
		rc = io->write(io->context, handle, &slice, 1, mark->bytes);
		io->close(io->context, handle);
		if (rc != 0 && fresh)
			(void) io->unlink(io->context, archive_path(mark->file));
	}

	/* The error names no file, so that it stays the same and is logged only once. */
	if (rc != 0)
		return qc_error_sys(err, rc, DIRECTORY, "could not write a file");
	own_file = mark->file;
	mark->bytes += size;
	return QC_OK;
}

QcStatus
qlog_archive_write(QcError *err)
{
	QlogTraceMark mark = qlog_trace_buffer_figures().mark;
	size_t		len = qlog_trace_buffer_peek(raw, sizeof(raw));
	uint32		nevents;
	Size		size = qc_trace_block_put(packed, raw, &len, &nevents);
	bool		entitled = qlog_disk_entitle(false);
	bool		skip = qlog_disk_short();
	QcStatus	status = skip ? QC_OK : archive_append(&mark, size, err);

	(void) qlog_disk_entitle(entitled);
	qlog_trace_buffer_advance(len, skip || status != QC_OK ? nevents : 0, mark);
	return status;
}

static void
archive_raise(const QlogTraceFile *file, int rc)
{
	QcError		err;

	(void) qc_error_sys(&err, rc, archive_path(file->number), "could not read file");
	qlog_report(ERROR, &err, "could not read traces");
}

/* Read up to `len` bytes into `packed`, and return their number. */
static Size
archive_read(const QlogTraceFile *file, QcHandle handle, uint64 at, Size len)
{
	const QcIo *io = qlog_io();
	size_t		done;
	int			rc = io->read(io->context, handle, packed, len, at, &done);

	if (rc != 0)
		archive_raise(file, rc);
	return done;
}

/*
 * If the block at this place is wanted, visit it, or add the place to *later if that is given.
 * Returns the place of the next block.
 */
static uint64
archive_scan_block(const QlogTraceFile *file, QcHandle handle, uint64 at, const QlogTraceScan *scan,
				   List **later)
{
	uint64		end = file->bytes;
	QcTraceBlock block;
	QcStatus	status;
	QcError		err;

	CHECK_FOR_INTERRUPTS();
	if (archive_read(file, handle, at, QC_TRACE_HEADER_SIZE + QC_TRACE_FILTER_MAX) < QC_TRACE_HEADER_SIZE)
		return end;
	status = qc_trace_block_get(packed, &block, &err);
	if (status == QC_OK)
	{
		end = at + QC_TRACE_HEADER_SIZE + block.filter_len + block.body_len;
		if (end > file->bytes || !scan->wants(scan->context, &block, packed + QC_TRACE_HEADER_SIZE))
			return end;
		if (later != NULL)
			*later = lappend_int(*later, (int) at);
		if (later != NULL || archive_read(file, handle, end - block.body_len, block.body_len) < block.body_len)
			return end;
		status = qc_trace_block_unpack(&block, packed, raw, &err);
	}
	if (status == QC_OK)
		scan->visit(scan->context, raw, block.raw_len);
	else if (status != QC_END)
		ereport(WARNING,
				(errcode(qlog_sqlstate(status)),
				 errmsg("skipped unreadable traces"),
				 errdetail("File \"%s\", byte " UINT64_FORMAT ": %s.", archive_path(file->number), at, err.text),
				 errhint("No message is affected. The file may be deleted at any time.")));
	return end;
}

/* Blocks can only be found from the front, so a backward scan first notes their places. */
static void
archive_scan_blocks(const QlogTraceFile *file, QcHandle handle, const QlogTraceScan *scan)
{
	List	   *later = NIL;

	for (uint64 at = 0; at < Min(file->bytes, FILE_MAX);)
		at = archive_scan_block(file, handle, at, scan, scan->backward ? &later : NULL);
	for (int i = list_length(later); i-- > 0;)
		(void) archive_scan_block(file, handle, list_nth_int(later, i), scan, NULL);
	list_free(later);
}

void
qlog_archive_scan(const QlogTraceFile *file, const QlogTraceScan *scan)
{
	const QcIo *io = qlog_io();
	QcHandle	handle;
	int			rc = io->open(io->context, archive_path(file->number), 0, &handle);

	if (rc == ENOENT)
		return;
	if (rc != 0)
		archive_raise(file, rc);
	PG_TRY();
	{
		archive_scan_blocks(file, handle, scan);
	}
	PG_FINALLY();
	{
		io->close(io->context, handle);
	}
	PG_END_TRY();
}
