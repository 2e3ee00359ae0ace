/*
 * ttl.h
 *		The time to live of messages, as pg/sql/pop.c enforces it.
 *
 * A message's expiry is stored only in its frame, because timers would cost memory for every
 * waiting message. So a pop learns of it after taking the lease.
 * The pop leaves expired messages out of its result and ends them with an entry of its own. If
 * nothing is left, it sweeps the expired messages that follow, in slices and without a lease, and
 * tries again. Messages without a time to live cost one test of a flag.
 *
 * A message that was redriven to another consumer group alone takes the same way.
 *
 * These entries need not be durable: if a crash takes one back, the next pop finds the same
 * messages expired.
 */
#ifndef QLOG_GROUP_TTL_H
#define QLOG_GROUP_TTL_H

#include "pg/base/times.h"
#include "pg/xact/stage.h"
#include "pg/read/fetch.h"

/*
 * The messages of one delivery that have a time to live. The caller sets the first five fields
 * and zeroes the others.
 */
typedef struct QlogTtl
{
	const QlogQueue *queue;
	uint64		lease;			/* 0 = the messages were only looked at */
	uint64		group;
	QlogName	group_name;
	uint32		max;			/* messages in the delivery */
	uint64		seq;			/* without a lease: the newest entry when they were chosen */
	uint32		nexpired;
	uint32		nliving;
	struct QcExpireItem *expired;	/* ranges; NULL until a message is noted */
	bool	   *foreign;		/* for each: is it for another group, rather than expired? */
	struct TtlLiving *living;
} QlogTtl;

/* Is the message's time to live over? */
static inline bool
qlog_ttl_is_over(const QcMessage *message)
{
	return (message->flags & QC_FRAME_EXPIRES) != 0 && message->expires_at <= qlog_now();
}

/* Return the time at which the message expires, or 0 if it has no time to live. */
static inline int64
qlog_ttl_end(const QcMessage *message)
{
	return (message->flags & QC_FRAME_EXPIRES) != 0 ? message->expires_at : 0;
}

/* Raise 22023 if a message with this qlog_ttl_end would expire before it is `due`. A time that has passed is always accepted. */
extern void qlog_ttl_check_reschedule(int64 end, int64 due);

#define QLOG_TTL_FLAGS (QC_FRAME_EXPIRES | QC_FRAME_ROUTE)

/* Note a message with one of these flags. Returns true if it must be left out. */
extern bool qlog_ttl_note(QlogTtl *ttl, const QlogLocation *loc, const QcMessage *message);

/*
 * End the expired messages that were noted, and free the notes. No lock may be held. May raise
 * 53100.
 */
extern void qlog_ttl_finish(QlogTtl *ttl);

/*
 * End the expired messages that the group would pop next, up to the first unexpired one. Partition
 * 0 means any. No lock may be held.
 */
extern void qlog_ttl_sweep(const QlogQueue *queue, uint64 group, QlogName group_name, uint64 partition);

#endif							/* QLOG_GROUP_TTL_H */
