/*
 * sqlstates.h
 *		SQLSTATEs of our own, in a class that neither the standard nor PostgreSQL uses.
 */
#ifndef QLOG_BASE_SQLSTATES_H
#define QLOG_BASE_SQLSTATES_H

#include "postgres.h"

/*
 * The lease does not hold the answered messages: it has ended, or they were answered before. This
 * is not 40001, because a client that retried the transaction would get the same error for ever.
 */
#define QLOG_ERRCODE_LEASE_LOST	MAKE_SQLSTATE('Q', 'L', '0', '0', '1')

/*
 * The transaction repeats a committed acknowledgement, together with other work that committed
 * with it. Unlike after a lost lease, nothing will be delivered again and the caller is done.
 */
#define QLOG_ERRCODE_DONE_BEFORE	MAKE_SQLSTATE('Q', 'L', '0', '0', '2')

/* qlog.require_ack is on, and the transaction has changes but no acknowledgement. */
#define QLOG_ERRCODE_NO_ACK		MAKE_SQLSTATE('Q', 'L', '0', '0', '3')

/* qlog_jobs raises this for a job with steps that is held after a restore, or by another queue's steps. */
#define QLOG_ERRCODE_JOB_HELD	MAKE_SQLSTATE('Q', 'L', '0', '0', '4')

/* A handler raises this to make its message a dead letter without further attempts. */
#define QLOG_ERRCODE_REJECT		MAKE_SQLSTATE('Q', 'L', '0', '0', '5')

#endif							/* QLOG_BASE_SQLSTATES_H */
