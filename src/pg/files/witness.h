/*
 * witness.h
 *		What PGDATA remembers of the queues, outside their directory (doc/internals/protocol.md, R11).
 *
 * The file qlog.witness travels with the tables, so it shows if qlog's directory is missing or older
 * than they are. It has two lines: how far the logs have come, and how far the stash has. Each has
 * a checksum, and is written by one call. After pg_upgrade, a third line has the seq of the adoption.
 *
 * Both are lower bounds, written after the work that they describe is durable. So they are
 * overwritten in place and mostly not synced. A line that cannot be read says nothing, and one that
 * cannot be written is only logged. No function here takes a lock.
 *
 * A line has 256 bytes, padded with blanks. It holds decimal numbers with a blank after each: the
 * version (1), the directory id, the number of queues, an epoch, a seq, a timeline and an LSN. The
 * CRC-32C of that text follows. The second line has 0 for the queues, and for an unknown id.
 *
 * The empty file qlog.restored says that the server began with a backup label, and that qlog has
 * not started since. The empty file qlog.upgraded says that pg_upgrade has brought the extension,
 * and that the old directory is neither adopted nor given up.
 */
#ifndef QLOG_FILES_WITNESS_H
#define QLOG_FILES_WITNESS_H

#include "postgres.h"

#include "core/recover/recover.h"

#define QLOG_WITNESS_FILE "qlog.witness"
#define QLOG_HANDOVER_FILE "qlog.handover"	/* see handover.h */

/* Fill in had_directory, had_logged, had_stashed and from_backup. */
extern void qlog_witness_read(QcRecover *recover);

/* The id of the directory that the server in this PGDATA has last used, or 0. */
extern uint64 qlog_witness_directory(const char *pgdata);

/* The number of queues that it had there. */
extern uint64 qlog_witness_queues(const char *pgdata);

/*
 * How far this server has brought the logs of that directory. It is 0 if nothing has happened since
 * the adoption that qlog_witness_note_adoption has noted, so another copy may still be adopted.
 */
extern void qlog_witness_note_adoption(void);
extern uint64 qlog_witness_seq(uint64 directory);

/* For the checkpointer and the guards of a primary: the logs are durable through seq. Never throws. */
extern void qlog_witness_logged(uint64 seq);

/* For the checkpointer of a standby: note whether the directory has queues, so that an empty one may be replaced. */
extern void qlog_witness_followed(void);

/* For redo: the stash is durable through this record. `directory` is the id that the WAL has named, or 0. */
extern void qlog_witness_stashed(uint64 directory, const QcWitness *witness);

/* A primary's start is complete, and has accounted for all that the file said. Replace that durably. */
extern void qlog_witness_started(void);

/*
 * At the postmaster's start, note durably that PGDATA has a backup label. PostgreSQL renames the
 * label long before qlog starts. The note is forgotten when a start has completed the logs.
 */
extern void qlog_witness_note_backup(void);
extern QcStatus qlog_witness_forget_backup(QcError *err);

/*
 * Note that pg_upgrade brings the extension to this cluster. A start cannot look into the databases,
 * so each one warns until the old directory is adopted, or the note is forgotten.
 */
extern void qlog_witness_note_upgrade(void);
extern bool qlog_witness_awaits_queues(const char *pgdata);
extern void qlog_witness_warn_of_upgrade(void);
extern void qlog_witness_forget_upgrade(void);

/* Has this cluster adopted its directory from another? For a started state. */
extern bool qlog_witness_has_adopted(void);

/* Remove the file, if it speaks of this directory. */
extern void qlog_witness_remove(uint64 directory_id);

#endif							/* QLOG_FILES_WITNESS_H */
