/*
 * unreadable.h
 *		Messages of a delivery that cannot be read, their records being damaged or gone.
 *
 * They are left out of what the pop returns and given back at once: that delivery counts for them and for no other
 * message, so that each of them ends as a dead letter (dead_letter.h) and holds up nothing meanwhile.	 In an ordered
 * partition everything behind such a message is given back with it: what cannot be read either (mostly messages of
 * the same record) is charged as well, the rest is not.
 *
 * Caller: pg/sql/pop.c.
 */
#ifndef QLOG_DAMAGE_UNREADABLE_H
#define QLOG_DAMAGE_UNREADABLE_H

#include "pg/commit/stage.h"
#include "pg/message/fetch.h"

typedef struct QlogUnreadableItem
{
	uint64		partition;
	uint64		position;
	bool		ordered;		/* the first one of an ordered partition: nothing behind it is
								 * returned */
} QlogUnreadableItem;

typedef struct QlogUnreadable
{
	uint32		n;				/* messages that could not be read */
	uint32		nordered;
	uint32		max;
	QlogUnreadableItem *items;
	uint32		attempt;		/* the highest of theirs */
	uint64		ordered;		/* ordered partition in which nothing more is returned; 0 = none */
	bool		passed;			/* ... and something behind could be read */
	QcError		err;			/* about the first one */
} QlogUnreadable;

/* Is this message given back whatever is in it, so that it need not be read? */
static inline bool
qlog_unreadable_skips(const QlogUnreadable *unread, const QlogLocation *loc)
{
	return unread->passed && unread->ordered == loc->partition;
}

/* Is this message, which could be read, given back with one before it? */
static inline bool
qlog_unreadable_passes(QlogUnreadable *unread, const QlogLocation *loc)
{
	if (unread->ordered != loc->partition)
		return false;
	unread->passed = true;
	return true;
}

/* Note a message that qlog_fetch_try could not read; raises when it is only out of reach for the moment. */
extern void qlog_unreadable_note(QlogUnreadable *unread, const QlogQueue *queue, const QlogLocation *loc,
							 const QcError *err);

/* Give back what was noted of this lease of the current transaction. */
extern void qlog_unreadable_give_back(QlogUnreadable *unread, const QlogQueue *queue, uint64 lease);

#endif							/* QLOG_DAMAGE_UNREADABLE_H */
