/*
 * late.h
 *		The verdict on an answer whose lease has lost its messages (doc/internals/protocol.md, C13).
 */
#ifndef QC_DELIVERY_LATE_H
#define QC_DELIVERY_LATE_H

#include "core/delivery/lapses.h"

/* What has become of a message since it left the lease. For the last two, the answer waits. */
typedef enum QcFate
{
	QC_FATE_FREE,				/* it is unfinished, and nobody holds it */
	QC_FATE_ANSWERED,			/* the worker has answered it since */
	QC_FATE_LOST,				/* somebody else holds it, has finished it or put it off, or
								 * nothing is known */
	QC_FATE_LOCKED,				/* another transaction has locked it */
	QC_FATE_ANSWERING,			/* another transaction has a late answer of this lease for it */
} QcFate;

/* Where a message is. */
typedef struct QcLatePlace
{
	uint64_t	partition;
	uint64_t	position;
} QcLatePlace;

/* Who answers which lease, and what the verdicts on its messages have found so far. */
typedef struct QcLate
{
	QcState    *st;
	QcLapses   *lapses;
	QcLapsed	lapsed;
	uint64_t	queue;
	uint64_t	default_partition;
	const QcOptions *options;	/* of the queue, as the transaction sees them */
	uint32_t	pid;
	uint32_t	backend;		/* as in QcClaimant */
	bool		by_id;			/* the answer names its messages */
	bool		is_ack;			/* it is not a reject */
	bool		has_own_heir;	/* an earlier late answer of this transaction has one of them */
	QcLatePlace put_off;		/* the last message that was found to be put off */
	QcClaimant	locker;			/* for QC_FATE_LOCKED */
	QcClaimant	answerer;		/* for QC_FATE_ANSWERING; keep it when judging again */
} QcLate;

/* Judge a message that the lease held, in the order of delivery, and set *attempt if it is free. The shared state lock is enough. */
extern QcFate qc_late_fate(QcLate *late, QcLatePlace place, uint32_t *attempt);

#endif							/* QC_DELIVERY_LATE_H */
