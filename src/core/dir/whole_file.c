/*
 * whole_file.c
 *		Small files that are read whole, and replaced so that a crash leaves the old or the new one.
 */
#include "core/dir/whole_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/assertion.h"
#include "core/format/logfile.h"

QcStatus
qc_dir_sync_parent(const QcIo *io, const char *path, QcError *err)
{
	char		parent[QC_PATH_MAX];
	const char *slash = strrchr(path, '/');
	int			len = slash == NULL ? 0 : (int) (slash - path);
	int			rc;

	qc_assert(len < QC_PATH_MAX);
	(void) snprintf(parent, sizeof(parent), "%.*s", len, path);
	rc = io->sync_directory(io->context, parent);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not sync the directory of");
}

QcStatus
qc_dir_write_new(const QcIo *io, const char *path, const void *bytes, size_t len, QcError *err)
{
	QcIoSlice	slice = {bytes, len};
	QcHandle	handle;
	int			rc = io->open(io->context, path, QC_OPEN_WRITE | QC_OPEN_CREATE, &handle);

	if (rc == EEXIST)
		rc = io->open(io->context, path, QC_OPEN_WRITE, &handle);
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not create file");

	/*
	 * Two workers may build the same index at once, with the same bytes. The other one may rename
	 * the file now, so it must never become shorter than that.
	 */
	rc = io->write(io->context, handle, &slice, 1, 0);
	if (rc == 0)
		rc = io->truncate(io->context, handle, len);
	if (rc == 0)
		rc = io->sync(io->context, handle);
	io->close(io->context, handle);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not write file");
}

QcStatus
qc_dir_rename(const QcIo *io, const char *from, const char *to, QcError *err)
{
	int			rc = io->rename(io->context, from, to);

	qc_assert(strcmp(from, to) != 0);
	if (rc != 0)
		return qc_error_sys(err, rc, from, "could not rename file");
	return qc_dir_sync_parent(io, to, err);
}

QcStatus
qc_dir_write_file(const QcIo *io, const char *path, const void *bytes, size_t len, QcError *err)
{
	char		tmp[QC_PATH_MAX + 8];
	QcStatus	status;

	qc_assert(strlen(path) + sizeof(".tmp") <= sizeof(tmp));
	(void) snprintf(tmp, sizeof(tmp), "%s.tmp", path);
	status = qc_dir_write_new(io, tmp, bytes, len, err);

	/*
	 * The part that was written has taken the last free blocks, which the work that frees space
	 * needs.
	 */
	if (status == QC_NOSPACE)
		(void) io->unlink(io->context, tmp);
	return status == QC_OK ? qc_dir_rename(io, tmp, path, err) : status;
}

QcStatus
qc_dir_read_file(const QcIo *io, const char *path, void *buf, size_t cap, size_t *len, QcError *err)
{
	QcHandle	handle;
	uint64_t	size = 0;
	int			rc = io->open(io->context, path, 0, &handle);

	*len = 0;
	if (rc == ENOENT)
		return qc_error_at(err, QC_MISSING, path, UINT64_MAX, "file does not exist");
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not open file");
	rc = io->size(io->context, handle, &size);
	if (rc == 0 && size <= cap)
		rc = io->read(io->context, handle, buf, (size_t) size, 0, len);
	io->close(io->context, handle);
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not read file");
	qc_assert(*len <= cap);
	if (size > cap)
		return qc_error_at(err, QC_LIMIT, path, UINT64_MAX, "file is larger than %zu bytes", cap);
	return QC_OK;
}
