/*
 * nack.h
 *		Nacks, releases and renewals. They are logged at once, and no rollback undoes them.
 *
 * All functions take the state lock, and wait while another transaction commits an answer to the lease.
 */
#ifndef QLOG_ANSWER_NACK_H
#define QLOG_ANSWER_NACK_H

#include "pg/answer/lease.h"

/* Give back the messages of nack->lease, or only those in the array `ids`. Returns their number. */
extern int64 qlog_give_back(const QcNack *nack, bool by_id, Datum ids);

/* The same for queue_release. If its transaction has changed rows, a late one counts or misses, as an ack does. */
extern int64 qlog_release(const QcNack *nack, bool by_id, Datum ids);

/*
 * The same after a conflict. The consumer group decides whether that counts, but only if `may_count` is set
 * (core/delivery/conflict.h). Several messages come again singly or in halves. *costs_attempt is set if
 * a single message has lost an attempt.
 */
extern int64 qlog_give_back_after_conflict(const QcNack *nack, bool may_count, bool by_id, Datum ids, bool *costs_attempt);

/*
 * Give messages back because another service is unavailable for nack->delay_us. Their keys wait with them, and in
 * an outage their consumer group does, unless only_partition is set (core/delivery/back_off.h).
 */
extern int64 qlog_back_off(const QcNack *nack, bool only_partition, bool by_id, Datum ids);

/* Restart the time of a lease, and set *at to that moment. Returns false if the lease is gone. */
extern bool qlog_renew(const QlogLease *lease, const QcRenew *renew, int64 *at);

#endif							/* QLOG_ANSWER_NACK_H */
