/*
 * stash.h
 *		Redo's side of the stash (core/dir/stash_segments.h).
 *
 * Only the startup process writes the stash, through rmgr.c. Redo never fails because of a
 * record's content. A failure to write or sync is FATAL and ends the server's recovery, because
 * going on would lose committed messages.
 */
#ifndef QLOG_LOG_STASH_H
#define QLOG_LOG_STASH_H

#include "postgres.h"

#include "core/format/walrec.h"

/* If a signal file asks for archive recovery, mark the directory as a standby's. */
extern void qlog_stash_mark_standby(void);

/* Cut the stash back to the point from which redo begins. */
extern void qlog_stash_begin(void);

/* Append a record, and publish it to the follower. */
extern void qlog_stash_append(const QcStashRecord *record);

/* Make the appended records durable. */
extern void qlog_stash_sync(void);

/* Do that before a checkpoint record, and tell the witness (pg/files/witness.h). */
extern void qlog_stash_secure(void);

/* Sync and close: the end of redo. */
extern void qlog_stash_end(void);

#endif							/* QLOG_LOG_STASH_H */
