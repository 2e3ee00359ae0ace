/*
 * room.h
 *		Making room in the logs: new logs, and longer files.
 *
 * None of these functions may be called under the state lock.
 */
#ifndef QLOG_LOG_ROOM_H
#define QLOG_LOG_ROOM_H

#include "pg/shared/shmem.h"

#include "core/commit/plan.h"

/*
 * Zero-fill a log file as told, unless another process has done so meanwhile. If the disk cannot
 * take it all, only the necessary part is added; for an entitled caller that may come from the
 * reserve (pg/files/disk.h).
 */
extern QcStatus qlog_extend(const QcExtend *extend, bool entitled, QcError *err);

/*
 * Give a log a place for its next records after somebody has removed its files. An entry that has
 * its seq cannot fail any more, so a write to a file that is gone would be a PANIC.
 * Returns true if the log has left its active file.
 */
extern bool qlog_log_restore_room(uint64 log);

/*
 * Make the files of a new log and add it to the state, ahead of the entry that creates its queue.
 * A shared log exists already. May raise 53100, 53200, 58030.
 */
extern void qlog_log_make(uint64 log);

/* Undo qlog_log_make because the queue was not created after all.  Never raises. */
extern void qlog_log_abandon(uint64 log);

#endif							/* QLOG_LOG_ROOM_H */
