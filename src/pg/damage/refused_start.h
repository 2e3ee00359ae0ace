/*
 * refused_start.h
 *		The data that a refused start would have to give up, and the permission to do so.
 *
 * A refused start reports its obstacles (core/recover/salvage.c), and the report stays in shared
 * memory while the gate is closed. qlog_repair(NULL) shows it and may grant exactly that salvage.
 * The checkpointer then starts once more with the grant, which no later start can use. The losses
 * are written to the server log.
 *
 * The callers are pg/worker/recover.c, which alone writes the report, pg/worker/start_retry.c, and
 * qlog_repair().
 */
#ifndef QLOG_DAMAGE_REFUSED_START_H
#define QLOG_DAMAGE_REFUSED_START_H

#include "pg/shared/shmem.h"

#include "core/recover/recover.h"

/* Before a start: move a pending grant into *recover, and clear the report. */
extern void qlog_refused_start_begin(QcRecover *recover);

/* The hook QcRecoverHooks.given_up: add messages [first, end) of a partition to the report. */
extern void qlog_refused_start_run(void *context, uint64_t partition, uint64_t first, uint64_t end);

/* After a start: complete the report, and log the losses if the start has succeeded. */
extern void qlog_refused_start_end(const QcRecover *recover, QcStatus status);

/* A follower knows its losses only when it has folded the whole stash, so they are logged at its promotion. */
extern void qlog_refused_start_promoted(const QcRecover *recover);

/* Is the gate closed because the last start has failed? */
extern bool qlog_refused_start_stands(void);

/* Has a salvage been granted, so that another start is due? */
extern bool qlog_refused_start_granted(void);

/* Grant the reported salvage, and wake the checkpointer. */
extern void qlog_refused_start_grant(void);

/*
 * Copy the names of a partition and its queue into buffers of QLOG_NAME_MAX bytes. Returns false
 * if the state does not know them. Takes the state lock, shared.
 */
extern bool qlog_refused_start_names(uint64 partition, char *queue, uint16 *queue_len, char *name, uint16 *name_len);

#endif							/* QLOG_DAMAGE_REFUSED_START_H */
