/*
 * copy_check.c
 *		The file that distinguishes a directory from a copy of it.
 *
 * The file contains its own inode number, which is known only once it exists. So it is created
 * under a temporary name, examined, written, synced and renamed.
 */
#include "pg/files/copy_check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/fd.h"

#include "pg/base/settings.h"
#include "pg/files/io.h"

#include "core/dir/dir.h"
#include "core/dir/text_file.h"

/* The properties of a file that its copies do not share. */
typedef struct FileIdentity
{
	uint64_t	inode;
	uint64_t	born;			/* creation time in nanoseconds; 0 if unknown */
} FileIdentity;

/* Ask the file system for the identity of a file in the data directory. */
static QcStatus
copy_stat_identity(const char *name, FileIdentity *identity, QcError *err)
{
	char		path[MAXPGPATH];
	struct stat st;

	snprintf(path, sizeof(path), "%s/%s", qlog_directory(), name);
	if (lstat(path, &st) != 0)
		return qc_error_sys(err, errno, name, "could not look at file");
	*identity = (FileIdentity) {.inode = (uint64) st.st_ino};
#ifdef STATX_BTIME
	{
		struct statx more;

		if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &more) == 0 && (more.stx_mask & STATX_BTIME) != 0)
			identity->born = (uint64) more.stx_btime.tv_sec * 1000000000 + more.stx_btime.tv_nsec;
	}
#endif
	return QC_OK;
}

/* Are these the same file? Creation times count only if both are known. */
static bool
copy_same_identity(const FileIdentity *a, const FileIdentity *b)
{
	return a->inode == b->inode && (a->born == b->born || a->born == 0 || b->born == 0);
}

/*
 * Get the identity recorded in the file and its actual one. Returns QC_MISSING if there is no
 * file.
 */
static QcStatus
copy_read_identities(FileIdentity *recorded, FileIdentity *actual, QcError *err)
{
	QcTextField fields[2] = {{.key = "inode"}, {.key = "born"}};
	QcStatus	status = qc_text_read(qlog_io(), QC_PLACE_NAME, fields, 2, err);

	if (status == QC_OK && (!qc_text_number(fields[0].value, &recorded->inode) || !qc_text_number(fields[1].value, &recorded->born)))
		status = qc_text_damaged(QC_PLACE_NAME, err);
	return status == QC_OK ? copy_stat_identity(QC_PLACE_NAME, actual, err) : status;
}

QcStatus
qlog_copy_check(QcError *err)
{
	const QcIo *io = qlog_io();
	FileIdentity recorded;
	FileIdentity actual;
	int			rc;
	QcStatus	status = copy_read_identities(&recorded, &actual, err);

	/* A missing file proves nothing: an earlier start may have ended before writing it. */
	if (status == QC_MISSING)
	{
		qc_error_clear(err);
		return QC_OK;
	}
	if (status != QC_OK || copy_same_identity(&recorded, &actual))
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
	FileIdentity recorded;
	FileIdentity actual;
	QcHandle	handle;
	int			rc;
	QcStatus	status = copy_read_identities(&recorded, &actual, err);

	if (status == QC_OK && copy_same_identity(&recorded, &actual))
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
	status = copy_stat_identity(QC_PLACE_NAME ".tmp", &actual, err);
	snprintf(lines, sizeof(lines), "inode = " UINT64_FORMAT "\nborn = " UINT64_FORMAT "\n", actual.inode, actual.born);

	/* This overwrites the temporary file, which keeps its inode, and renames it. */
	return status == QC_OK ? qc_text_write(io, QC_PLACE_NAME, lines, err) : status;
}
