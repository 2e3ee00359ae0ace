/*
 * file.c
 *		Dumping one log file from its header to its end, across any damage.
 *
 * A record is trusted on its checksum alone. If none is found where one should be, there are three
 * cases. Zeros up to the end of the file are space filled in advance. Bytes that no record
 * follows, in this file or a later one, are a torn tail, which recovery cuts off. Anything else is
 * damage.
 *
 * After damage the walk continues where the broken record's length points, if a record is there,
 * and otherwise at the next record found byte by byte. Called by dir.c and run.c.
 */
#include "bin/qlog_dump.h"

#include <string.h>

#include "core/base/assertion.h"
#include "core/dir/salt.h"
#include "core/read/resync.h"

/* A walk over one file, now at offset `at`. See dump_log_file for `later` and `context`. */
typedef struct FileWalk
{
	Dump	   *dump;
	DumpLog    *log;
	const DumpFile *file;
	bool		(*later) (void *context);
	void	   *context;
	uint64_t	at;
} FileWalk;

/* The kinds of content that the walk can find at an offset. */
typedef enum Found
{
	FOUND_RECORD,
	FOUND_END,					/* of the file, to the byte */
	FOUND_ZEROS,				/* up to the end of the file */
	FOUND_BAD
} Found;

static bool
file_all_zero(const uint8_t *bytes, size_t len)
{
	for (size_t i = 0; i < len; i++)
	{
		if (bytes[i] != 0)
			return false;
	}
	return true;
}

/* A QcResyncBytes over a file in memory. */
static QcStatus
file_memory_bytes(void *context, uint64_t position, size_t len, const uint8_t **bytes, QcError *err)
{
	const DumpFile *file = context;

	(void) len;
	(void) err;
	*bytes = file->bytes + position;
	return QC_OK;
}

static QcResync
file_make_resync(const DumpFile *file, uint64_t seq_min)
{
	return (QcResync)
	{
		.end = file->len, .last_seq = seq_min, .salt = file->salt, .bytes = file_memory_bytes,
			.context = (void *) (uintptr_t) file
	};
}

bool
dump_holds_record(const DumpFile *file)
{
	QcResync	resync = file_make_resync(file, 0);
	uint64_t	found;

	return qc_resync_from(&resync, QC_FILE_HEADER_SIZE, &found, NULL) == QC_OK && found != UINT64_MAX;
}

/*
 * Compute the size of the record at an offset, and the salt that would make its checksum correct.
 * Return false if no record fits there.
 */
static bool
file_salt_at(const DumpFile *file, uint64_t at, uint64_t *size, uint64_t *salt)
{
	const uint8_t *bytes = file->bytes + at;

	if (at > file->len || file->len - at < QC_RECORD_HEADER_SIZE ||
		qc_record_peek(bytes, file->len - (size_t) at, size, NULL) != QC_OK || *size > file->len - at)
		return false;
	*salt = qc_load_u64(bytes + 4) ^ qc_digest(bytes + 12, (size_t) *size - 12);
	return true;
}

void
dump_find_salt(const Dump *dump, DumpFile *file, uint64_t log, uint64_t file_id)
{
	uint64_t	derived = log == UINT64_MAX ? 0 : qc_file_salt(dump->directory_id, log, file_id);
	QcFileHeader header;
	bool		readable = qc_file_header_decode(file->bytes, file->len, &header, NULL) == QC_OK;
	uint64_t	begin = readable || file_id != 0 ? QC_FILE_HEADER_SIZE : 0;
	uint64_t	size;
	uint64_t	first;

	file->salt = readable ? header.salt : derived;
	if ((readable && (derived == 0 || header.salt == derived || header.salt == 0)) ||
		!file_salt_at(file, begin, &size, &first))
		return;
	if (derived != 0)
		file->salt = first == 0 || (readable && first == header.salt) ? first : derived;
	else
	{
		uint64_t	second;

		/* Without a derived salt, trust two records that agree, or the only record. */
		if (file->len - (begin + size) < sizeof(uint32_t) ||
			qc_load_u32(file->bytes + begin + size) == 0 ||
			(file_salt_at(file, begin + size, &size, &second) && second == first))
			file->salt = first;
	}
}

/*
 * Classify the bytes at w->at. FOUND_RECORD fills *record and FOUND_BAD fills *reason. An intact
 * record is bad too if its seq is lower than its predecessor's.
 */
static Found
file_classify_bytes(const FileWalk *w, QcRecord *record, QcError *reason)
{
	const uint8_t *bytes = w->file->bytes + w->at;
	size_t		left = w->file->len - (size_t) w->at;
	QcStatus	status;

	qc_assert(w->at <= w->file->len);
	if (left == 0)
		return FOUND_END;
	if (file_all_zero(bytes, left))
		return FOUND_ZEROS;
	status = qc_record_decode_salted(bytes, left, w->file->salt, record, reason);
	if (status == QC_END)
		(void) qc_error_set(reason, QC_DAMAGED, "bytes stand behind the end of the written part");
	else if (status == QC_SHORT)
		(void) qc_error_set(reason, QC_DAMAGED, "record exceeds its file");
	else if (status == QC_OK && record->seq < w->log->last_seq)
		(void) qc_error_set(reason, QC_DAMAGED, "record is of an older entry than the one before it");
	else if (status == QC_OK)
		return FOUND_RECORD;
	return FOUND_BAD;
}

