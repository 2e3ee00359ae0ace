/*
 * ages.h
 *		Dating the oldest of several messages, for the views.
 *
 * Only its record knows when a message was pushed. The memory index orders the records that it has, so one
 * read usually dates a whole group. Two things take further reads:
 *
 * - Records that have left the index, by a restart or a rewrite, have no known order.
 * - A copy that was redriven to another group alone is no message of this group, and only its frame says so.
 *
 * A reading of a view has an allowance for these reads. Without it the result is an estimate.
 */
#ifndef QLOG_FIGURES_AGES_H
#define QLOG_FIGURES_AGES_H

#include "pg/read/fetch.h"

#include "core/delivery/view.h"

/* A message that may be the oldest, as noted under the state lock. */
typedef struct QlogAgeCandidate
{
	QlogLocation loc;
	int64		last_push;		/* of its partition: the message is no newer */
	bool		is_last;		/* of its partition, so last_push is its time */
	bool		has_slept;		/* its partition has, so the index may lack even a new record */
} QlogAgeCandidate;

/* Which messages count. */
typedef enum QlogAgeKind
{
	QLOG_AGE_UNFINISHED,		/* those that a group has not finished */
	QLOG_AGE_UNDELIVERED,		/* those that it has never been given */
	QLOG_AGE_NEXT				/* those that the next pops of several groups take */
} QlogAgeKind;

/* What one reading of a view may still read. */
typedef struct QlogAgeAllowance
{
	int64		frames_left;
} QlogAgeAllowance;

/* The candidates of one hold of the state lock. */
typedef struct QlogAges
{
	QlogAgeAllowance *allowance;	/* the caller sets it */
	QlogAgeKind kind;
	uint64		queue;
	uint64		group;
	bool		may_search;		/* further records may be sought in the files */
	bool		may_be_copies;	/* some candidate may be for another group alone */
	uint32		n;
	QlogAgeCandidate candidates[QC_VIEW_CANDIDATES];
} QlogAges;

/* Return the allowance for one reading of a view, which covers so many queues. */
extern QlogAgeAllowance qlog_ages_allowance(uint32 nqueues);

/* Does the allowance cover another read? */
extern bool qlog_ages_may_read(const QlogAgeAllowance *allowance);

/* Note the candidates of a group. For QLOG_AGE_NEXT, any group of their queue will do. The caller holds the state lock. */
extern void qlog_ages_note(QlogAges *ages, QlogAgeKind kind, const QcGroup *group, const QcCandidates *found);

/* Return the time of the oldest push, by the present clock, or PG_INT64_MAX if there is none. No lock may be held. */
extern int64 qlog_ages_oldest(const QlogAges *ages);

#endif							/* QLOG_FIGURES_AGES_H */
