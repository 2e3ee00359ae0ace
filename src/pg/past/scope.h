/*
 * scope.h
 *		The queues whose history a call may see, and the gaps that concern them.
 *
 * Rows contain message ids, so they are shown to the roles that may see ids elsewhere. A text may quote a payload, and a
 * dedup id may give one away, so these need the privilege to read payloads.
 */
#ifndef QLOG_PAST_SCOPE_H
#define QLOG_PAST_SCOPE_H

#include "pg/past/snapshot.h"

#include "fmgr.h"
#include "utils/hsearch.h"

/* A queue that the history names, and the current role's access to it. */
typedef struct QlogPastQueue
{
	uint64		past_id;
	bool		is_shown;		/* false also if it is dropped, or in another database */
	bool		shows_texts;
	Datum		name;
	int64		born_at;		/* earlier gaps do not concern it */
	int64		off_until;		/* its history is complete only after this time; 0 if it was always
								 * on */
} QlogPastQueue;

/* The queues of one call. */
typedef struct QlogPastScope
{
	const QlogPastQueue *only;	/* the one that the call names, or NULL */
	const QlogPastQueue *last;
	HTAB	   *queues;
	bool		knows_successors;
} QlogPastScope;

/* A gap, and the one queue that it concerns, or NULL if there may be several. Return true to see no more. */
typedef bool (*QlogGapVisitor) (void *context, const QcPastGap *gap, const QlogPastQueue *queue);

/* Begin with the argument that may name a queue. Raises 42704, and 42501 unless the role may see its rows, and its texts if they are needed. */
extern QlogPastScope qlog_past_scope(NullableDatum queue, bool needs_texts);

/* Look a queue up, once for each call. */
extern const QlogPastQueue *qlog_past_queue(QlogPastScope *scope, uint64 past_id);

/* Visit the gaps of a snapshot that reach into the period [since, until), and concern a queue that the role sees. */
extern void qlog_past_visit_gaps(QlogPastScope *scope, const QlogPastSnapshot *snapshot, int64 since, int64 until,
								 QlogGapVisitor visit, void *context);

/* Warn if such a gap leaves the rows of these kinds incomplete, or the totals if there is no kind. */
extern void qlog_past_warn_of_gaps(QlogPastScope *scope, const QlogPastSnapshot *snapshot, int64 since, int64 until, uint32 kinds);

/* Are the totals of a queue complete in a period? */
extern bool qlog_past_is_complete(const QlogPastSnapshot *snapshot, const QlogPastQueue *queue, int64 since, int64 until);

/* Convert an argument that may give a time, or return the fallback. */
extern int64 qlog_past_time_argument(NullableDatum time, int64 fallback);

#endif							/* QLOG_PAST_SCOPE_H */
