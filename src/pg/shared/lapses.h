/*
 * lapses.h
 *		A ring of the messages that recent leases held when they ended against the will of their workers.
 *
 * A late answer looks its messages up here (pg/message/late_answer.h). The ring is neither logged nor
 * stored, and the newest run replaces the oldest. An answer whose lease is forgotten counts as a miss,
 * so forgetting never lets work commit twice. The caller holds the state lock, exclusively for a change.
 */
#ifndef QLOG_SHARED_LAPSES_H
#define QLOG_SHARED_LAPSES_H

#include "postgres.h"

#include "storage/lock.h"

#include "core/format/effect.h"
#include "core/state/state.h"

#define QLOG_LAPSES 8192

typedef enum QlogLapseKind
{
	QLOG_LAPSE_EXPIRED,			/* the lease held the messages when it expired */
	QLOG_LAPSE_TAKEN_AWAY,		/* it held them when another session gave the whole lease back */
	QLOG_LAPSE_INHERITED,		/* a late answer has taken them into a new lease, the heir */
	QLOG_LAPSE_GIVEN_BACK,		/* a nack or a release has named them after the expiry */
	QLOG_LAPSE_SPOILED			/* one came during the expiry, so its positions are not known */
} QlogLapseKind;

/* A run of positions, and what has happened to it. */
typedef struct QlogLapse
{
	uint64		lease;
	uint64		partition;
	uint64		first;
	uint32		group;
	uint16		count;
	uint8		kind;			/* QlogLapseKind */
	bool		is_first:1;		/* of its lease, whose other runs are all newer */
	bool		had_lost:1;		/* it had lost messages before, not by its own answer */
	bool		had_followers:1;	/* QcLease.took_followers */
	bool		was_whole:1;	/* the lease still held all its messages */
	bool		is_foreign:1;	/* QLOG_LAPSE_GIVEN_BACK: probably not by the lease's worker */
	int			pid;			/* of the process that has noted it */
	int			popper;			/* QcLease.pid */
	union
	{
		uint32		consumer;	/* QcLease.consumer */
		uint64		heir;		/* this and the next are for QLOG_LAPSE_INHERITED */
	};
	VirtualTransactionId transaction;
} QlogLapse;

/* The ring. */
typedef struct QlogLapses
{
	uint64		count;			/* of the runs that were ever added */
	QlogLapse	ring[QLOG_LAPSES];
} QlogLapses;

/* Does the run tell what its lease held at its end? The other kinds tell of later answers. */
static inline bool
qlog_lapse_was_held(const QlogLapse *run)
{
	return run->kind == QLOG_LAPSE_EXPIRED || run->kind == QLOG_LAPSE_TAKEN_AWAY;
}

extern void qlog_lapses_add(const QlogLapse *run);

/* Note a slice that is about to leave an expired lease. */
extern void qlog_lapses_note_slice(const QcLease *lease, const QcPutBackItem *items, uint32 n);

/* Note all messages that a lease still holds. They must be no more than a slice. */
extern void qlog_lapses_note_rest(const QcLease *lease, QlogLapseKind kind);

/* Copy up to `room` runs of a lease, oldest first, and return the number of all. That is 0 if any of them is forgotten. */
extern uint32 qlog_lapses_find(uint64 lease, QlogLapse *runs, uint32 room);

/* Is this the last lease that has lost the message, as far as the ring knows? */
extern bool qlog_lapses_is_last(uint64 lease, uint32 group, uint64 partition, uint64 position);

#endif							/* QLOG_SHARED_LAPSES_H */
