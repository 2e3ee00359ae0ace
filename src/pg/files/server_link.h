/*
 * server_link.h
 *		Which server a directory of qlog outside PGDATA belongs to (doc/internals/protocol.md, R12).
 *
 * A copy of PGDATA has the original's settings and system identifier. On the same machine it thus finds
 * the original's data directory, journal or checkpoint, which are newer than its own tables. Its redo
 * would write there, and its start would cut what its WAL does not know. So each such directory records
 * the PGDATA that uses it.
 */
#ifndef QLOG_FILES_SERVER_LINK_H
#define QLOG_FILES_SERVER_LINK_H

#include "postgres.h"

#include "core/base/error.h"

/*
 * In the postmaster, before anything is written: raise FATAL if another PGDATA still claims one of the
 * directories, or if this PGDATA is a restored backup and the directory is not.
 */
extern void qlog_server_link_check(void);

/* Record this PGDATA, once a start has accepted and locked the directories. */
extern QcStatus qlog_server_link_note(QcError *err);

#endif							/* QLOG_FILES_SERVER_LINK_H */
