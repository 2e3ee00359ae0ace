/*
 * lapses.h
 *		A ring of the messages that recent leases held when they ended against the will of their workers.
 *
 * A late answer looks its messages up here (pg/answer/late_answer.h). The ring is neither logged nor
 * stored, and the newest run replaces the oldest. An answer whose lease is forgotten counts as a miss,
 * so forgetting never lets work commit twice. The caller holds the state lock, exclusively for a change.
 *
 * The runs are numbered from 1. Hash chains lead to those that concern one message, so that an answer for
 * one message of a large lease does not cost the whole lease.
 */
#ifndef QLOG_SHARED_LAPSES_H
#define QLOG_SHARED_LAPSES_H

#include "postgres.h"

#include "storage/lock.h"

#include "core/format/effect.h"
#include "core/state/state.h"

#define QLOG_LAPSES 8192
#define QLOG_LAPSE_CHAINS 2048

typedef enum QlogLapseKind
{
	QLOG_LAPSE_EXPIRED,			/* the lease held the messages when it expired */
	QLOG_LAPSE_TAKEN_AWAY,		/* it held them when another session gave the whole lease back */
	QLOG_LAPSE_INHERITED,		/* a late answer has taken them into a new lease, the heir */
	QLOG_LAPSE_GIVEN_BACK		/* a nack or a release has named them after the expiry */
} QlogLapseKind;

/* A run is in at most one chain of each kind. */
typedef enum QlogLapseChain
{
	QLOG_LAPSES_BY_PLACE,		/* every run */
	QLOG_LAPSES_BY_LEASE,		/* first runs, and those given back in a partition */
	QLOG_LAPSE_CHAIN_KINDS
} QlogLapseChain;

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
	bool		has_given_back:1;	/* first run: the lease has runs of that kind */
	bool		is_spoiled:1;	/* first run: a nack came during the expiry, so its positions are
								 * not known */
	uint32		nheld;			/* first run: the messages of all runs that the lease held */
	uint16		older[QLOG_LAPSE_CHAIN_KINDS];	/* the distance to the next run of a chain, or 0 */
	int			pid;			/* of the process that has noted it */
	int			popper;			/* QcLease.pid */
	union
	{
		uint32		consumer;	/* QcLease.consumer */
		uint64		heir;		/* QLOG_LAPSE_INHERITED */
		uint64		lowest;		/* QLOG_LAPSE_GIVEN_BACK: so far, in this lease and partition */
	};
	VirtualTransactionId transaction;	/* QLOG_LAPSE_INHERITED */
} QlogLapse;

/* The ring. */
typedef struct QlogLapses
{
	uint64		count;			/* of the runs that were ever added */
	QlogLapse	ring[QLOG_LAPSES];
	uint64		newest[QLOG_LAPSE_CHAIN_KINDS][QLOG_LAPSE_CHAINS];	/* each chain's head */
} QlogLapses;

/* A lease that the ring knows, or has known. */
typedef struct QlogLapsed
{
	uint64		number;			/* of its first run */
	QlogLapse	first;
} QlogLapsed;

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

/* Let all late answers to a lease miss. */
extern void qlog_lapses_spoil(uint64 lease);

/* Find a lease. Returns false if any of its runs is forgotten. */
extern bool qlog_lapses_find(uint64 lease, QlogLapsed *lapsed);

/* Does the ring still have all runs of the lease? */
extern bool qlog_lapses_knows(const QlogLapsed *lapsed);

/* Copy the runs that the lease held, oldest first, and return their number. That is 0 if it is forgotten by now. */
extern uint32 qlog_lapses_copy_held(const QlogLapsed *lapsed, QlogLapse *runs);

/* Return the number of the run in which the lease held a message, or 0. */
extern uint64 qlog_lapses_find_held(const QlogLapsed *lapsed, uint64 partition, uint64 position);

/* Return the lease's newest late answer of this kind for a message, or NULL. */
extern const QlogLapse *qlog_lapses_find_answer(const QlogLapsed *lapsed, QlogLapseKind kind, uint64 partition, uint64 position);

/* Has the lease given back this message, or an earlier one of its partition? */
extern bool qlog_lapses_gave_back_up_to(const QlogLapsed *lapsed, uint64 partition, uint64 position);

/* Return the newest run that has done so, or NULL. This may visit all that the lease has given back there. */
extern const QlogLapse *qlog_lapses_find_give_back_up_to(const QlogLapsed *lapsed, uint64 partition, uint64 position);

/* Is this the last lease that has lost the message, as far as the ring knows? */
extern bool qlog_lapses_is_last(uint64 lease, uint32 group, uint64 partition, uint64 position);

#endif							/* QLOG_SHARED_LAPSES_H */
