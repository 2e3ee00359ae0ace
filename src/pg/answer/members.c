/*
 * members.c
 *		Marking the leases and the acks that may have members of flows (members.h).
 */
#include "pg/answer/members.h"

#include "pg/shared/shmem.h"
#include "pg/xact/stage.h"

#define FLOW_KEY "qlog_flow\""	/* without its first quote, which is too common to search for */

/* Each pop of a message with headers comes here. memmem() would first build a table, which costs more than this search. */
bool
qlog_headers_name_flow(const QcMessage *message)
{
	const char *first = (const char *) message->headers;
	const char *end = first + message->headers_len;

	for (const char *at = first; (at = memchr(at, FLOW_KEY[0], (size_t) (end - at))) != NULL; at++)
	{
		bool		begins_text = at > first && at[-1] == '"';

		if (begins_text && (size_t) (end - at) >= strlen(FLOW_KEY) && memcmp(at, FLOW_KEY, strlen(FLOW_KEY)) == 0)
			return true;
	}
	return false;
}

void
qlog_members_mark_lease(uint64 id)
{
	QcLease    *lease;

	qlog_lock_state();
	lease = qc_lease_by_id(qlog_state, id);
	if (lease != NULL)
		lease->has_members = 1;
	qlog_unlock_state();
}

void
qlog_members_mark_acks(uint32 from, bool has_members)
{
	for (uint32 i = from; i < qlog_stage.ndone; i++)
		qlog_stage.done[i].has_members = has_members;
	qlog_stage.acks_members |= has_members;
}
