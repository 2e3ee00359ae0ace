/*
 * cancel_overflow.h
 *		Removing more delayed messages than a transaction has room to delete (doc/internals/protocol.md, C17).
 *
 * queue_cancel_delayed is a way out of a full state memory, but a delete needs memory for its locks and its
 * entry. So the call stages requests without locks for the messages that do not fit. PRE_COMMIT removes these
 * in entries of their own, which need no memory and stay if the COMMIT then fails. No lock may be held.
 */
#ifndef QLOG_CHANGE_CANCEL_OVERFLOW_H
#define QLOG_CHANGE_CANCEL_OVERFLOW_H

#include "postgres.h"

/* Could the transaction still commit if it locked and deleted one more message? Takes the state lock, shared. */
extern bool qlog_cancel_has_room(void);

/* At PRE_COMMIT, durably remove the messages of the requests that have no lock, unless they have fallen due since. */
extern void qlog_cancel_overflow(void);

#endif							/* QLOG_CHANGE_CANCEL_OVERFLOW_H */
