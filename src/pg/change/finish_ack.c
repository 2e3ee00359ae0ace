/*
 * finish_ack.c
 *		Turning the requests of a transaction into an ack (finish_ack.h).
 *
 * A part of a lease is never acknowledged. That would restart the time of the other messages.
 */
#include "pg/change/finish_ack.h"

#include "pg/answer/lease.h"
#include "pg/change/finish_capture.h"
#include "pg/shared/shmem.h"
#include "pg/xact/parts.h"
#include "pg/xact/stage_answer.h"
#include "pg/xact/stage_finish.h"
#include "pg/xact/pins.h"

#include "core/delivery/flight.h"

#define MESSAGES_MAX 500		/* so that one entry holds the ack */

/* Return the lease that holds the message of a request and n messages in all, or 0. Takes the state lock, shared. */
static uint64
ack_find_lease(const QlogFinish *request, uint32 n)
{
	const QcPartition *partition;
	const QcGroup *group = NULL;
	const QcCursor *cursor = NULL;
	const QcFlight *flight = NULL;
	uint64		id = 0;

	qlog_lock_state_shared();
	if ((partition = qc_resident_by_id(qlog_state, request->partition)) != NULL)
		group = qc_group_by_id(qlog_state, QC_AT(qlog_state, QcQueue, partition->queue), request->group);
	if (group != NULL)
		cursor = qc_cursor_of(qlog_state, partition, group);
	if (cursor != NULL)
		flight = qc_cursor_flight(qlog_state, cursor, request->position);
	if (flight != NULL && flight->lease != 0 && QC_AT(qlog_state, QcLease, flight->lease)->nflights == n)
		id = QC_AT(qlog_state, QcLease, flight->lease)->id;
	qlog_unlock_state();
	return id;
}

/* Record the deletes of the messages that are pinned in a lease. Takes the state lock, shared. */
static void
ack_capture_requests(uint64 lease_id)
{
	const QcLease *lease;

	qlog_capture_reserve();
	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, lease_id);
	for (const QlogFinish *request = qlog_stage.finishes; lease != NULL && request < qlog_stage.finishes + qlog_stage.nfinishes; request++)
	{
		const QcPartition *partition = qc_resident_by_id(qlog_state, request->partition);

		if (partition != NULL)
			qlog_finish_capture(request, partition,
								&(QcHolder) {QC_AT(qlog_state, QcGroup, lease->group), qc_lease_flight(qlog_state, lease, partition, request->position)}, true);
	}
	qlog_unlock_state();
}

/* Pinning checks that the lease holds each message. No message has two requests, as the second would have been refused. */
bool
qlog_finish_as_ack(void)
{
	const QlogFinish *requests = qlog_stage.finishes;
	QlogLease	lease = {.nlocs = qlog_stage.nfinishes};
	QcAckItem  *ranges;
	uint32		nranges;

	if (qlog_stage.nops > 0 || qlog_stage.ndone > 0 || lease.nlocs > MESSAGES_MAX)
		return false;
	for (uint32 i = 0; i < lease.nlocs; i++)
		if (!requests[i].in_place || requests[i].due != QLOG_DELETE || requests[i].group != requests[0].group)
			return false;
	if ((lease.id = ack_find_lease(requests, lease.nlocs)) == 0)
		return false;
	lease.locs = palloc(lease.nlocs * sizeof(QlogLocation));
	for (uint32 i = 0; i < lease.nlocs; i++)
		lease.locs[i] = (QlogLocation) {.partition = requests[i].partition, .position = requests[i].position};
	ranges = qlog_lease_ranges(&lease, &nranges);
	qlog_stage_ack(lease.id, requests[0].group, ranges, nranges);

	/* The lock that a large ack needs comes before the pins, so that none is held while it waits. */
	qlog_parts_exclude_purges_if_large();
	if (qlog_pins_try())
	{
		ack_capture_requests(lease.id);
		return true;
	}
	qlog_stage.nops = qlog_stage.ndone = 0;
	return false;
}
