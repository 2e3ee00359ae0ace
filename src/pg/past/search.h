/*
 * search.h
 *		Finding rows in the history, with their texts, oldest first.
 */
#ifndef QLOG_PAST_SEARCH_H
#define QLOG_PAST_SEARCH_H

#include "pg/past/snapshot.h"

/* The conditions of a search. A row must meet all of them. */
typedef struct QlogPastQuery
{
	uint32		kinds;			/* QC_PAST_BIT of each */
	uint8		flags;			/* that it must have */
	uint64		queue;			/* 0 = any */
	const uint8 *id;			/* NULL = any */
	uint64		dedup;			/* 0 = any */
	QcStr		partition;		/* without bytes: any */
	const uint8 *trace_id;		/* NULL = any */
	int64		since;			/* inclusive */
	int64		until;			/* exclusive */
	uint64		limit;			/* only the newest so many; 0 = all */
	bool		checks_files;	/* look for damage in all files of the period, even those without
								 * such rows */
	uint64		checked_key;	/* but only in those that may have this key of the filter; 0 = all */

	/* The last condition. */
	bool		(*accepts) (void *context, const QcPastRow *row);
	void	   *context;

	/* If set, it passes further rows to `consider`, which then count like recorded ones. */
	void		(*add_rows) (void *context, QcPastVisitor consider, void *search);
} QlogPastQuery;

/* Return the key of the filter that the fewest files have, among those of a query's jobs. Returns 0 if it names no job. */
extern uint64 qlog_past_key_of_jobs(const QlogPastQuery *query);

/*
 * Visit the matching rows in the order of their times, and then of their ids. The visitor gets the query's context. A row
 * with QC_PAST_HAD_TEXT lacks its text if that has gone. What does not fit into work_mem is sorted on disk. No lock may be held.
 */
extern void qlog_past_search(const QlogPastSnapshot *snapshot, const QlogPastQuery *query, QcPastVisitor visit);

#endif							/* QLOG_PAST_SEARCH_H */
