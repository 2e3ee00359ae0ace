/*
 * pop_skip.h
 *		Keeping from a pop the messages that its own transaction has deleted or set for later.
 *
 * The state knows nothing of these requests before COMMIT, so the pop leases such messages like others
 * and hands them back uncounted. In an ordered partition the later messages go back with them.
 * No lock may be held.
 */
#ifndef QLOG_MESSAGE_POP_SKIP_H
#define QLOG_MESSAGE_POP_SKIP_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "pg/message/pop_take.h"

/* What one call has skipped. It begins as zeros. */
typedef struct QlogSkips
{
	List	   *messages;		/* of the newest lease, in the order of delivery */
	uint64		held_up;		/* an ordered partition with one of them, or 0 */
	List	   *leases;			/* earlier ones, which had nothing else */
} QlogSkips;

/* Must this message of the pop's new lease be left out? If so, it is noted. */
extern bool qlog_skips_note(QlogSkips *skips, const Pop *pop, const QlogLocation *loc, const QcMessage *message);

/*
 * Take the noted messages out of pop->locs, and hand them back. If there are no others, they stay
 * leased instead, so that the next attempt gets past them.
 */
extern void qlog_skips_settle(QlogSkips *skips, Pop *pop);

/* Hand back what has stayed leased. */
extern void qlog_skips_end(QlogSkips *skips);

#endif							/* QLOG_MESSAGE_POP_SKIP_H */
