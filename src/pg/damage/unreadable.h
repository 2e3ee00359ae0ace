/*
 * unreadable.h
 *		Messages of a delivery that cannot be read, because their records are damaged or gone.
 *
 * The pop leaves them out of its result and nacks them at once. Only they are charged with an
 * attempt, so each ends as a dead letter (dead_letter.h) without blocking others. In an ordered
 * partition, the messages after such a message are handed back with it. They are charged only if
 * they are unreadable too, usually because they share its record.
 *
 * The only caller is pg/sql/pop.c, without the state lock.
 */
#ifndef QLOG_DAMAGE_UNREADABLE_H
#define QLOG_DAMAGE_UNREADABLE_H

#include "pg/xact/stage.h"
#include "pg/read/fetch.h"

/* One unreadable message. */
typedef struct QlogUnreadableItem
{
	uint64		partition;
	uint64		position;
	bool		ordered;		/* the first one of an ordered partition: nothing behind it is
								 * returned */
} QlogUnreadableItem;

/* The unreadable messages of one delivery. It must be zeroed at first. */
typedef struct QlogUnreadable
{
	uint32		n;				/* messages that could not be read */
	uint32		max;
	QlogUnreadableItem *items;
	uint32		attempt;		/* the highest of theirs */
	uint64		ordered;		/* ordered partition in which nothing more is returned; 0 = none */
	bool		passed;			/* a later message of that partition was readable */
	QcError		err;			/* about the first one */
} QlogUnreadable;

/* Will this message be handed back in any case, so that it need not be read? */
static inline bool
qlog_unreadable_skips(const QlogUnreadable *unreadable, const QlogLocation *loc)
{
	return unreadable->passed && unreadable->ordered == loc->partition;
}

/* Must this readable message be handed back because it follows an unreadable one? */
static inline bool
qlog_unreadable_passes(QlogUnreadable *unreadable, const QlogLocation *loc)
{
	if (unreadable->ordered != loc->partition)
		return false;
	unreadable->passed = true;
	return true;
}

/* Note a message that qlog_fetch_try() could not read. Raises the error if it is only temporary. */
extern void qlog_unreadable_note(QlogUnreadable *unreadable, const QlogQueue *queue, const QlogLocation *loc,
								 const QcError *err);

/* Nack the noted messages of the current transaction's lease at once. Takes the state lock. */
extern void qlog_unreadable_give_back(QlogUnreadable *unreadable, const QlogQueue *queue, QlogName group, uint64 lease);

#endif							/* QLOG_DAMAGE_UNREADABLE_H */
