/*
 * totals.h
 *		Adding rows and stored tallies up, for a query or for the next file of totals.
 *
 * The totals of the history are the tallies in its files of totals, plus the rows that are not counted there yet.
 */
#ifndef QLOG_PAST_TOTALS_H
#define QLOG_PAST_TOTALS_H

#include "pg/past/snapshot.h"

#include "utils/hsearch.h"

#include "core/past/tally.h"

/* Tallies in the making, in palloc'ed memory. The caller sets the first four fields, and zeroes the others. */
typedef struct QlogTotals
{
	uint64		queue;			/* 0 = all */
	int64		first_hour;		/* only the hours [first_hour, end_hour) since the Unix epoch count */
	int64		end_hour;
	int64		step;			/* so many hours make one tally, which has the number of the first */

	HTAB	   *sums;
	struct QlogSum *last;		/* of the previous row, or NULL if that did not count */
	uint32		last_counts[2]; /* the places of its outcome and of its bucket; the second is
								 * PG_UINT32_MAX if it has none */
} QlogTotals;

/* Add the tallies of a file of totals. Returns false if it is damaged, and then adds its gap to the inventory. */
extern bool qlog_totals_add_file(QlogTotals *totals, const QcPastFile *file, QcPastInventory *inventory);

/* Add the rows that the files of totals do not count yet, and note damage in the same way. */
extern void qlog_totals_add_uncounted(QlogTotals *totals, QcPastInventory *inventory);

/* Add all that the history has, and return the snapshot that this was taken from. */
extern QlogPastSnapshot qlog_totals_add_all(QlogTotals *totals);

/* Return the *n tallies, by hour, queue and group. */
extern const QcTally **qlog_totals_sorted(const QlogTotals *totals, Size *n);

#endif							/* QLOG_PAST_TOTALS_H */
