/*
 * stash_segments.c
 *		The segments of the stash, into which redo copies qlog's WAL records.
 */
#include "core/dir/stash_segments.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/base/assertion.h"
#include "core/base/search.h"
#include "core/dir/whole_file.h"

/* ---- names ---- */

/* The segments found so far in the directory. */
typedef struct SegmentList
{
	uint64_t   *names;
	uint32_t	count;
	uint32_t	cap;
	QcStatus	status;
} SegmentList;

void
qc_stash_path(char path[QC_PATH_MAX], uint64_t segment)
{
	(void) snprintf(path, QC_PATH_MAX, QC_STASH_DIRECTORY "/" QC_STASH_PREFIX "%016" PRIX64, segment);
}

/* A QcNameVisitor that collects the names that qc_stash_path makes, and no others. */
static bool
segments_visit(void *context, const char *name, bool is_directory)
{
	SegmentList *list = context;
	char		path[QC_PATH_MAX];
	uint64_t	segment;

	qc_assert(list->status == QC_OK);
	if (is_directory || strncmp(name, QC_STASH_PREFIX, strlen(QC_STASH_PREFIX)) != 0)
		return true;
	segment = strtoull(name + strlen(QC_STASH_PREFIX), NULL, 16);
	qc_stash_path(path, segment);
	if (strcmp(path + sizeof(QC_STASH_DIRECTORY), name) != 0)
		return true;
	list->status = qc_array_grow(&list->names, &list->cap, list->count + 1, sizeof(uint64_t), NULL);
	if (list->status == QC_OK)
		list->names[list->count++] = segment;
	return list->status == QC_OK;
}

QcStatus
qc_stash_list(const QcIo *io, uint64_t **segments, uint32_t *n, QcError *err)
{
	SegmentList list = {0};
	int			rc = io->list(io->context, QC_STASH_DIRECTORY, segments_visit, &list);

	if (list.count > 1)
		qsort(list.names, list.count, sizeof(uint64_t), qc_compare_u64);
	*segments = list.names;
	*n = list.count;
	if (rc != 0 && rc != ENOENT)
		return qc_error_sys(err, rc, QC_STASH_DIRECTORY, "could not list directory");
	return list.status == QC_OK ? QC_OK : qc_error_no_memory(err);
}

QcStatus
qc_stash_bytes(const QcIo *io, uint64_t *bytes, QcError *err)
{
	uint64_t   *segments;
	uint32_t	n;
	QcStatus	status = qc_stash_list(io, &segments, &n, err);

	*bytes = 0;
	for (uint32_t i = 0; i < n; i++)
	{
		char		path[QC_PATH_MAX];
		QcHandle	handle;
		uint64_t	size;

		qc_stash_path(path, segments[i]);
		if (io->open(io->context, path, 0, &handle) != 0)
			continue;
		if (io->size(io->context, handle, &size) == 0)
			*bytes += size;
		io->close(io->context, handle);
	}
	free(segments);
	return status;
}

QcStatus
qc_stash_remove(const QcIo *io, uint64_t from, uint64_t to, bool keep, QcError *err)
{
	char		path[QC_PATH_MAX] = "";
	uint64_t   *segments;
	uint32_t	n;
	QcStatus	status = qc_stash_list(io, &segments, &n, err);

	qc_assert(from <= to);
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
	{
		char		aside[QC_PATH_MAX + 8];
		int			rc;

		if (segments[i] < from || segments[i] >= to)
			continue;
		qc_stash_path(path, segments[i]);
		(void) snprintf(aside, sizeof(aside), "%s.damaged", path);
		rc = keep ? io->rename(io->context, path, aside) : io->unlink(io->context, path);
		if (rc != 0)
			status = qc_error_sys(err, rc, path, "could not remove file");
	}
	free(segments);
	return status == QC_OK && path[0] != '\0' ? qc_dir_sync_parent(io, path, err) : status;
}

/* ---- reading ---- */

static void
segments_enter(QcStashReader *reader, uint64_t segment)
{
	qc_assert(segment > reader->segment);
	reader->segment = segment;
	reader->at = reader->len = 0;
	qc_stash_path(reader->path, segment);
}

/* Read the header again, and everything from reader->at on. Returns 0 or an errno. */
static int
segments_read_rest(QcStashReader *reader, QcHandle handle)
{
	const QcIo *io = reader->io;
	uint64_t	size = 0;
	size_t		done = 0;
	int			rc = 0;

	if (reader->at >= QC_STASH_BEGIN_SIZE)
		rc = io->read(io->context, handle, reader->bytes, QC_STASH_BEGIN_SIZE, 0, &done);
	if (rc == 0)
		rc = io->size(io->context, handle, &size);
	reader->len = reader->at;
	if (rc != 0 || size <= reader->at)
		return rc;
	if (size > reader->cap)
	{
		uint8_t    *bytes = realloc(reader->bytes, (size_t) (size + size / 4));

		if (bytes == NULL)
			return ENOMEM;
		reader->bytes = bytes;
		reader->cap = (size_t) (size + size / 4);
	}
	rc = io->read(io->context, handle, reader->bytes + reader->at, (size_t) size - reader->at, reader->at, &done);
	reader->len += rc == 0 ? done : 0;
	return rc;
}

