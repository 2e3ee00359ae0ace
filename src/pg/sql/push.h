/*
 * push.h
 *		One push, from the arguments of queue_push or from a row with the same values.
 */
#ifndef QLOG_SQL_PUSH_H
#define QLOG_SQL_PUSH_H

#include "pg/push/message.h"

/* Arguments of queue_push. */
enum
{
	QLOG_PUSH_QUEUE,
	QLOG_PUSH_PAYLOAD,
	QLOG_PUSH_PARTITION,
	QLOG_PUSH_DEDUP_ID,
	QLOG_PUSH_HEADERS,
	QLOG_PUSH_TIMES,			/* deliver_at, delay, ttl */
	QLOG_PUSH_ARGS = QLOG_PUSH_TIMES + QLOG_TIME_COUNT
};

/*
 * Check the arguments and the role's privilege, stage the message and set its id. The caller has
 * passed qlog_enter. Neither the queue nor the payload is NULL, and the payload's type is text,
 * json, jsonb or bytea. Raises the errors of queue_push, and may leave garbage in the current
 * memory context. Returns false if the push is dropped as a duplicate. *first_due keeps the
 * earliest due time among the delayed rows of a load, and begins as 0. `history` is NULL
 * for a new id, and otherwise needs the privilege manage.
 */
extern bool qlog_push_args(const NullableDatum *args, Oid payload_type, const QlogHistory *history, int64 *first_due, uint8 id[QLOG_UUID_SIZE]);

/* Return the bytes of a payload of one of these types. qlog_json counts as text. Raises 22P02 for text that is not JSON. */
extern QlogPayload qlog_push_payload(Datum datum, Oid type);

/* Set the id from a uuid datum. Raises 22023 unless it is of a kind that qlog makes. */
extern void qlog_push_choose_id(QlogHistory *history, Datum id);

#endif							/* QLOG_SQL_PUSH_H */
