/*
 * from_wal.h
 *		Finding the records of a damaged log in the WAL since PostgreSQL's last checkpoint (doc/internals/protocol.md, R14).
 *
 * That WAL is always on disk. The only caller is qlog_repair(), on a primary and without the state lock.
 */
#ifndef QLOG_DAMAGE_FROM_WAL_H
#define QLOG_DAMAGE_FROM_WAL_H

#include "pg/damage/verify.h"

#include "core/recover/refill.h"

/*
 * Find the holes of the log that was just verified, and the records for them. Nothing is written.
 * The result lasts as long as the current memory context.
 */
extern QcRefill *qlog_from_wal_find(const QlogVerify *verify);

/* Write the records into one part of these holes, and have all processes forget the file. */
extern void qlog_from_wal_write(QcRefill *refill, const QcHolePart *part);

#endif							/* QLOG_DAMAGE_FROM_WAL_H */