/* Load the unread part of the segment, and pass its header. A bad header is QC_DAMAGED. */
static QcStatus
segments_load(QcStashReader *reader, QcError *err)
{
	QcHandle	handle;
	int			rc = reader->io->open(reader->io->context, reader->path, 0, &handle);

	qc_assert(reader->segment != 0);
	if (rc == 0)
	{
		rc = segments_read_rest(reader, handle);
		reader->io->close(reader->io->context, handle);
	}
	if (rc != 0)
		return qc_error_sys(err, rc, reader->path, "could not read file");
	if (reader->at > 0)
		return QC_OK;
	reader->at = qc_stash_begin(reader->bytes, reader->len, &reader->salt);
	if (reader->at > 0 || reader->len < QC_STASH_BEGIN_SIZE)
		return QC_OK;
	reader->at = reader->salt == 0 ? QC_STASH_MAGIC_SIZE : QC_STASH_BEGIN_SIZE;
	return qc_error_at(err, QC_DAMAGED, reader->path, 0, "file does not begin as a stash");
}

/* Decode the record at reader->at from the loaded bytes. *size is 0 unless the record is intact. */
static QcStatus
segments_decode(const QcStashReader *reader, QcStashRecord *record, size_t *size, QcError *err)
{
	qc_assert(reader->at <= reader->len);
	*size = 0;
	if (reader->at == 0)
		return QC_END;
	return qc_stash_get_salted(reader->bytes + reader->at, reader->len - reader->at, reader->salt, record, size, err);
}

/* Find the segment after the reader's, if its first record ends by `limit`. Otherwise *next is 0. */
static QcStatus
segments_find_next(const QcStashReader *reader, uint64_t limit, uint64_t *next, QcError *err)
{
	uint64_t   *segments;
	uint32_t	n;
	QcStatus	status = qc_stash_list(reader->io, &segments, &n, err);

	*next = 0;
	for (; n > 0 && segments[n - 1] > reader->segment; n--)
		*next = segments[n - 1] <= limit ? segments[n - 1] : 0;
	free(segments);
	return status;
}

/*
 * Load more bytes or the next segment, until an intact record is at hand. The successor is looked
 * for first: if it exists, the bytes that are loaded afterwards are all that this segment will have.
 */
static QcStatus
segments_advance(QcStashReader *reader, uint64_t limit, QcStashRecord *record, size_t *size, QcError *err)
{
	for (;;)
	{
		uint64_t	next;
		size_t		behind;
		QcError		why;
		QcStatus	status = segments_find_next(reader, limit, &next, err);

		if (status == QC_OK && reader->segment != 0)
			status = segments_load(reader, err);
		if (status != QC_OK)
			return status;
		status = segments_decode(reader, record, size, &why);
		if (status == QC_OK || (status == QC_END && next == 0))
			return status;
		if (status == QC_END)
		{
			segments_enter(reader, next);
			continue;
		}
		behind = *size > 0 ? reader->at + *size : qc_stash_damage_end(reader->bytes, reader->len, reader->at, reader->salt);
		if (behind == 0 && next == 0)
			return QC_END;
		reader->last = reader->at;
		reader->at = behind == 0 ? reader->len : behind;
		return qc_error_at(err, status == QC_VERSION ? QC_VERSION : QC_DAMAGED, reader->path, reader->last, "%s", why.text);
	}
}

QcStatus
qc_stash_next(QcStashReader *reader, uint64_t limit, QcStashRecord *record, QcError *err)
{
	size_t		size;
	QcStatus	status = segments_decode(reader, record, &size, NULL);

	if (status != QC_OK)
		status = segments_advance(reader, limit, record, &size, err);
	if (status == QC_END || (status == QC_OK && record->end_lsn > limit))
	{
		/* Redo may yet replace the rest. */
		reader->len = reader->at;
		return QC_END;
	}
	if (status != QC_OK)
		return status;
	reader->last = reader->at;
	reader->at += size;
	qc_legacy_epoch_carry(record, reader->carried);
	return QC_OK;
}

/* ---- writing ---- */

/* Record in the header that `size` bytes are durable, so that damage to them is not taken for a torn tail. */
static int
segments_note_synced(const QcIo *io, QcHandle handle, uint64_t size)
{
	uint8_t		field[QC_STASH_FIELD_SIZE];
	QcIoSlice	slice = {field, sizeof(field)};

	qc_assert(size >= QC_STASH_BEGIN_SIZE);
	qc_stash_put_field(field, size);
	return io->write(io->context, handle, &slice, 1, QC_STASH_SYNCED_AT);
}

