/*
 * stash.h
 *		The stash: the file into which redo copies our WAL records (core/format/walrec.h).
 *
 * Only the startup process writes it, through rmgr.c, and only our recovery removes it. The first
 * record opens the file and cuts off a torn tail. A failure to write or sync is FATAL and ends the
 * server's recovery, because going on would lose committed messages.
 */
#ifndef QLOG_COMMIT_STASH_H
#define QLOG_COMMIT_STASH_H

#include "postgres.h"

#include "core/format/walrec.h"

/* Append a record.	Startup process. */
extern void qlog_stash_append(const QcStashRecord *record);

/* Make the appended records durable. */
extern void qlog_stash_sync(void);

/* Sync and close: the end of redo. */
extern void qlog_stash_end(void);

#endif							/* QLOG_COMMIT_STASH_H */
