/*
 * mount.h
 *		An I/O table that routes parts of the data directory to other tables.
 *
 * A mount has a prefix, such as "qlog/q0". It covers that name and every name that continues with
 * '/' or '.': "qlog/q0/r00000001.qlog", "qlog/q0.dead", "qlog/q0.IDENTITY". Below the mount's root
 * such a path begins with the last part of the prefix: "q0/r00000001.qlog". The core's renames
 * therefore never leave their mount; one that would is refused with EXDEV.
 *
 * Listing or syncing the parent of a mount also lists or syncs the mount's root. Covered names in
 * the base are hidden. The parent can be synced before it exists in the base.
 *
 * All tables must accept each other's handles, as tables of one implementation do.
 */
#ifndef QC_DIR_MOUNT_H
#define QC_DIR_MOUNT_H

#include "core/format/logfile.h"

#include "core/base/io.h"

#define QC_MOUNTS_MAX	2

/* A path prefix and the table that serves it. */
typedef struct QcMount
{
	const QcIo *io;
	char		prefix[QC_PATH_MAX];
} QcMount;

/* The routing table. Paths that no mount covers go to `base`. */
typedef struct QcMounts
{
	QcIo		io;				/* the table; its context is this struct */
	const QcIo *base;
	int			n;
	QcMount		mounts[QC_MOUNTS_MAX];
} QcMounts;

/* Set up the table and add mounts. The struct and the other tables must not move while in use. */
extern void qc_mounts_init(QcMounts *self, const QcIo *base);
extern void qc_mounts_add(QcMounts *self, const char *prefix, const QcIo *io);

#endif							/* QC_DIR_MOUNT_H */
