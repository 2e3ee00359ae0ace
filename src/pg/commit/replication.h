/*
 * replication.h
 *		The moment from which a server replicates its queues.
 *
 * A server from which nothing was ever copied writes each message once. That ends for good with
 * the first walsender, base backup, replication slot, archive or synchronous standby. The change
 * is an entry, and all entries up to it are durable in the logs before any file is copied. So a
 * backup and the WAL together miss nothing.
 */
#ifndef QLOG_COMMIT_REPLICATION_H
#define QLOG_COMMIT_REPLICATION_H

#include "postgres.h"

#include "core/base/error.h"

/* Install the hook that notices walsenders. Called by _PG_init. */
extern void qlog_replication_init(void);

/*
 * This process is about to let the server be copied: begin to replicate, and log `reason`. If qlog is
 * not in service, it begins before its gate opens. Raises an error if the entry cannot be logged.
 */
extern void qlog_replication_demand(const char *reason);

/* Begin to replicate if a setting, a slot or an earlier demand calls for it. For the checkpointer of a primary. */
extern QcStatus qlog_replication_check(QcError *err);

/* Make that check, and open the gate only if it succeeds. No demand can slip between the two. */
extern QcStatus qlog_replication_open_gate(QcError *err);

#endif							/* QLOG_COMMIT_REPLICATION_H */
