/*
 * lease.h
 *		Leases: messages given to a consumer until they are answered or the time is over.
 *
 * A lease belongs to the transaction that popped it (owner) until its pop commits; then it runs for its time.
 * While an open entry acknowledges from it (pin_seq) it can neither expire nor be answered by anybody else.
 * State lock.
 */
#ifndef QC_DELIVERY_LEASE_H
#define QC_DELIVERY_LEASE_H

#include "core/delivery/attempt.h"
#include "core/state/state.h"

/* The pop's transaction committed: the lease runs from now on. */
extern void qc_lease_commit(QcState *st, QcLease *lease, int64_t monotonic);
extern void qc_lease_renew(QcState *st, QcLease *lease, int64_t lease_us, int64_t monotonic);

/*
 * End the lease without an answer: its messages come back.  In an ordered partition only the lowest one is charged with
 * the attempt: those behind it were not necessarily looked at.  When there are more than `messages`, those that open
 * entries acknowledge come back uncharged: they are done as soon as these are settled.
 */
extern void qc_lease_release(QcState *st, QcLease *lease, uint32_t messages, const QcReturn *how);

/*
 * nack messages [first, first + count), or with QC_NACK_REST everything from first on, of which only the lowest one is
 * charged: what an answer in an ordered partition says, so that a replay need not know whether it was.  Ends the lease
 * when none is left.	 Returns how many were given back.
 */
extern uint32_t qc_lease_nack(QcState *st, QcLease *lease, QcPartition *partition, uint64_t first,
							  uint32_t count, const QcReturn *how);

/* Messages [first, first + count) of the lease are done; does not end the lease. Returns how many were. */
extern uint32_t qc_lease_done(QcState *st, QcLease *lease, QcPartition *partition, uint64_t first,
							  uint32_t count);

/* This message of the lease is done, whatever its cursor has come to; does not end the lease. */
extern void qc_lease_drop(QcState *st, QcLease *lease, QcFlight *flight);

/* Free a lease without slots. */
extern void qc_lease_destroy(QcState *st, QcLease *lease);

/* Free the lease when it holds nothing any more; true = it is gone. */
extern bool qc_lease_end_if_empty(QcState *st, QcLease *lease);

/*
 * An open entry acknowledges from the lease, or that entry was undone.  QC_PIN_CREDITED: a transaction that commits holds
 * it until its entry, which takes the pin over, has a seq; never stored.
 */
#define QC_PIN_CREDITED UINT64_MAX
extern void qc_lease_pin(QcState *st, QcLease *lease, uint64_t seq);
extern void qc_lease_unpin(QcState *st, QcLease *lease, int64_t monotonic);

/* The slot of a position in a lease; NULL when the lease does not hold it. */
extern QcFlight *qc_lease_flight(QcState *st, const QcLease *lease, const QcPartition *partition,
							 uint64_t position);

/* Make an empty lease.  Returns NULL if the state memory is full. */
extern QcLease *qc_lease_make(QcState *st, uint64_t id, QcQueue *queue, QcGroup *group, bool credited);

/* Add a leased message to the lease. */
extern void qc_lease_attach(QcState *st, QcLease *lease, QcFlight *flight);

/* Let the lease run for its time from now on.  Fails only if there is no memory for its first timer. */
extern bool qc_lease_start(QcState *st, QcLease *lease, int64_t monotonic, bool credited);

#endif							/* QC_DELIVERY_LEASE_H */
