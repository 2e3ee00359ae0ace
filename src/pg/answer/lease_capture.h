/*
 * lease_capture.h
 *		Recording an ack or a reject in the history.
 */
#ifndef QLOG_ANSWER_LEASE_CAPTURE_H
#define QLOG_ANSWER_LEASE_CAPTURE_H

#include "pg/answer/lease.h"

/* Record that the commit ends the selected messages in this way. It reads no message, and may take the state lock, shared. */
extern void qlog_lease_capture(const QlogLease *lease, QcPastKind kind, QcStr reason);

#endif							/* QLOG_ANSWER_LEASE_CAPTURE_H */
