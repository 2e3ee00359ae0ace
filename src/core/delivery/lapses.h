/*
 * lapses.h
 *		A ring of the messages that recent leases held when they ended against the will of their workers.
 *
 * A late answer looks its messages up here (late.h). The ring is neither logged nor
 * stored, and the newest run replaces the oldest. An answer whose lease is forgotten counts as a miss,
 * so forgetting never lets work commit twice. The caller holds the state lock, exclusively for a change.
 *
 * The runs are numbered from 1. Hash chains lead to those that concern one message, so that an answer for
 * one message of a large lease does not cost the whole lease.
 */
#ifndef QC_DELIVERY_LAPSES_H
#define QC_DELIVERY_LAPSES_H

#include "core/format/effect.h"
#include "core/state/claim.h"

#define QC_LAPSES 8192
#define QC_LAPSE_CHAINS 2048

typedef enum QcLapseKind
{
	QC_LAPSE_EXPIRED,			/* the lease held the messages when it expired */
	QC_LAPSE_TAKEN_AWAY,		/* it held them when another session gave the whole lease back */
	QC_LAPSE_INHERITED,			/* a late answer has taken them into a new lease, the heir */
	QC_LAPSE_GIVEN_BACK			/* a nack or a release has named them after the expiry */
} QcLapseKind;

/* A run is in at most one chain of each kind. */
typedef enum QcLapseChain
{
	QC_LAPSES_BY_PLACE,			/* every run */
	QC_LAPSES_BY_LEASE,			/* first runs, and those given back in a partition */
	QC_LAPSE_CHAIN_KINDS
} QcLapseChain;

/* A run of positions, and what has happened to it. */
typedef struct QcLapse
{
	uint64_t	lease;
	uint64_t	partition;
	uint64_t	first;
	uint32_t	group;
	uint16_t	count;
	uint8_t		kind;			/* QcLapseKind */
	bool		is_first:1;		/* of its lease, whose other runs are all newer */
	bool		had_lost:1;		/* it had lost messages before, not by its own answer */
	bool		had_followers:1;	/* QcLease.took_followers */
	bool		had_acks:1;		/* a part of it had been acknowledged */
	bool		was_whole:1;	/* the lease still held all its messages */
	bool		is_foreign:1;	/* QC_LAPSE_GIVEN_BACK: probably not by the lease's worker */
	bool		has_given_back:1;	/* first run: the lease has runs of that kind */
	bool		is_spoiled:1;	/* first run: a nack came during the expiry, so its positions are
								 * not known */
	uint32_t	nheld;			/* first run: the messages of all runs that the lease held */
	uint16_t	older[QC_LAPSE_CHAIN_KINDS];	/* the distance to the next run of a chain, or 0 */
	uint32_t	pid;			/* of the process that has noted it */
	uint32_t	popper;			/* QcLease.pid */
	union
	{
		uint32_t	consumer;	/* QcLease.consumer */
		uint64_t	heir;		/* QC_LAPSE_INHERITED */
		uint64_t	lowest;		/* QC_LAPSE_GIVEN_BACK: so far, in this lease and partition */
	};
	QcClaimant	transaction;	/* QC_LAPSE_INHERITED */
} QcLapse;

/* The ring. It begins as zeros, apart from `st`. */
typedef struct QcLapses
{
	const QcState *st;			/* in which its leases have lived */
	uint64_t	count;			/* of the runs that were ever added */
	QcLapse		ring[QC_LAPSES];
	uint64_t	newest[QC_LAPSE_CHAIN_KINDS][QC_LAPSE_CHAINS];	/* each chain's head */
} QcLapses;

/* A lease that the ring knows, or has known. */
typedef struct QcLapsed
{
	uint64_t	number;			/* of its first run */
	QcLapse		first;
} QcLapsed;

/* Does the run tell what its lease held at its end? The other kinds tell of later answers. */
static inline bool
qc_lapse_was_held(const QcLapse *run)
{
	return run->kind == QC_LAPSE_EXPIRED || run->kind == QC_LAPSE_TAKEN_AWAY;
}

extern void qc_lapses_add(QcLapses *lapses, const QcLapse *run);

/* Note a slice that is about to leave an expired lease. */
extern void qc_lapses_note_slice(QcLapses *lapses, const QcLease *lease, const QcPutBackItem *items, uint32_t n);

/* Note all messages that a lease still holds. They must be no more than a slice. `pid` is who takes them away, if anybody. */
extern void qc_lapses_note_rest(QcLapses *lapses, const QcLease *lease, QcLapseKind kind, uint32_t pid);

/* Let all late answers to a lease miss. */
extern void qc_lapses_spoil(QcLapses *lapses, uint64_t lease);

/* Find a lease. Returns false if any of its runs is forgotten. */
extern bool qc_lapses_find(QcLapses *lapses, uint64_t lease, QcLapsed *lapsed);

/* Does the ring still have all runs of the lease? */
extern bool qc_lapses_knows(QcLapses *lapses, const QcLapsed *lapsed);

/* Copy the runs that the lease held, oldest first, and return their number. That is 0 if it is forgotten by now. */
extern uint32_t qc_lapses_copy_held(QcLapses *lapses, const QcLapsed *lapsed, QcLapse *runs);

/* Return the number of the run in which the lease held a message, or 0. */
extern uint64_t qc_lapses_find_held(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position);

/* Return the lease's newest late answer of this kind for a message, or NULL. */
extern const QcLapse *qc_lapses_find_answer(QcLapses *lapses, const QcLapsed *lapsed, QcLapseKind kind, uint64_t partition, uint64_t position);

/* Has the lease given back this message, or an earlier one of its partition? */
extern bool qc_lapses_gave_back_up_to(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position);

/* Return the newest run that has done so, or NULL. This may visit all that the lease has given back there. */
extern const QcLapse *qc_lapses_find_give_back_up_to(QcLapses *lapses, const QcLapsed *lapsed, uint64_t partition, uint64_t position);

/* Is this the last lease that has lost the message, as far as the ring knows? */
extern bool qc_lapses_is_last(QcLapses *lapses, uint64_t lease, uint32_t group, uint64_t partition, uint64_t position);

#endif							/* QC_DELIVERY_LAPSES_H */
