/*
 * message.h
 *		From a checked payload to a staged message.
 *
 * The SQL functions that push call in, without the state lock.
 */
#ifndef QLOG_PUSH_MESSAGE_H
#define QLOG_PUSH_MESSAGE_H

#include "pg/base/uuid.h"
#include "pg/capture/capture.h"
#include "pg/xact/stage.h"

/* The history that an imported message brings along. */
typedef struct QlogHistory
{
	uint8		id[QLOG_UUID_SIZE];
	int64		pushed_at;		/* microseconds since the Unix epoch */
	uint32		attempts;
	bool		restores;		/* it takes its dedup id back from an earlier push of itself */
	bool		keeps_number;	/* otherwise a numbered queue puts its next one into the id */
	const char *group;			/* the one consumer group that gets it; NULL = all */
} QlogHistory;

/* Borrowed bytes of one message. */
typedef struct QlogPayload
{
	const char *data;
	uint32		len;
	bool		binary;			/* otherwise JSON text, checked by the caller */
	const char *dedup_id;		/* NULL = none */
	uint16		dedup_len;
	QlogOnDuplicate on_duplicate;
	Oid			replacer;		/* see QlogDedup */
	const char *headers;		/* JSON text, checked by the caller; NULL = none */
	uint32		headers_len;
	const QlogHistory *history; /* NULL for a new message */
} QlogPayload;

/*
 * Stage a message and set its new id. If its dedup id is known, stage nothing, set the id of the
 * first message and return false, unless payload->on_duplicate says otherwise. Raises 54000 if the
 * message exceeds qlog.max_message_size, 53400 if its queue has no room for it, and 53200 if the state memory has none.
 */
extern bool qlog_push(const QlogTarget *target, const QlogPayload *payload,
					  uint8 id[QLOG_UUID_SIZE]);

/*
 * The arguments of a push that concern time. They follow each other in this order in every SQL
 * function.
 */
enum
{
	QLOG_TIME_DELIVER_AT,		/* timestamptz */
	QLOG_TIME_DELAY,			/* interval */
	QLOG_TIME_TTL,				/* interval */
	QLOG_TIME_COUNT
};

/*
 * Set the due time and the expiry of the messages for this target. `times` has QLOG_TIME_COUNT
 * arguments, or is NULL. Without deliver_at and delay, the queue's option "delay" applies. A
 * message that is due already does not wait, and is announced with qlog_push_notify. Raises 22023
 * for an infinite time, an interval out of range, or both deliver_at and delay.
 */
extern void qlog_delay_target(const QlogQueue *queue, QlogName queue_name,
							  const NullableDatum *times, QlogTarget *target);

/* Raise 54000 if payload and headers together exceed qlog.max_message_size. */
extern void qlog_payload_check_size(const QlogPayload *payload);

/* Set the headers from a qlog_json datum, detoasting it if needed. Raises 22P02 unless it is JSON. */
extern void qlog_payload_headers(QlogPayload *payload, Datum headers);

/* Return the priority in a payload's headers, which it must have. Raises 22023 for a bad one in a new message. */
extern int8 qlog_payload_priority(const QlogPayload *payload);

/*
 * Set the dedup id from a text datum, detoasting it into the current context if needed. Raises
 * 22023 if it is empty or too long.
 */
extern void qlog_payload_dedup(QlogPayload *payload, Datum dedup_id);

/* Set on_duplicate from a text datum, for pushes to this queue. Raises 22023 for an unknown word. */
extern void qlog_payload_on_duplicate(QlogPayload *payload, Datum word, const QlogQueue *queue, QlogName queue_name);

/*
 * If the queue has the option "notify", notify its listeners at COMMIT. The channel is "qlog." and
 * the queue's name, shortened as LISTEN shortens it. PostgreSQL merges repeated notifications, and
 * discards them at a rollback.
 */
extern void qlog_push_notify(const QlogQueue *queue, QlogName queue_name);

/* Trace a push that returns `id`, if that is sampled. A duplicate goes into the trace of the first message. */
extern void qlog_push_trace_sampled(const QlogTarget *target, QcPastKind kind, const QcMessage *message, const uint8 *id);

static inline void
qlog_push_trace(const QlogTarget *target, QcPastKind kind, const QcMessage *message, const uint8 *id)
{
	if (qlog_trace_samples(target->trace_every, id))
		qlog_push_trace_sampled(target, kind, message, id);
}

#endif							/* QLOG_PUSH_MESSAGE_H */
