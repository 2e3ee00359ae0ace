/*
 * message.h
 *		From a checked payload to a staged message.
 *
 * Callers: pg/sql/push.c, pg/sql/transaction.c.
 */
#ifndef QLOG_MESSAGE_MESSAGE_H
#define QLOG_MESSAGE_MESSAGE_H

#include "pg/base/uuid.h"
#include "pg/commit/stage.h"

/* Borrowed bytes of one message. */
typedef struct QlogPayload
{
	const char *data;
	uint32		len;
	bool		binary;			/* otherwise JSON text, checked by the caller */
	const char *dedup_id;		/* NULL = none */
	uint16		dedup_len;
	bool		strict;			/* a duplicate is an error */
	const char *headers;		/* JSON text, checked by the caller; NULL = none */
	uint32		headers_len;
} QlogPayload;

/*
 * Stage it with a new id, which is returned; with a dedup id that is known, nothing is staged and the id of the first
 * message is returned (strict: 23505).  54000 when it is larger than qlog.max_message_size.
 */
extern void qlog_push(const QlogTarget *target, const QlogPayload *payload,
					  uint8 id[QLOG_UUID_SIZE]);

/* The arguments of a push that concern time.  They follow each other in this order in every SQL function. */
enum
{
	QLOG_TIME_DELIVER_AT,		/* timestamptz */
	QLOG_TIME_DELAY,			/* interval */
	QLOG_TIME_TTL,				/* interval */
	QLOG_TIME_COUNT
};

/*
 * Set when the messages for this target are due and when they expire.  times: QLOG_TIME_COUNT arguments, or NULL if the caller
 * has none.  Without deliver_at and delay, the option "delay" of the queue applies.  A message that is due already does not wait.
 * 22023 for an infinite time, an interval out of range, or both deliver_at and delay.
 */
extern void qlog_delay_target(const QlogQueue *queue, QlogName queue_name,
							  const NullableDatum *times, QlogTarget *target);

/* Take a dedup id out of a text datum, detoasted into the current context when it must be.  22023 when empty or too long. */
extern void qlog_payload_dedup(QlogPayload *payload, Datum dedup_id);

#endif							/* QLOG_MESSAGE_MESSAGE_H */
