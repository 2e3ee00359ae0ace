/*
 * copy_check.c
 *		The file that tells a directory from a copy of it (contract in copy_check.h).
 *
 * Its number is known when it exists, so it is made under another name, asked, written, synced and renamed.
 */
#include "pg/shared/copy_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/fd.h"

#include "pg/base/settings.h"
#include "pg/shared/io.h"

#include "core/dir/dir.h"
#include "core/dir/text_file.h"

/* What a file has and its copies have not.  Not every file system tells when a file was made: 0. */
typedef struct Place
{
	uint64_t	inode;
	uint64_t	born;			/* nanoseconds */
} Place;

static QcStatus
look(const char *name, Place *place, QcError *err)
{
	char		path[MAXPGPATH];
	struct stat st;

	snprintf(path, sizeof(path), "%s/%s", qlog_directory(), name);
	if (lstat(path, &st) != 0)
		return qc_error_sys(err, errno, name, "could not look at file");
	*place = (Place) {.inode = (uint64) st.st_ino};
#ifdef STATX_BTIME
	{
		struct statx more;

		if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &more) == 0 && (more.stx_mask & STATX_BTIME) != 0)
			place->born = (uint64) more.stx_btime.tv_sec * 1000000000 + more.stx_btime.tv_nsec;
	}
#endif
	return QC_OK;
}

static bool
same(const Place *a, const Place *b)
{
	return a->inode == b->inode && (a->born == b->born || a->born == 0 || b->born == 0);
}

/* What the file says, and where it is; QC_MISSING when there is none. */
static QcStatus
read_place(Place *said, Place *is, QcError *err)
{
	QcTextField fields[2] = {{.key = "inode"}, {.key = "born"}};
	QcStatus	status = qc_text_read(qlog_io(), QC_PLACE_NAME, fields, 2, err);

	if (status == QC_OK && (!qc_text_number(fields[0].value, &said->inode) || !qc_text_number(fields[1].value, &said->born)))
		status = qc_text_damaged(QC_PLACE_NAME, err);
	return status == QC_OK ? look(QC_PLACE_NAME, is, err) : status;
}

QcStatus
qlog_copy_check(QcError *err)
{
	const QcIo *io = qlog_io();
	Place		said;
	Place		is;
	int			rc;
	QcStatus	status = read_place(&said, &is, err);

	/* One that an earlier start did not get so far as to write says nothing. */
	if (status == QC_MISSING)
	{
		qc_error_clear(err);
		return QC_OK;
	}
	if (status != QC_OK || same(&said, &is))
		return status;
	rc = io->unlink(io->context, QC_MARKER_NAME);
	if (rc == 0 || rc == ENOENT)
		rc = io->sync_directory(io->context, "");
	if (rc != 0)
		return qc_error_sys(err, rc, QC_MARKER_NAME, "could not remove file");
	ereport(LOG,
			(errmsg("qlog: \"%s\" is a copy, it becomes a directory of its own", qlog_directory())));
	return QC_OK;
}

QcStatus
qlog_copy_note_original(QcError *err)
{
	const QcIo *io = qlog_io();
	char		lines[64];
	Place		said;
	Place		is;
	QcHandle	handle;
	int			rc;
	QcStatus	status = read_place(&said, &is, err);

	if (status == QC_OK && same(&said, &is))
		return QC_OK;
	if (status != QC_OK && status != QC_MISSING)
		return status;
	qc_error_clear(err);
	rc = io->unlink(io->context, QC_PLACE_NAME ".tmp");
	if (rc == 0 || rc == ENOENT)
		rc = io->open(io->context, QC_PLACE_NAME ".tmp", QC_OPEN_WRITE | QC_OPEN_CREATE, &handle);
	if (rc != 0)
		return qc_error_sys(err, rc, QC_PLACE_NAME, "could not create file");
	io->close(io->context, handle);
	status = look(QC_PLACE_NAME ".tmp", &is, err);
	snprintf(lines, sizeof(lines), "inode = " UINT64_FORMAT "\nborn = " UINT64_FORMAT "\n", is.inode, is.born);

	/* Writes over the file of this name, and renames it. */
	return status == QC_OK ? qc_text_write(io, QC_PLACE_NAME, lines, err) : status;
}
