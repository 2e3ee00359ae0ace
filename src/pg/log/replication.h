/*
 * replication.h
 *		The moment from which a server replicates its queues.
 *
 * A server cannot notice a disk snapshot, or a copy that is made while it is stopped. So it
 * replicates from its first start with a wal_level that allows a copy to be rolled forward, and
 * then for good. The change is an entry, which precedes all work of that start's clients.
 */
#ifndef QLOG_LOG_REPLICATION_H
#define QLOG_LOG_REPLICATION_H

#include "postgres.h"

#include "core/base/error.h"

/* Install the hook that notices walsenders. Called by _PG_init. */
extern void qlog_replication_init(void);

/* Begin to replicate, unless wal_level is minimal. The checkpointer calls this before it opens the gate. */
extern QcStatus qlog_replication_begin(QcError *err);

#endif							/* QLOG_LOG_REPLICATION_H */
