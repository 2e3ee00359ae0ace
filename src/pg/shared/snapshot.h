/*
 * snapshot.h
 *		Requesting checkpoints and snapshots, and the low-water mark that follows from them.
 *
 * The low-water mark (qc_low_water) is the least of the marks of the checkpoint and the kept
 * snapshots. No start needs an entry at or below it. The checkpointer takes a snapshot every
 * qlog.snapshot_interval, after a certain amount of log, if one would free disk space
 * (qlog_snapshot_wish), and on request (qlog_checkpoint).
 *
 * The callers are the code that removes entries or files, and pg/sql/checkpoint.c.
 */
#ifndef QLOG_SHARED_SNAPSHOT_H
#define QLOG_SHARED_SNAPSHOT_H

#include "postgres.h"

/* Return qc_low_water. Takes the state lock, shared. */
extern uint64 qlog_low_water(void);

/*
 * Ask for earlier snapshots, as far as they are cheap, because a higher low-water mark would free
 * disk space. Repeat the call for as long as that is true. Needs no lock and never raises.
 */
extern void qlog_snapshot_wish(void);

/*
 * Request a checkpoint, and optionally a snapshot of it, and wait interruptibly. Returns the mark
 * of the snapshot if one was requested, otherwise that of the checkpoint. Raises 58030 if the
 * checkpointer fails.
 */
extern uint64 qlog_checkpoint_now(bool snapshot);

/* Has any process asked for a checkpoint that is not stored yet? Needs no lock. */
extern bool qlog_checkpoint_is_requested(void);

#endif							/* QLOG_SHARED_SNAPSHOT_H */
