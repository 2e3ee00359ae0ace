/*
 * sleepers.h
 *		Sleeping partitions in the server (core/state/sleep.h).
 *
 * Each process reads the rows of sleepers from the checkpoint store by itself, so rousing needs no
 * worker and goes on while a checkpoint or a snapshot is written.
 */
#ifndef QLOG_FILES_SLEEPERS_H
#define QLOG_FILES_SLEEPERS_H

#include "postgres.h"

#include "core/checkpoint/rouse.h"
#include "store/store.h"

/* The second store, inside the directory of the first (pg/worker/divert.h). Backup tools skip this prefix. */
#define QLOG_DIVERTED_STORE "pgsql_tmp.qlog_store"

/* Does this name exist in the directory of the first store? In doubt it does. */
extern bool qlog_store_has(const char *name);

/* Do checkpoints go to the second store? */
extern bool qlog_store_is_diverted(void);

/* Absolute path of the directory of the store in use. */
extern void qlog_store_path(char path[MAXPGPATH]);

/* Close the store if its file has been replaced. Returns true if this process still has it open for reading. */
extern bool qlog_sleepers_catch_up(void);

/* Ask for a checkpoint without waiting, and return the number that checkpoints_done will then reach. */
extern uint32 qlog_checkpoint_ask(void);

/* Wait at most so long for that checkpoint, and return true if it is stored. Never raises: a cancel only ends the wait. */
extern bool qlog_checkpoint_await(uint32 number, int64 us);

/* Is there no hope for a checkpoint at present? */
extern bool qlog_store_is_stuck(void);

/*
 * Let the partitions of the shared state sleep. Only the checkpointer calls this. A process must not
 * open the store twice, so it reads through the variable *store from now on.
 */
extern void qlog_sleepers_attach(QsStore **store);

/* A QcRecoverHooks.store_rows for the start: stage the dirty rows in the store, without committing them. */
extern QcStatus qlog_sleepers_stage(void *context, QcError *err);

/*
 * These lookups rouse a sleeper, and return NULL only if there is no such partition. The caller holds
 * the state lock, which may be released meanwhile (core/checkpoint/rouse.h). If the partition cannot
 * be roused, they release the lock and raise an error.
 */
extern QcPartition *qlog_rouse_id(uint64 id);
extern QcPartition *qlog_rouse_name(uint64 queue, const char *name, uint16 len);
extern QcPartition *qlog_rouse_after(uint64 queue, uint64 after);

/*
 * Return the urgency for rousing a partition that is about to change. While checkpoints pause, it could
 * not sleep again, so it must leave the reserve to pops and answers. The caller holds the state lock.
 */
extern QcUrgency qlog_rouse_urgency(void);

/* Unless the status of a rouse is QC_OK, release the state lock and raise the error. */
extern void qlog_rouse_check(QcStatus status, const QcError *err);

/*
 * Rouse the partitions in which the views look for a queue's oldest messages. Look at once, because rousing
 * for the next queue may evict them. Takes the state lock; never raises.
 */
extern void qlog_rouse_for_view(uint64 queue);

#endif							/* QLOG_FILES_SLEEPERS_H */
