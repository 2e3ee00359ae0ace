/*
 * subtree.c
 *		Removing a directory with everything below it.
 *
 * Each listing yields one entry, so no memory is needed and only one directory is open at a time.
 */
#include "core/dir/subtree.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/assertion.h"

#define DEPTH_MAX	8
#define PATH_SIZE	512

/* The first entry of a directory. */
typedef struct FirstEntry
{
	const char *parent;
	char		path[PATH_SIZE];
	int			len;			/* of the whole path, even if it was cut; 0 = no entry */
	bool		is_directory;
} FirstEntry;

static bool
subtree_note_first(void *context, const char *name, bool is_directory)
{
	FirstEntry *first = context;

	qc_assert(first->len == 0);
	first->len = snprintf(first->path, sizeof(first->path), "%s/%s", first->parent, name);
	first->is_directory = is_directory;
	return false;
}

/* Empty and remove a directory that lies `depth` levels below the top. Stop at the first error. */
static QcStatus
subtree_remove_level(const QcIo *io, const char *path, int depth, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(depth <= DEPTH_MAX);
	while (status == QC_OK)
	{
		FirstEntry	first = {.parent = path};
		int			rc = io->list(io->context, path, subtree_note_first, &first);

		if (rc == ENOENT && depth == 0)
			return QC_OK;
		if (rc != 0)
			return qc_error_sys(err, rc, path, "could not list directory");
		if (first.len == 0)
		{
			rc = io->remove_directory(io->context, path);
			return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not remove directory");
		}
		if (depth == DEPTH_MAX || first.len >= PATH_SIZE)
			status = qc_error_at(err, QC_LIMIT, path, UINT64_MAX, "directory is nested too deep");
		else if (first.is_directory)
			status = subtree_remove_level(io, first.path, depth + 1, err);
		else if ((rc = io->unlink(io->context, first.path)) != 0)
			status = qc_error_sys(err, rc, first.path, "could not remove file");
	}
	return status;
}

QcStatus
qc_subtree_remove(const QcIo *io, const char *path, QcError *err)
{
	qc_assert(strstr(path, ".dead") != NULL || strstr(path, ".tmp") != NULL);
	return subtree_remove_level(io, path, 0, err);
}
