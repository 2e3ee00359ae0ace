/*
 * rmgr_id.h
 *		The id of our resource manager (qlog.rmgr_id), and WAL that was written under another one.
 *
 * The setting decides only which id this server writes. The WAL that it replays may have any: from
 * before a change of the setting, from a primary with another value, or from an archive. An id that
 * we have given up may belong to another library by now. So redo looks at the records of all custom
 * resource managers, and knows ours by their content (doc/internals/protocol.md, V2).
 */
#ifndef QLOG_LOG_RMGR_ID_H
#define QLOG_LOG_RMGR_ID_H

#include "postgres.h"

#include "access/xlog_internal.h"

/* _PG_init. The registration waits until all libraries are loaded, so that a clash gets our hint. */
extern void qlog_rmgr_id_init(const RmgrData *rmgr);

/* The postmaster has read these from IDENTITY. former_id is 0 if the id has never changed. */
extern void qlog_rmgr_id_recorded(uint64 directory_id, int former_id);

/* Begin and end looking at the records of all custom resource managers. In the startup process. */
extern void qlog_rmgr_id_begin_redo(void);
extern void qlog_rmgr_id_end_redo(void);

#endif							/* QLOG_LOG_RMGR_ID_H */
