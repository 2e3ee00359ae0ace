/*
 * syncfs.c
 *		Syncing whole file systems (contract in syncfs.h).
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

#ifdef HAVE_SYNCFS

/* The data directory and the journal; the checkpoint's site holds no log. */
#define PARTS 2

/* A descriptor that the postmaster opened on one of our file systems. */
typedef struct Held
{
	int			fd;				/* -1 = none */
	dev_t		device;
	bool		reliable;		/* syncfs() may be used on it */
} Held;

static Held held[PARTS] = {{.fd = -1}, {.fd = -1}};

/* Return the directory of a part, or "" if the journal lies inside the data directory. */
static const char *
syncfs_part_directory(int part)
{
	return part == 0 ? qlog_directory() : qlog_site(QC_SITE_JOURNAL);
}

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
	for (int part = 0; part < PARTS; part++)
	{
		const char *directory = syncfs_part_directory(part);
		struct stat st;
		int			fd = directory[0] == '\0' ? -1 : syncfs_open_nearest(directory);

		if (fd >= 0 && fstat(fd, &st) == 0 && (held[part].fd < 0 || held[part].device != st.st_dev))
		{
			/* Replacing it is safe: after a crash no backend runs, and recovery syncs all files. */
			if (held[part].fd >= 0)
				close(held[part].fd);
			else
				ReserveExternalFD();
			held[part] = (Held) {.fd = fd, .device = st.st_dev, .reliable = qlog_syncfs_reliable(fd)};
		}
		else if (fd >= 0)
			close(fd);
	}
}

/* Return the inherited descriptor on this directory's file system, or -1 if there is no usable one. */
static int
syncfs_inherited_descriptor(const char *directory)
{
	struct stat st;

	if (stat(directory, &st) != 0)
		return -1;
	for (int part = 0; part < PARTS; part++)
	{
		if (held[part].fd >= 0 && held[part].device == st.st_dev)
			return held[part].reliable ? held[part].fd : -1;
	}
	return -1;
}

int
qlog_syncfs(void)
{
	int			fds[PARTS];
	int			rc = 0;

	if (!enableFsync)
		return 0;
	for (int part = 0; part < PARTS; part++)
	{
		const char *directory = syncfs_part_directory(part);

		fds[part] = directory[0] == '\0' ? -1 : syncfs_inherited_descriptor(directory);
		if (directory[0] != '\0' && fds[part] < 0)
			return ENOSYS;
	}
	rc = qlog_fault(QLOG_FAULT_SYNC);
	pgstat_report_wait_start(QLOG_WAIT_EVENT("QlogSync"));
	for (int part = 0; part < PARTS && rc == 0; part++)
	{
		if (fds[part] >= 0 && (part == 0 || fds[part] != fds[0]) && syncfs(fds[part]) != 0)
			rc = errno;
	}
	pgstat_report_wait_end();
	return rc;
}

#else

void
qlog_syncfs_hold(void)
{
}

int
qlog_syncfs(void)
{
	return ENOSYS;
}

#endif
