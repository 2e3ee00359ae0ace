/*
 * rescue_file.c
 *		The file that holds the entries of a rescue while the logs are cut (doc/internals/protocol.md, R15).
 *
 * It has the unsalted records of a stash (core/format/walrec.h), without a header. The first is of
 * the kind "barrier", and its body is six u64: the version (1), and `from`, `last`, `confirmed`,
 * `lost` and `untravelled` of QcRescue. Each further one is a carried entry, in the order of the seqs.
 *
 * The file is complete and durable before the logs are cut, and is renamed after the cut. It is
 * removed when the restored entries are durable. A start that finds it goes on with the rescue, so
 * a crash loses neither these entries nor the grant.
 */
#include "core/recover/recover_int.h"

#include <errno.h>
#include <stdlib.h>

#include "core/dir/whole_file.h"

#define WRITING_PATH	QC_STASH_DIRECTORY "/rescue.tmp"
#define UNCUT_PATH		QC_STASH_DIRECTORY "/rescue.uncut"
#define CUT_PATH		QC_STASH_DIRECTORY "/rescue"
#define VERSION			1
#define HEAD_BODY_SIZE	48

static const char *
rescue_path(const QcRescue *rescue)
{
	return rescue->is_cut ? CUT_PATH : UNCUT_PATH;
}

/* ---- reading ---- */

/* Read the record at rescue.offset into rescue.body. Returns 0 or an errno, and the bytes that were there. */
static int
rescue_read_bytes(const QcIo *io, QcHandle handle, QcRescue *rescue, size_t *len)
{
	uint8_t		head[QC_STASH_HEAD_SIZE];
	uint64_t	size = 0;
	int			rc = io->size(io->context, handle, &size);

	if (rc == 0)
		rc = io->read(io->context, handle, head, sizeof(head), rescue->offset, len);
	if (rc != 0 || *len == 0)
		return rc;
	if (*len == sizeof(head) && qc_stash_plausible(head, size - rescue->offset))
		*len += qc_load_u32(head);
	free(rescue->body);
	rescue->body = malloc(*len);
	return rescue->body == NULL ? ENOMEM : io->read(io->context, handle, rescue->body, *len, rescue->offset, len);
}

/* Read the next record. Returns QC_END after the last, and QC_MISSING if there is no file. */
static QcStatus
rescue_read(QcRecovery *rc, QcStashRecord *record, QcError *err)
{
	const QcIo *io = rc->r->files->io;
	QcRescue   *rescue = &rc->rescue;
	QcHandle	handle;
	size_t		len = 0;
	size_t		size;
	int			error = io->open(io->context, rescue_path(rescue), 0, &handle);

	if (error == ENOENT && rescue->offset == 0)
		return QC_MISSING;
	if (error == 0)
	{
		error = rescue_read_bytes(io, handle, rescue, &len);
		io->close(io->context, handle);
	}
	if (error != 0)
		return qc_error_sys(err, error, rescue_path(rescue), "could not read file");
	if (len == 0 && rescue->offset > 0)
		return QC_END;
	if (qc_stash_get(rescue->body, len, record, &size, NULL) != QC_OK)
		return qc_error_at(err, QC_DAMAGED, rescue_path(rescue), rescue->offset, "file of rescued entries is damaged");
	rescue->offset += size;
	return QC_OK;
}

QcStatus
qc_rescue_load(QcRecovery *rc, QcError *err)
{
	QcRescue   *rescue = &rc->rescue;
	QcStashRecord record = {0};
	QcStatus	status = rescue_read(rc, &record, err);

	if (status == QC_MISSING)
	{
		rescue->is_cut = true;
		status = rescue_read(rc, &record, err);
		rescue->is_cut = status == QC_OK;
	}
	if (status != QC_OK)
		return status == QC_MISSING ? QC_OK : status;
	if (record.body_len != HEAD_BODY_SIZE || qc_load_u64(record.body) != VERSION)
		return qc_error_at(err, QC_VERSION, rescue_path(rescue), 0, "file of rescued entries has an unknown version");
	rescue->from = qc_load_u64(record.body + 8);
	rescue->last = qc_load_u64(record.body + 16);
	rescue->confirmed = qc_load_u64(record.body + 24);
	rescue->lost = qc_load_u64(record.body + 32);
	rescue->untravelled = qc_load_u64(record.body + 40);
	rescue->is_stored = rescue->is_surveyed = true;
	(void) qc_error_at(&rescue->reason, QC_DAMAGED, rescue_path(rescue), 0, "an earlier start has met damage");
	return QC_OK;
}

