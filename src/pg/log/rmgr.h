/*
 * rmgr.h
 *		qlog's resource manager: our records in PostgreSQL's WAL (bodies: core/format/walrec.h).
 */
#ifndef QLOG_LOG_RMGR_H
#define QLOG_LOG_RMGR_H

#include "pg/shared/shmem.h"

#include "access/xlogdefs.h"

#include "core/commit/plan.h"
#include "core/format/walrec.h"

/* _PG_init, while preloading. */
extern void qlog_rmgr_init(void);

/*
 * Insert the record of an entry (QC_WAL_ENTRY), or of one that begins an epoch. May be called in a
 * critical section.
 */
extern XLogRecPtr qlog_wal_entry(QcWalKind kind, const uint8 *body, uint32 len);

/* Insert a barrier record. May be called in a critical section. */
extern XLogRecPtr qlog_wal_barrier(const QcWalMark *mark);

#endif							/* QLOG_LOG_RMGR_H */
