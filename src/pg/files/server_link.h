/*
 * server_link.h
 *		Which server a data directory outside PGDATA belongs to (doc/protocol.md, R12).
 *
 * A copy of PGDATA has the original's settings and system identifier. On the same machine it thus finds
 * the original's directory of qlog, which is newer than its own tables. Its redo would write there, and
 * its start would cut what its WAL does not know. So such a directory records its own path and that
 * of PGDATA.
 */
#ifndef QLOG_FILES_SERVER_LINK_H
#define QLOG_FILES_SERVER_LINK_H

#include "postgres.h"

#include "core/base/error.h"

/* In the postmaster, before anything is written: raise FATAL if another PGDATA still claims the directory. */
extern void qlog_server_link_check(void);

/* Record the paths, once a start has accepted and locked the directory. */
extern QcStatus qlog_server_link_note(QcError *err);

#endif							/* QLOG_FILES_SERVER_LINK_H */
