/*
 * root.h
 *		Creating and checking the data directory and its sites, before a start reads them.
 *
 * A directory inside PGDATA is as private as PGDATA, whose mode PostgreSQL checks. Its own mode is
 * ignored, because some platforms change it: fsGroup in Kubernetes makes every directory of a
 * volume group-writable. A directory elsewhere must be neither group-writable nor open to others.
 */
#ifndef QLOG_FILES_ROOT_H
#define QLOG_FILES_ROOT_H

#include "postgres.h"

#include "core/base/error.h"

/* Does this path lie inside PGDATA once symbolic links are resolved? It need not exist. */
extern bool qlog_root_in_pgdata(const char *path);

/* Does another server hold the lock file with this name in the directory? Only for the postmaster, which holds none. */
extern bool qlog_root_is_locked(const char *path, const char *name);

/* Return the system identifier in the IDENTITY of a data directory, or 0 if that cannot be read. */
extern uint64 qlog_root_system(const char *path);

/*
 * Check that the path is a directory owned by the server's user. Outside PGDATA, its mode must
 * also be as strict as PostgreSQL demands for PGDATA.
 */
extern QcStatus qlog_root_check(const char *path, QcError *err);

/*
 * Create the data directory if it is missing, and its sites if it is new. Check that they all are
 * private directories of the server's user. QC_IO and QC_NOSPACE name the path that failed.
 */
extern QcStatus qlog_root_make(QcError *err);

#endif							/* QLOG_FILES_ROOT_H */
