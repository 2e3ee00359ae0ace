/*
 * syncfs.h
 *		Syncing whole file systems, for the group commit leader.
 *
 * The kernel reports a failed write-back once for each open descriptor. A descriptor that is
 * opened after the failure was reported to another one never sees it. So all processes inherit
 * descriptors that the postmaster opened before the first write.
 */
#ifndef QLOG_FILES_SYNCFS_H
#define QLOG_FILES_SYNCFS_H

#include "postgres.h"

/* Open the descriptors. The postmaster calls this before it starts any child. */
extern void qlog_syncfs_hold(void);

/*
 * Sync the file systems that hold the data directory and the journal. Returns 0 or an errno value.
 * ENOSYS means that the caller must sync each file instead: syncfs() is missing or not reliable
 * here (pg/base/platform.h), or the file system was mounted after the server's start.
 *
 * After a success the data may still lie in the cache of the device: XFS flushes that only if its
 * journal is dirty. The caller must then sync one file on each of the file systems.
 */
extern int	qlog_syncfs(void);

#endif							/* QLOG_FILES_SYNCFS_H */
