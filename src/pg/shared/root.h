/*
 * root.h
 *		The directories that hold everything: made, and judged, before a start looks into them.
 *
 * Whatever lies inside PGDATA is as private as PGDATA, whose mode PostgreSQL judges: platforms set modes below it as they like
 * (fsGroup of Kubernetes makes every directory of a volume writable for its group).  A directory elsewhere must not be writable
 * for its group nor open to others, as PostgreSQL demands of PGDATA.
 */
#ifndef QLOG_SHARED_ROOT_H
#define QLOG_SHARED_ROOT_H

#include "postgres.h"

#include "core/base/error.h"

/* Does this path, which need not exist, lie inside PGDATA, whatever way leads there? */
extern bool qlog_root_in_pgdata(const char *path);

/*
 * Create the data directory unless it exists, and its sites when it is new; check that they are directories of the server's user that
 * nobody else can get at.	QC_IO and QC_NOSPACE name the path that failed.
 */
extern QcStatus qlog_root_make(QcError *err);

#endif							/* QLOG_SHARED_ROOT_H */
