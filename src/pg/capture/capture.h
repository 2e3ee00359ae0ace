/*
 * capture.h
 *		Recording events in the process that does the work.
 *
 * An event follows the fate of its call. If that takes effect at COMMIT, the event is held until then, gets the time
 * of the commit, and vanishes with a rollback. Any other event is published by the next qlog_capture_publish, or when
 * the transaction ends.
 *
 * No function raises, reads a file or waits. Under the state lock, they find only the room that there is.
 */
#ifndef QLOG_CAPTURE_CAPTURE_H
#define QLOG_CAPTURE_CAPTURE_H

#include "pg/capture/records.h"

#include "access/xact.h"

#include "core/format/options.h"

/* What a queue records. */
typedef struct QlogRecording
{
	uint64		past_id;
	uint64		log;
	uint32		trace_every;
	bool		has_history;
} QlogRecording;

static inline QlogRecording
qlog_recording(uint64 queue, uint64 log, const QcOptions *options)
{
	return (QlogRecording) {qc_options_past_id(options, queue), log, (uint32) options->value[QC_OPT_TRACE_EVERY], options->value[QC_OPT_HISTORY] != 0};
}

static inline bool
qlog_records_anything(QlogRecording recording)
{
	return recording.has_history || recording.trace_every != 0;
}

/* An event. The fields are as in QcPastRow, and the strings are borrowed. */
typedef struct QlogEvent
{
	QcPastKind	kind;
	QlogRecording queue;
	bool		is_at_commit;
	bool		is_only_traced; /* it is not for queue_history */
	bool		is_by_session;	/* the worker and the role are those of this session */
	uint8		cause;
	Oid			role;
	uint64		lease;
	int64		popped_at;
	uint64		removed;
	QcStr		worker;
	QcStr		group;
	QcStr text;
} QlogEvent;

/* A job of an event. */
typedef struct QlogEventJob
{
	uint64		partition;		/* or 0 */
	uint64		position;		/* or QLOG_NO_PLACE */
	uint32		attempt;
	QcStr		name;			/* of the partition; without bytes, it is looked up later */
	const uint8 *id;			/* or NULL: it is read from its place later */
	uint64		dedup;
} QlogEventJob;

/* Return the job of a message, of which only the id and the dedup id are known. */
static inline QlogEventJob
qlog_event_job_of(const QcMessage *message)
{
	return (QlogEventJob) {.position = QLOG_NO_PLACE, .id = message->id, .dedup = qc_past_dedup(message)};
}

static inline QcStr
qlog_event_str(const char *text, uint16 len)
{
	return (QcStr) {(const uint8 *) (len == 0 ? "" : text), len};
}

/* Begin an event. Returns false if its queue has no use for it. Otherwise its jobs must follow. */
extern bool qlog_capture_begin(const QlogEvent *event);
extern void qlog_capture_job(const QlogEventJob *job);

/* Record an event of one job whose message is at hand, which saves a traced one from being read again. */
extern void qlog_capture_message(const QlogEvent *event, const QlogEventJob *job, const QcMessage *message);

/* Record that the transaction deletes or replaces a job that it has pushed itself. No group and no partition has ever had it. */
extern void qlog_capture_own_push(QcPastKind kind, QlogRecording queue, const uint8 *id, uint64 dedup);

/* Record and publish a purge, a seek or a removal by retention. The group may have no bytes. */
extern void qlog_capture_removal(QcPastKind kind, QlogRecording queue, QcStr group, uint64 jobs);

/* Before a hold of the state lock, make room for a held event in each group of one message. */
extern void qlog_capture_reserve(void);

/* Take back the held reject of a message. */
extern void qlog_capture_retract(uint64 lease, uint64 partition, uint64 position);

/* Publish the events that are not held. No lock may be held. */
extern void qlog_capture_publish(void);

/* Call these before and after qlog_xact_event(). So a row has its time before its work shows, and is published once that is durable. */
extern void qlog_capture_before_event(XactEvent event);
extern void qlog_capture_after_event(XactEvent event);

/* Discard the held events of this subtransaction and its children. */
extern void qlog_capture_roll_back(SubTransactionId subxact);

#endif							/* QLOG_CAPTURE_CAPTURE_H */
