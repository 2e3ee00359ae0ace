/*
 * snapshot.h
 *		The history as of one moment, for a query.
 */
#ifndef QLOG_PAST_SNAPSHOT_H
#define QLOG_PAST_SNAPSHOT_H

#include "pg/past/buffered.h"
#include "pg/past/filed.h"

/* Each row is either in the files, as far as the inventory says, or in `records`. Readers add the gaps that they find to the inventory. */
typedef struct QlogPastSnapshot
{
	QcPastInventory *inventory;
	uint8	   *records;
	Size		len;
	int64		horizon;
} QlogPastSnapshot;

/* Take a snapshot, in palloc'ed memory. */
extern QlogPastSnapshot qlog_past_snapshot(void);

/* Visit the rows of the wanted records. */
extern void qlog_past_snapshot_read(const QlogPastSnapshot *snapshot, QlogBufferedReader reader);

/* Has a file of the snapshot been deleted since, because the history has gone on? */
extern bool qlog_past_file_has_gone(const QcPastFile *file);

#endif							/* QLOG_PAST_SNAPSHOT_H */
