/*
 * last_stop.h
 *		The file STOPPED, by which qlog_adopt() tells the old cluster's last directory from an earlier copy.
 *
 * After a clean stop the file has the cluster's next transaction id, which pg_upgrade carries over.
 * Each start uses up one id, so the directory of an earlier stop has a lower one, even if only queues
 * have changed since. While the queues are served, the file has zeros.
 *
 * A failure to write it is only logged: the file then looks older than it is, which is the safe side.
 *
 * The keys are next_xid, with its epoch, and seq. Directories of 1.0 and 1.1 lack the file.
 */
#ifndef QLOG_FILES_LAST_STOP_H
#define QLOG_FILES_LAST_STOP_H

#include "postgres.h"

#include "core/base/error.h"
#include "core/base/io.h"

/* The contents of the file. */
typedef struct QlogLastStop
{
	uint64_t	next_xid;		/* with its epoch; 0 = the server ran, or has crashed */
	uint64_t	seq;			/* of the newest entry */
} QlogLastStop;

/* Read the file. Returns QC_MISSING for a directory that no release after 1.1 has served. */
extern QcStatus qlog_last_stop_read(const QcIo *io, QlogLastStop *stop, QcError *err);

/* Has pg_upgrade taken this cluster from a later stop than that? Needs a transaction. */
extern bool qlog_last_stop_is_outdated(const QlogLastStop *stop);

/* Write the zeros, before a primary opens its gate. */
extern void qlog_last_stop_clear(void);

/* The postmaster's on_shmem_exit callback. It writes the file if the queues were served and the stop is clean. */
extern void qlog_last_stop_note(int code, Datum arg);

#endif							/* QLOG_FILES_LAST_STOP_H */
