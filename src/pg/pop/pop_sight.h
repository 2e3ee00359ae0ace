/*
 * pop_sight.h
 *		The snapshot that a pop must mind (doc/internals/protocol.md, C9).
 *
 * A pop takes only the messages whose push its snapshot sees, so that it never has a job without the job's rows. If nothing
 * can read a row with that snapshot, the pop takes any message, and so a waiting one gets the message that woke it.
 *
 * No lock may be held.
 */
#ifndef QLOG_POP_POP_SIGHT_H
#define QLOG_POP_POP_SIGHT_H

#include "postgres.h"

#include "fmgr.h"

#include "core/state/sight.h"

/* Return the sight for this call of a function that returns a set, or NULL if no snapshot matters. Its context is a QlogMvcc. */
extern QcSight *qlog_sight_of_call(FunctionCallInfo fcinfo);

/* Did the snapshot keep a message from the call? Waiting longer would then be of no use. */
static inline bool
qlog_sight_has_left_message(const QcSight *sight)
{
	return sight != NULL && sight->has_missed && !sight->takes_unseen;
}

#endif							/* QLOG_POP_POP_SIGHT_H */
