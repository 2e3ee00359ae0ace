/*
 * copy_check.h
 *		Noticing that the data directory is a copy, even if the marker was copied with it.
 *
 * Base backups skip names that begin with pgsql_tmp, and thus the marker (core/dir/dir.h); cp,
 * rsync and tar do not. The file pgsql_tmp.qlog_place records its own inode number and creation
 * time, which no copy of it shares. Moving the directory, changing modes, or a new device number
 * after a reboot does not make it a copy.
 *
 * The checkpointer calls in here during a start.
 */
#ifndef QLOG_FILES_COPY_CHECK_H
#define QLOG_FILES_COPY_CHECK_H

#include "postgres.h"

#include "core/base/error.h"

/* Call before opening the directory. If it is a copy, remove the marker so that recovery knows. */
extern QcStatus qlog_copy_check(QcError *err);

/*
 * Once the directory has been accepted, record it as an original, unless the file says so already.
 */
extern QcStatus qlog_copy_note_original(QcError *err);

#endif							/* QLOG_FILES_COPY_CHECK_H */
