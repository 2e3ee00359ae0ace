/*
 * follower.h
 *		The follower of a standby: connects core/recover/follow.h to the server.
 *
 * On a standby the checkpointer's process is the only one of qlog. It folds the stash between its
 * checkpoints, and also reclaims and scrubs (launch.c). No other process changes the state. Called
 * by checkpoint.c.
 */
#ifndef QLOG_WORKER_FOLLOWER_H
#define QLOG_WORKER_FOLLOWER_H

#include "postgres.h"

#include "pg/shared/shmem.h"

#include "core/base/error.h"
#include "core/recover/recover.h"

/* Share the state that qlog_recover has built, and open the gate for readers. */
extern void qlog_follower_begin(QcRecover *start);

/*
 * Fold a slice of the stash, and set *again as a QlogDutyStep would. Returns QC_END if the server is
 * promoted and everything is folded. After an error the state is unusable.
 */
extern QcStatus qlog_follower_step(QlogWorker *worker, QcRecover *start, int64 *again, QcError *err);

/* Has the follower stopped in the middle of a round, only to let other duties have their turn? */
extern bool qlog_follower_is_behind(void);

/* Does the state hold outcomes that must not be stored (doc/internals/protocol.md, F6)? */
extern bool qlog_follower_is_provisional(void);

#endif							/* QLOG_WORKER_FOLLOWER_H */
