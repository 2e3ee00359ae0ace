/*
 * flights.h
 *		Recording how deliveries end, from the state.
 *
 * The caller holds the state lock, and is about to log the end in the same hold. So exactly the messages that leave
 * the lease get a row, and each row has its time before the next delivery. It calls qlog_capture_publish afterwards.
 */
#ifndef QLOG_CAPTURE_FLIGHTS_H
#define QLOG_CAPTURE_FLIGHTS_H

#include "pg/capture/capture.h"
#include "pg/shared/shared_ids.h"

#include "core/state/state.h"

static inline QlogRecording
qlog_recording_in_state(const QcQueue *queue)
{
	return qlog_recording(queue->id, queue->log_id, &queue->options);
}

/* Return an event in a group. With a lease of that group, the event ends its delivery. The strings lie in shared memory. */
extern QlogEvent qlog_event_in_state(QcPastKind kind, const QcGroup *group, const QcLease *lease);

/* Describe the end of a lease's delivery in an event of zeros, without its kind. Its strings are copied, so it outlasts the hold. */
#define QLOG_EVENT_NAMES (QC_PAST_NAME_MAX + NAMEDATALEN)
extern void qlog_event_of_lease(QlogEvent *event, const QcLease *lease, uint8 names[QLOG_EVENT_NAMES]);

/* Return the name of a partition, which lies in shared memory too. Without a partition it has no bytes. */
extern QcStr qlog_event_partition(const QcPartition *partition);

/* The same for the partition with this id. The name is copied into `room`, which has QC_PAST_NAME_MAX bytes. */
extern QcStr qlog_event_copy_partition(uint64 id, uint8 *room);

/* Add a message to the event that has begun. This needs no lock. */
static inline void
qlog_capture_leased(const QlogLeasedId *message, QcStr partition, uint32 attempt)
{
	qlog_capture_job(&(QlogEventJob) {message->partition, message->position, attempt + message->earlier_attempts, partition, message->id, message->dedup});
}

/* The same for the message in a place, whose id is known only if a pop has shared it. */
extern void qlog_capture_place(uint64 partition, QcStr name, uint64 position, uint32 attempt);

/* Record and publish a purge, a seek or a removal by retention. The group may have no bytes. This takes the state lock itself, shared. */
extern void qlog_capture_removal_in(QcPastKind kind, uint64 queue, QcStr group, uint64 jobs);

/* Record that all messages of a lease, or those in n ranges, leave it for a QC_RELEASE_* reason. */
extern void qlog_capture_release(const QcLease *lease, uint8 reason);
extern void qlog_capture_put_back(const QcLease *lease, uint8 reason, const QcPutBackItem *items, uint32 n);

/*
 * Record that a consumer gives back n ranges. In an ordered partition, all later messages go back too. There only
 * the first one is listed, as only that one is charged.
 */
extern void qlog_capture_nack(const QcLease *lease, QcPastKind kind, bool is_listed, QcStr reason, const QcAckItem *ranges, uint32 n);

#endif							/* QLOG_CAPTURE_FLIGHTS_H */
