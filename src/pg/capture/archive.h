/*
 * archive.h
 *		The files of the history, in the directory "past", and their inventory in shared memory.
 *
 * On a primary only the process with the sweeper's duty changes them, and it logs each change in the WAL. Redo repeats these
 * changes, so a standby decides nothing. Any backend reads the files without a lock, as far as its copy of the inventory says.
 */
#ifndef QLOG_CAPTURE_ARCHIVE_H
#define QLOG_CAPTURE_ARCHIVE_H

#include "pg/capture/buffer.h"

#include "core/past/change.h"

#define QLOG_PAST_DIRECTORY		"past"
#define QLOG_TRACES_DIRECTORY	"traces"	/* of releases before 4.0 */
#define QLOG_ALL_CONVERTED		PG_UINT64_MAX	/* QcPastInventory.converted, once that directory
												 * may go */

extern Size qlog_archive_size(void);
extern void qlog_archive_init(void *block, bool fresh);

/*
 * Return a palloc'ed copy of the inventory, which is loaded at the first call in this run of the server. If `figures` is
 * given, it gets the buffer as of the same moment: each row is then either in a file or in the buffer.
 *
 * A damaged inventory is made anew from the directory, with a gap. If there is no history yet, saved_at is 0.
 */
extern QcPastInventory *qlog_archive_inventory(QlogBufferFigures *figures);

/* Show readers a changed inventory, and free so many bytes of the buffer, whose rows the files now have. */
extern void qlog_archive_show(const QcPastInventory *inventory, Size filed);

/* Log and store a changed inventory, and delete the files that it does not list. Readers see it even if storing fails. */
extern QcStatus qlog_archive_save(QcPastInventory *inventory, QcError *err);

/* Write blocks or a filter behind the blocks that the file has, and log that. Nothing is logged if it fails. */
extern QcStatus qlog_archive_write(QcPastChangeKind kind, const QcPastFile *file, const uint8 *bytes, Size len, QcError *err);

/* Read a part of a file, and return the number of bytes. It is too small if the file is short, missing or unreadable. */
extern Size qlog_archive_read(const QcPastFile *file, uint64 offset, uint8 *bytes, Size len);

/* The files from this number on have been opened by this server since its start. */
extern uint64 qlog_archive_own_from(void);
extern void qlog_archive_set_own_from(uint64 number);

/* Repeat a logged change. A failure is only written to the server log. */
extern void qlog_archive_redo(const QcPastChange *change);

#endif							/* QLOG_CAPTURE_ARCHIVE_H */
