/*
 * report.c
 *		How the parts of qlog_dump report damage and failures, and when they stop printing.
 */
#include "bin/qlog_dump.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

bool
dump_limit_reached(const Dump *dump)
{
	return !dump->options.verify && dump->shown >= dump->options.limit;
}

bool
dump_shows_lines(const Dump *dump)
{
	return !dump->options.quiet && !dump->options.stats && !dump->options.verify;
}

void
dump_fail(Dump *dump, const QcError *err)
{
	char		text[1024];

	qc_error_format(err, text, sizeof(text));
	fprintf(dump->errors, "qlog_dump: %s\n", text);
	dump->failed = true;
}

void
dump_to_be_rebuilt(Dump *dump, const char *type, const DumpFile *file, const QcError *reason)
{
	DumpRow    *row = &dump->row;

	if (dump->options.quiet)
		return;
	dump_row_begin(row, type);
	dump_row_word(row, "path", file->path);
	dump_row_word(row, "state", "to-be-rebuilt");
	dump_row_word(row, "reason", reason->text);
	dump_row_end(row);
}

void
dump_damage(Dump *dump, DumpStats *stats, const char *path, uint64_t position, uint64_t bytes,
			const char *reason)
{
	DumpRow    *row = &dump->row;

	stats->damages++;
	dump_row_begin(row, "damage");
	dump_row_word(row, "path", path);
	if (position != UINT64_MAX)
		dump_row_u64(row, "at", position);
	if (bytes > 0)
		dump_row_u64(row, "bytes", bytes);
	dump_row_word(row, "reason", reason);
	dump_row_end(row);
}

/* Read all of an open file into a new buffer with one spare byte. A failure leaves no buffer. */
static QcStatus
report_read_contents(const QcIo *io, QcHandle handle, const char *path, DumpFile *file, QcError *err)
{
	uint64_t	size;
	size_t		done = 0;
	int			rc = io->size(io->context, handle, &size);

	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not get the size of file");
	file->bytes = size < SIZE_MAX ? malloc((size_t) size + 1) : NULL;
	if (file->bytes == NULL)
		return qc_error_at(err, QC_FULL, path, UINT64_MAX, "out of memory");
	rc = io->read(io->context, handle, file->bytes, (size_t) size, 0, &done);
	if (rc != 0)
	{
		free(file->bytes);
		file->bytes = NULL;
		return qc_error_sys(err, rc, path, "could not read file");
	}
	file->len = done;
	return QC_OK;
}

QcStatus
dump_read_file(Dump *dump, const char *path, DumpFile *file, QcError *err)
{
	const QcIo *io = dump->io;
	QcHandle	handle;
	QcStatus	status;
	int			rc = io->open(io->context, path, 0, &handle);

	*file = (DumpFile)
	{
		.path = path
	};
	if (rc == ENOENT)
		return qc_error_at(err, QC_MISSING, path, UINT64_MAX, "file does not exist");
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not open file");
	status = report_read_contents(io, handle, path, file, err);
	io->close(io->context, handle);
	return status;
}

const char *
dump_kind_name(QcKind kind)
{
	switch (kind)
	{
		case QC_KIND_MESSAGES:
			return "messages";
		case QC_KIND_ENTRY:
			return "entry";
		case QC_KIND_STUB:
			return "stub";
		case QC_KIND_PAD:
			return "pad";
		case QC_KIND_SOLO:
			return "solo";
	}
	return "unknown";
}
