/*
 * root.c
 *		Creating and checking the data directory and its sites.
 */
#include "pg/files/root.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "pg/base/settings.h"
#include "pg/files/io.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"

bool
qlog_root_in_pgdata(const char *path)
{
	char		at[MAXPGPATH];
	char		real[PATH_MAX];
	char		pgdata[PATH_MAX];
	size_t		len;

	strlcpy(at, path, sizeof(at));
	while (realpath(at, real) == NULL)
	{
		char	   *slash = strrchr(at, '/');

		if (errno != ENOENT || slash == NULL || slash == at)
			return false;
		*slash = '\0';
	}
	if (realpath(DataDir, pgdata) == NULL)
		return false;
	len = strlen(pgdata);
	return strncmp(real, pgdata, len) == 0 && (real[len] == '/' || real[len] == '\0');
}

/*
 * Does another process hold an fcntl() lock on the file `name` in the directory `path`? That means
 * that a server is using the directory. The caller must not hold that lock itself, because close()
 * would release it.
 */
bool
qlog_root_is_locked(const char *path, const char *name)
{
	struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
	int			fd = BasicOpenFile(psprintf("%s/%s", path, name), O_RDONLY | PG_BINARY);
	bool		held;

	if (fd < 0)
		return false;
	held = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
	close(fd);
	return held;
}

/*
 * Return the system identifier of the cluster that owns the data directory in `path`, or 0 if its
 * file IDENTITY cannot be read.
 */
uint64
qlog_root_system(const char *path)
{
	QcIdentity	identity = {0};
	QcIoPosix	root;
	QcError		ignored;
	QcStatus	status;

	if (qc_io_posix_open(&root, path) != 0)
		return 0;
	status = qc_dir_read_ids(&root.io, &identity, &ignored);
	qc_io_posix_close(&root);
	return status == QC_OK ? identity.system_identifier : 0;
}

QcStatus
qlog_root_check(const char *path, QcError *err)
{
	struct stat st;

	if (stat(path, &st) != 0)
		return qc_error_sys(err, errno, path, "could not look at directory");
	if (!S_ISDIR(st.st_mode))
		return qc_error_sys(err, ENOTDIR, path, "could not open directory");
	if (st.st_uid != geteuid())
		return qc_error_at(err, QC_IO, path, UINT64_MAX, "directory belongs to user id %u, the server runs as %u",
						   (unsigned) st.st_uid, (unsigned) geteuid());
	if ((st.st_mode & PG_MODE_MASK_GROUP) != 0 && !qlog_root_in_pgdata(path))
		return qc_error_at(err, QC_IO, path, UINT64_MAX,
						   "directory has the mode %04o, outside PGDATA it must be 0700 or 0750",
						   (unsigned) (st.st_mode & 07777));
	return QC_OK;
}

/* Create a directory durably. If it exists already, check its owner and mode instead. */
static QcStatus
root_ensure_directory(const char *path, QcError *err)
{
	char		parent[MAXPGPATH];
	int			rc;

	if (MakePGDirectory(path) != 0)
		return errno == EEXIST ? qlog_root_check(path, err) :
			qc_error_sys(err, errno, path, "could not create directory");
	strlcpy(parent, path, sizeof(parent));
	get_parent_directory(parent);
	rc = qlog_io_sync_absolute(parent);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, parent, "could not sync directory");
}

QcStatus
qlog_root_make(QcError *err)
{
	char		identity[MAXPGPATH];
	struct stat st;
	bool		made;
	QcStatus	status = root_ensure_directory(qlog_directory(), err);

	snprintf(identity, sizeof(identity), "%s/IDENTITY", qlog_directory());
	made = status == QC_OK && lstat(identity, &st) == 0;
	for (QcSite site = 0; site < QC_SITES && status == QC_OK; site++)
	{
		const char *path = qlog_site(site);

		/* Never recreate a site of an existing directory: its disk may just not be mounted. */
		if (path[0] != '\0')
			status = made ? qlog_root_check(path, err) : root_ensure_directory(path, err);
	}
	return status;
}