QcStatus
qc_rescue_next(QcRecovery *rc, QcWalEntry *wal, QcError *err)
{
	QcStashRecord record = {0};
	QcStatus	status = QC_END;

	if (rc->rehearsing && (status = qc_rescue_step(rc, err)) == QC_OK)
		record = (QcStashRecord) {.body = rc->rescue.body, .body_len = rc->rescue.body_len};
	else if (rc->rescue.is_stored)
		status = rescue_read(rc, &record, err);
	if (status == QC_OK)
		return qc_wal_entry_decode(record.body, record.body_len, wal, err);
	wal->seq = QC_NO_SEQ;
	return status == QC_END ? QC_OK : status;
}

/* ---- writing ---- */

/* The file while it is written. */
typedef struct RescueWriter
{
	const QcIo *io;
	QcHandle	handle;
	uint64_t	size;
} RescueWriter;

static QcStatus
rescue_append(RescueWriter *writer, QcWalKind kind, const uint8_t *body, uint32_t len, QcError *err)
{
	uint8_t		head[QC_STASH_HEAD_SIZE];
	QcIoSlice	slices[2] = {{head, sizeof(head)}, {body, len}};
	int			error;

	qc_stash_put_head(head, &(QcStashRecord) {.kind = kind, .timeline = 1, .end_lsn = 1, .body = body, .body_len = len});
	error = writer->io->write(writer->io->context, writer->handle, slices, 2, writer->size);
	writer->size += sizeof(head) + len;
	return error == 0 ? QC_OK : qc_error_sys(err, error, WRITING_PATH, "could not write file");
}

static QcStatus
rescue_append_entry(QcRecovery *rc, void *writer, QcError *err)
{
	return rescue_append(writer, QC_WAL_ENTRY, rc->rescue.body, rc->rescue.body_len, err);
}

/* Write the head and the entries, and sync them. */
static QcStatus
rescue_write(QcRecovery *rc, RescueWriter *writer, QcError *err)
{
	const QcRescue *rescue = &rc->rescue;
	const uint64_t fields[] = {VERSION, rescue->from, rescue->last, rescue->confirmed, rescue->lost, rescue->untravelled};
	uint8_t		body[HEAD_BODY_SIZE];
	QcStatus	status;
	int			error;

	for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
		qc_store_u64(body + 8 * i, fields[i]);
	status = rescue_append(writer, QC_WAL_BARRIER, body, sizeof(body), err);
	if (status == QC_OK)
		status = qc_rescue_each(rc, rescue_append_entry, writer, err);
	if (status == QC_OK && (error = writer->io->sync(writer->io->context, writer->handle)) != 0)
		status = qc_error_sys(err, error, WRITING_PATH, "could not sync file");
	return status;
}

QcStatus
qc_rescue_store(QcRecovery *rc, QcError *err)
{
	RescueWriter writer = {.io = rc->r->files->io};
	QcStatus	status;
	int			error;

	if (rc->rescue.from == 0 || rc->rescue.is_stored)
		return QC_OK;
	(void) writer.io->unlink(writer.io->context, WRITING_PATH);
	error = writer.io->open(writer.io->context, WRITING_PATH, QC_OPEN_WRITE | QC_OPEN_CREATE, &writer.handle);
	if (error != 0)
		return qc_error_sys(err, error, WRITING_PATH, "could not create file");
	status = rescue_write(rc, &writer, err);
	writer.io->close(writer.io->context, writer.handle);
	if (status == QC_OK)
		status = qc_dir_rename(writer.io, WRITING_PATH, UNCUT_PATH, err);

	/* The disk may be full, and PostgreSQL goes on running. */
	if (status != QC_OK)
		(void) writer.io->unlink(writer.io->context, WRITING_PATH);
	rc->r->changed = true;
	rc->rescue.is_stored = status == QC_OK;
	rc->rescue.offset = QC_STASH_HEAD_SIZE + HEAD_BODY_SIZE;
	return status;
}

QcStatus
qc_rescue_note_cut(QcRecovery *rc, QcError *err)
{
	if (!rc->rescue.is_stored || rc->rescue.is_cut)
		return QC_OK;
	rc->rescue.is_cut = true;
	return qc_dir_rename(rc->r->files->io, UNCUT_PATH, CUT_PATH, err);
}

QcStatus
qc_rescue_remove(QcRecovery *rc, QcError *err)
{
	const QcIo *io = rc->r->files->io;
	int			error;

	if (!rc->rescue.is_stored)
		return QC_OK;
	error = io->unlink(io->context, CUT_PATH);
	return error == 0 ? qc_dir_sync_parent(io, CUT_PATH, err) : qc_error_sys(err, error, CUT_PATH, "could not remove file");
}