/* Count the bytes from w->at through the last non-zero byte. */
static uint64_t
file_torn_length(const FileWalk *w)
{
	uint64_t	end = w->file->len;

	while (end > w->at && w->file->bytes[end - 1] == 0)
		end--;
	return end - w->at;
}

/* Print the row that says where and how the file's records end. `reason` may be NULL. */
static void
file_print_end(const FileWalk *w, const char *state, uint64_t bytes, const char *reason)
{
	DumpRow    *row = &w->dump->row;

	if (!dump_shows_lines(w->dump))
		return;
	dump_row_begin(row, "end");
	dump_row_u64(row, "at", w->at);
	dump_row_word(row, "state", state);
	if (bytes > 0)
		dump_row_u64(row, "bytes", bytes);
	if (reason != NULL)
		dump_row_word(row, "reason", reason);
	dump_row_end(row);
}

/*
 * Report the bad bytes at w->at. They are a torn tail if no record follows them in the log;
 * otherwise they are damage, and w->at moves past them. Return true if this file has another
 * record.
 */
static bool
file_skip_bad_bytes(FileWalk *w, const QcError *reason)
{
	QcResync	resync = file_make_resync(w->file, w->log->last_seq);
	uint64_t	next;
	bool		more;

	(void) qc_resync_behind(&resync, w->at, &next, NULL);
	if (next == UINT64_MAX)
		next = w->file->len;
	more = next < w->file->len;
	if (!more && (w->later == NULL || !w->later(w->context)))
	{
		w->log->stats.torn = 1;
		file_print_end(w, "torn", file_torn_length(w), reason->text);
		return false;
	}
	dump_damage(w->dump, &w->log->stats, w->file->path, w->at, next - w->at, reason->text);
	w->at = next;
	return more;
}

/* Dump every record from w->at on, until the records end or --limit is reached. */
static void
file_dump_records(FileWalk *w)
{
	QcRecord	record;
	QcError		reason;

	for (;;)
	{
		if (dump_limit_reached(w->dump))
			return;
		switch (file_classify_bytes(w, &record, &reason))
		{
			case FOUND_RECORD:
				dump_record(w->dump, w->log, w->file, w->at, &record);
				w->log->last_seq = record.seq;
				w->at += (uint64_t) record.len + 4;
				break;
			case FOUND_END:
				file_print_end(w, "full", 0, NULL);
				return;
			case FOUND_ZEROS:
				file_print_end(w, "zeros", w->file->len - w->at, NULL);
				return;
			case FOUND_BAD:
				if (!file_skip_bad_bytes(w, &reason))
					return;
				break;
		}
	}
}

/* Print the row that introduces a file. `header` is NULL if the file has no readable header. */
static void
file_print_header(Dump *dump, const DumpFile *file, const QcFileHeader *header)
{
	DumpRow    *row = &dump->row;

	if (!dump_shows_lines(dump))
		return;
	dump_row_begin(row, "file");
	dump_row_word(row, "path", file->path);
	dump_row_u64(row, "size", file->len);
	if (header != NULL)
	{
		dump_row_u64(row, "id", header->file_id);
		if (header->first_seq == QC_FIRST_SEQ_AHEAD)
			dump_row_word(row, "state", "created-ahead");
		else
			dump_row_u64(row, "first_seq", header->first_seq);
	}
	dump_row_end(row);
}

/*
 * Report an invalid header. It is damage if this file or a later one holds a record; otherwise the
 * file's creation was interrupted. Return true if the rest of the file should be walked.
 */
static bool
file_report_bad_header(FileWalk *w, const QcError *reason)
{
	const DumpFile *file = w->file;
	bool		filled = dump_holds_record(file) || (w->later != NULL && w->later(w->context));
	uint64_t	header = file->len < QC_FILE_HEADER_SIZE ? file->len : QC_FILE_HEADER_SIZE;

	if (filled)
	{
		dump_damage(w->dump, &w->log->stats, file->path, 0, header, reason->text);
		return file->len > QC_FILE_HEADER_SIZE;
	}
	w->at = 0;
	if (file_all_zero(file->bytes, file->len))
		file_print_end(w, "zeros", file->len, NULL);
	else
	{
		w->log->stats.torn = 1;
		file_print_end(w, "torn", file_torn_length(w), reason->text);
	}
	return false;
}

uint64_t
dump_log_file(Dump *dump, DumpLog *log, const DumpFile *file, uint64_t file_id,
			  bool (*later) (void *context), void *context)
{
	FileWalk	w = {.dump = dump, .log = log, .file = file, .later = later, .context = context,
		.at = QC_FILE_HEADER_SIZE};
	QcFileHeader header;
	QcError		reason;
	bool		readable = qc_file_header_decode(file->bytes, file->len, &header, &reason) == QC_OK;

	log->stats.files++;
	file_print_header(dump, file, readable ? &header : NULL);
	if (readable && file_id != 0 && header.file_id != file_id)
	{
		readable = false;
		(void) qc_error_set(&reason, QC_DAMAGED, "file header names another file");
	}
	if (readable || file_report_bad_header(&w, &reason))
		file_dump_records(&w);
	return w.at;
}

void
dump_cut_file(Dump *dump, DumpLog *log, const DumpFile *file)
{
	FileWalk	w = {.dump = dump, .log = log, .file = file};

	log->stats.files++;
	file_print_header(dump, file, NULL);
	file_dump_records(&w);
}
