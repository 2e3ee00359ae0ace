/*
 * syncfs.c
 *		Syncing the whole file system of the logs (contract in syncfs.h).
 */
#include "pg/files/syncfs.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/wait_event.h"

#include "pg/base/compat.h"
#include "pg/base/fault.h"
#include "pg/base/platform.h"
#include "pg/base/settings.h"
#include "pg/files/io.h"

#include "core/format/logfile.h"

#ifdef HAVE_SYNCFS

/* The descriptor that the postmaster opened on the file system of the logs. */
typedef struct Held
{
	int			fd;				/* -1 = none */
	dev_t		device;
	bool		reliable;		/* syncfs() may be used on it */
} Held;

static Held held = {.fd = -1};

/* Open a directory, or its nearest existing ancestor. Returns -1 on failure. */
static int
syncfs_open_nearest(const char *path)
{
	char		at[MAXPGPATH];
	int			fd;

	strlcpy(at, path, sizeof(at));
	while ((fd = qlog_io_open_directory(at)) < 0)
	{
		char	   *slash = strrchr(at, '/');

		if (errno != ENOENT || slash == NULL || slash == at)
			return -1;
		*slash = '\0';
	}
	return fd;
}

void
qlog_syncfs_hold(void)
{
	char		logs[MAXPGPATH];
	struct stat st;
	int			fd;

	snprintf(logs, sizeof(logs), "%s/qlog", qlog_directory());
	fd = syncfs_open_nearest(logs);
	if (fd >= 0 && fstat(fd, &st) == 0 && (held.fd < 0 || held.device != st.st_dev))
	{
		/* Replacing it is safe: after a crash no backend runs, and recovery syncs all files. */
		if (held.fd >= 0)
			close(held.fd);
		else
			ReserveExternalFD();
		held = (Held) {.fd = fd, .device = st.st_dev, .reliable = qlog_syncfs_reliable(fd)};
	}
	else if (fd >= 0)
		close(fd);
}

/*
 * Would qlog_syncfs() make this file of this log durable? It does if the file lies on the file
 * system for which the postmaster holds a descriptor, and syncfs() is reliable there.
 */
bool
qlog_syncfs_covers(uint64_t log, uint64_t file)
{
	const char *journal = qlog_site(QC_SITE_JOURNAL);
	char		path[QC_PATH_MAX];
	char		full[MAXPGPATH + QC_PATH_MAX];
	struct stat st;

	/* With fsync off, no file needs a sync of its own. */
	if (!enableFsync)
		return true;
	if (!held.reliable)
		return false;
	qc_path_file(path, (QcLayout) qlog_directory_layout, log, file, "qlog");

	/* If qlog.journal_directory is set, the files of log 0 lie in its subdirectory q0. */
	if (log == 0 && journal[0] != '\0')
		snprintf(full, sizeof(full), "%s/q0%s", journal, strrchr(path, '/'));
	else
		snprintf(full, sizeof(full), "%s/%s", qlog_directory(), path);
	return stat(full, &st) == 0 && st.st_dev == held.device;
}

int
qlog_syncfs(void)
{
	int			rc;

	if (!enableFsync)
		return 0;
	if (!held.reliable)
		return ENOSYS;
	rc = qlog_fault(QLOG_FAULT_SYNC);
	pgstat_report_wait_start(QLOG_WAIT_EVENT("QlogSync"));
	if (rc == 0 && syncfs(held.fd) != 0)
		rc = errno;
	pgstat_report_wait_end();
	return rc;
}

#else

void
qlog_syncfs_hold(void)
{
}

/* This platform lacks syncfs(), so every file must be synced by itself. */
bool
qlog_syncfs_covers(uint64_t log, uint64_t file)
{
	(void) log;
	(void) file;
	return false;
}

int
qlog_syncfs(void)
{
	return ENOSYS;
}

#endif
