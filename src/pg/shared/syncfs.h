/*
 * syncfs.h
 *		Syncing whole file systems.
 *
 * The system tells of a failed write-back once for each open descriptor, and a descriptor that is opened after somebody was told knows
 * nothing of it.	So each process inherits descriptors that the postmaster has opened before anybody wrote.
 */
#ifndef QLOG_SHARED_SYNCFS_H
#define QLOG_SHARED_SYNCFS_H

#include "postgres.h"

/* The postmaster, before it starts anybody: open what is to be synced later. */
extern void qlog_syncfs_hold(void);

/*
 * Sync the whole file system that holds the data directory, and the one that holds the journal.  0 or an errno value; ENOSYS where the system cannot do
 * it, where it would not report failed write-back (Linux before 5.8), and where no descriptor is from before the writes: a file system that was
 * mounted after the server had started.
 */
extern int	qlog_syncfs(void);

#endif							/* QLOG_SHARED_SYNCFS_H */
