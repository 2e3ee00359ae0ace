/*
 * members.h
 *		Noticing the members of flows on their way from the pop to the ack, so that every ack can end them.
 *
 * A member has a header that names its flow. The pop reads its messages anyway, and marks a lease that has one. An ack
 * passes that mark on to its staged ranges, and pg/jobs/member_acks.h looks at these at PRE_COMMIT. So other leases pay nothing.
 */
#ifndef QLOG_ANSWER_MEMBERS_H
#define QLOG_ANSWER_MEMBERS_H

#include "postgres.h"

#include "core/format/frame.h"
#include "core/state/state.h"

/* Do these headers have the key of a flow? A false match costs only a lookup. */
extern bool qlog_headers_name_flow(const QcMessage *message);

static inline bool
qlog_message_may_be_member(const QcMessage *message)
{
	return (message->flags & QC_FRAME_HEADERS) != 0 && qlog_headers_name_flow(message);
}

/* The mark is not stored, so a lease whose pop this server has not seen may have members too. The caller holds the state lock. */
static inline bool
qlog_lease_may_have_members(const QcLease *lease)
{
	return lease->has_members || lease->pid == 0;
}

/* Mark a lease. Takes the state lock. */
extern void qlog_members_mark_lease(uint64 lease);

/* Mark the ranges of qlog_stage.done from this one on, or take their marks away. */
extern void qlog_members_mark_acks(uint32 from, bool has_members);

#endif							/* QLOG_ANSWER_MEMBERS_H */
