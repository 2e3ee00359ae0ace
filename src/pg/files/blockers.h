/*
 * blockers.h
 *		The transactions for which a deferrable transaction waits before its first query.
 *
 * It has taken its snapshot before that wait, and takes another one only after one of those transactions has committed.
 */
#ifndef QLOG_FILES_BLOCKERS_H
#define QLOG_FILES_BLOCKERS_H

#include "postgres.h"

/*
 * Return a hash of the transactions for which this process waits, or 0 if it does not wait or they cannot be told. If a
 * later call returns the same hash, the process still has the snapshot that it had when this call returned.
 */
extern uint64 qlog_blockers_of(int pid);

#endif							/* QLOG_FILES_BLOCKERS_H */
