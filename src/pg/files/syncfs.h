/*
 * syncfs.h
 *		Syncing the whole file system of the logs, for the group commit leader and for recovery.
 *
 * The kernel reports a failed write-back once for each open descriptor. A descriptor that is
 * opened after the failure was reported to another one never sees it. So all processes inherit
 * a descriptor that the postmaster opened before the first write.
 *
 * That descriptor is on the parent directory of the logs. A mount point or the journal's site can
 * put a log on another device, whose files must be synced one by one.
 */
#ifndef QLOG_FILES_SYNCFS_H
#define QLOG_FILES_SYNCFS_H

#include "postgres.h"

/* Open the descriptor. The postmaster calls this before it starts any child. */
extern void qlog_syncfs_hold(void);

/*
 * Would qlog_syncfs() sync this log file? It would not if the file is on another device or cannot be
 * found, or if syncfs() is missing or not reliable here (pg/base/platform.h). Costs one stat().
 */
extern bool qlog_syncfs_covers(uint64_t log, uint64_t file);

/*
 * Sync the file system. Returns 0 or an errno value. ENOSYS means that it covers no file.
 *
 * After a success the data may still lie in the cache of the device: XFS flushes that only if its
 * journal is dirty. The caller must then sync one of the covered files.
 */
extern int	qlog_syncfs(void);

#endif							/* QLOG_FILES_SYNCFS_H */
