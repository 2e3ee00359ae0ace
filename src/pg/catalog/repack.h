/*
 * repack.h
 *		Telling pg_repack of the changes to qlog_dumped_queues.
 *
 * pg_repack copies a table, logs the later changes with a trigger, and applies them to the copy. The rows of
 * that table are written without the executor (stored.h), so the copy would lack those changes.
 *
 * No other trigger is called: the rows are written in the middle of a commit, where a user's code must not run.
 * All other tables of qlog's extensions are written through the executor, and need nothing like this.
 *
 * Tests: tap 990.
 */
#ifndef QLOG_CATALOG_REPACK_H
#define QLOG_CATALOG_REPACK_H

#include "postgres.h"

#include "access/htup.h"
#include "utils/relcache.h"

/*
 * Report a change to pg_repack, if it is at work on the table. `before` is NULL for an insertion, and `after`
 * for a deletion. The caller has locked the table for writing, and has an active snapshot.
 */
extern void qlog_repack_report(Relation table, HeapTuple before, HeapTuple after);

#endif							/* QLOG_CATALOG_REPACK_H */
