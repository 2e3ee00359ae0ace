/*
 * sqlstates.h
 *		SQLSTATEs of our own, in a class that neither the standard nor PostgreSQL uses.
 */
#ifndef QLOG_BASE_SQLSTATES_H
#define QLOG_BASE_SQLSTATES_H

#include "postgres.h"

/*
 * A lease does not hold what is answered: it has ended, or was answered before.	Not 40001, since whoever repeats the
 * transaction would meet it again for ever.
 */
#define QLOG_ERRCODE_LEASE_LOST	MAKE_SQLSTATE('Q', 'L', '0', '0', '1')

/*
 * A transaction repeats an acknowledgement that has committed, and other work with it, which committed too.	What follows
 * differs from a lost lease: nothing will be delivered again, the caller is done.
 */
#define QLOG_ERRCODE_DONE_BEFORE	MAKE_SQLSTATE('Q', 'L', '0', '0', '2')

#endif							/* QLOG_BASE_SQLSTATES_H */
