/*
 * legacy_stash.c
 *		Making the stash of the first release a segment (contract in legacy_stash.h).
 *
 * Its records have today's form, without a salt. So the file is only renamed, after its torn tail
 * is cut: in a segment that another one follows, that would count as damage.
 */
#include "core/dir/legacy_stash.h"

#include <errno.h>
#include <stdlib.h>

#include "core/dir/whole_file.h"

/* Return the size without a torn tail. *first_lsn is that of the first record, or 0 if that is unreadable. */
static size_t
legacy_intact_size(const uint8_t *bytes, size_t len, uint64_t *first_lsn)
{
	uint64_t	salt;
	size_t		at = qc_stash_begin(bytes, len, &salt);

	*first_lsn = 0;
	if (at == 0)
		return len < QC_STASH_MAGIC_SIZE ? 0 : len;
	while (at < len)
	{
		QcStashRecord record;
		size_t		size = 0;

		if (qc_stash_get(bytes + at, len - at, &record, &size, NULL) == QC_OK && at == QC_STASH_MAGIC_SIZE)
			*first_lsn = record.end_lsn;
		if (size == 0 && qc_stash_damage_end(bytes, len, at, 0) == 0)
			break;
		at = size > 0 ? at + size : qc_stash_damage_end(bytes, len, at, 0);
	}
	return at;
}

/* Cut the torn tail, and sync what the old redo may have left unsynced. Returns 0 or an errno. */
static int
legacy_cut_tail(const QcIo *io, QcHandle handle, size_t *kept, uint64_t *first_lsn)
{
	uint64_t	size = 0;
	size_t		len = 0;
	int			rc = io->size(io->context, handle, &size);
	uint8_t    *bytes = malloc((size_t) size + 1);

	if (bytes == NULL)
		return ENOMEM;
	if (rc == 0)
		rc = io->read(io->context, handle, bytes, (size_t) size, 0, &len);
	*kept = legacy_intact_size(bytes, len, first_lsn);
	free(bytes);
	if (rc == 0 && *kept < len)
		rc = io->truncate(io->context, handle, *kept);
	return rc == 0 ? io->sync(io->context, handle) : rc;
}

/*
 * Rename the file after its first record. A later release may have replayed that record into a
 * segment too. A lower name does as well then, and names that are no multiple of 8 are free.
 */
static QcStatus
legacy_rename(const QcIo *io, uint64_t first_lsn, QcError *err)
{
	char		path[QC_PATH_MAX];
	uint64_t	name = first_lsn > 0 ? first_lsn : 7;
	uint64_t   *segments;
	uint32_t	n;
	QcStatus	status = qc_stash_list(io, &segments, &n, err);

	while (n-- > 0)
		name -= segments[n] == name;
	free(segments);
	qc_stash_path(path, name);
	return status == QC_OK ? qc_dir_rename(io, QC_LEGACY_STASH_PATH, path, err) : status;
}

QcStatus
qc_legacy_stash_import(const QcIo *io, QcError *err)
{
	QcHandle	handle;
	size_t		kept = 0;
	uint64_t	first_lsn = 0;
	int			rc = io->open(io->context, QC_LEGACY_STASH_PATH, QC_OPEN_WRITE, &handle);

	if (rc == ENOENT)
		return QC_OK;
	if (rc == 0)
	{
		rc = legacy_cut_tail(io, handle, &kept, &first_lsn);
		io->close(io->context, handle);
	}
	if (rc == 0 && kept > QC_STASH_MAGIC_SIZE)
		return legacy_rename(io, first_lsn, err);
	if (rc == 0)
		rc = io->unlink(io->context, QC_LEGACY_STASH_PATH);
	return rc == 0 ? qc_dir_sync_parent(io, QC_LEGACY_STASH_PATH, err) :
		qc_error_sys(err, rc, QC_LEGACY_STASH_PATH, "could not take over file");
}