/* Cut the reader's segment at `size` durably. One without a salt has no place for the synced size. */
static QcStatus
segments_truncate(const QcStashReader *reader, uint64_t size, QcError *err)
{
	const QcIo *io = reader->io;
	const char *path = reader->path;
	QcHandle	handle;
	int			rc = io->open(io->context, path, QC_OPEN_WRITE, &handle);

	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not open file");
	rc = io->truncate(io->context, handle, size);
	if (rc == 0)
		rc = io->sync(io->context, handle);
	if (rc == 0 && reader->salt != 0 && size >= QC_STASH_BEGIN_SIZE)
		rc = segments_note_synced(io, handle, size);
	io->close(io->context, handle);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not cut file");
}

/*
 * Cut the last segment behind its records up to lsn. These were synced before PostgreSQL's redo
 * pointer passed them, so bad bytes that were never synced belong to later records. A segment
 * without a salt was synced whole (legacy_stash.h).
 */
static QcStatus
segments_rewind_last(QcStashReader *reader, uint64_t lsn, QcError *damage, QcError *err)
{
	QcStashRecord record;
	QcError		why;
	QcStatus	status;
	size_t		keep = 0;

	qc_assert(reader->segment <= lsn);
	while ((status = qc_stash_next(reader, lsn, &record, &why)) != QC_END)
	{
		if (status != QC_OK && status != QC_DAMAGED && status != QC_VERSION)
		{
			*err = why;
			return status;
		}
		if (status != QC_OK && keep > 0 && reader->salt != 0 && why.position >= qc_stash_synced(reader->bytes, reader->len))
			continue;
		if (status != QC_OK && damage->code == QC_OK)
			*damage = why;
		if (status != QC_OK && why.position == 0)
			return QC_OK;
		keep = reader->at;
	}
	return keep == 0 ? QC_OK : segments_truncate(reader, keep, err);
}

QcStatus
qc_stash_rewind(const QcIo *io, uint64_t lsn, QcError *damage, QcError *err)
{
	QcStashReader reader = {.io = io};
	uint64_t   *segments = NULL;
	uint32_t	n = 0;
	QcStatus	status = qc_stash_remove(io, lsn + 1, UINT64_MAX, false, err);

	qc_error_clear(damage);
	if (status == QC_OK)
		status = qc_stash_list(io, &segments, &n, err);
	if (status == QC_OK && n > 0 && segments[n - 1] != 0)
	{
		segments_enter(&reader, segments[n - 1]);
		status = segments_rewind_last(&reader, lsn, damage, err);
	}
	free(segments);
	free(reader.bytes);
	return status;
}

/* Create a segment with its header. The salt keeps bytes inside a message from passing for a record. */
static QcStatus
segments_create(QcStashWriter *writer, uint64_t segment, QcError *err)
{
	const QcIo *io = writer->io;
	uint8_t		begin[QC_STASH_BEGIN_SIZE];
	QcIoSlice	slice = {begin, sizeof(begin)};
	int			rc;

	qc_assert(writer->size == 0 && writer->salt != 0);
	qc_stash_path(writer->path, segment);
	qc_stash_put_begin(begin, writer->salt);
	rc = io->open(io->context, writer->path, QC_OPEN_WRITE | QC_OPEN_CREATE, &writer->handle);
	if (rc == 0)
		rc = io->write(io->context, writer->handle, &slice, 1, 0);
	if (rc != 0)
		return qc_error_sys(err, rc, writer->path, "could not create file");
	writer->size = sizeof(begin);
	return qc_dir_sync_parent(io, writer->path, err);
}

QcStatus
qc_stash_append(QcStashWriter *writer, const QcStashRecord *record, QcError *err)
{
	uint8_t		head[QC_STASH_HEAD_SIZE];
	QcIoSlice	slices[2] = {{head, sizeof(head)}, {record->body, record->body_len}};
	QcStatus	status = writer->size >= writer->segment_size ? qc_stash_close(writer, err) : QC_OK;
	int			rc;

	qc_assert(record->end_lsn != 0);
	if (status == QC_OK && writer->size == 0)
		status = segments_create(writer, record->end_lsn, err);
	if (status != QC_OK)
		return status;
	qc_stash_put_head(head, record);
	qc_stash_salt(head, writer->salt);
	rc = writer->io->write(writer->io->context, writer->handle, slices, record->body_len > 0 ? 2 : 1, writer->size);
	writer->size += sizeof(head) + record->body_len;
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, writer->path, "could not write file");
}

QcStatus
qc_stash_sync(QcStashWriter *writer, QcError *err)
{
	int			rc = writer->size == 0 ? 0 : writer->io->sync(writer->io->context, writer->handle);

	/* The number in the header is a lower bound, so it needs no sync and may fail. */
	if (rc == 0 && writer->size > 0)
		(void) segments_note_synced(writer->io, writer->handle, writer->size);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, writer->path, "could not sync file");
}

QcStatus
qc_stash_close(QcStashWriter *writer, QcError *err)
{
	QcStatus	status = qc_stash_sync(writer, err);

	if (writer->size > 0)
		writer->io->close(writer->io->context, writer->handle);
	writer->size = 0;
	return status;
}
