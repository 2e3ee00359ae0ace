/*
 * copy_check.h
 *		Noticing that the data directory is a copy although the tool has copied the marker, too.
 *
 * Base backups leave names that begin with pgsql_tmp behind, and so the marker (core/dir/dir.h); cp, rsync and tar do not.  The file
 * pgsql_tmp.qlog_place holds what no copy of it has: its own number in the file system, and when it was made there.	A directory that was
 * moved, a device that has another number after a boot, and changed modes are no copies.
 */
#ifndef QLOG_SHARED_COPY_CHECK_H
#define QLOG_SHARED_COPY_CHECK_H

#include "postgres.h"

#include "core/base/error.h"

/* Before the directory is opened: in a copy the marker is removed, which tells everybody else. */
extern QcStatus qlog_copy_check(QcError *err);

/* The directory is there, and is judged: have the file say where it is. */
extern QcStatus qlog_copy_note_original(QcError *err);

#endif							/* QLOG_SHARED_COPY_CHECK_H */
