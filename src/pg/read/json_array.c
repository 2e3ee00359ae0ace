/*
 * json_array.c
 *		Turning fetched messages into one JSON array.
 */
#include "pg/read/json_array.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/memutils.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"

#define ELEMENT_FIXED	(256 + MAXDATELEN)	/* bounds the keys, numbers, id and time of an element */
#define ESCAPED_MAX		6		/* bytes for one byte of a string */
#define ARRAY_MAX		(MaxAllocSize - 1024)	/* leaves room for the rest of the row */

/* Each of the following writers takes the place to write at, and returns the place after its text. */
#define PUT_LITERAL(at, literal) json_put_bytes(at, literal, sizeof(literal) - 1)

static inline char *
json_put_bytes(char *at, const void *bytes, size_t len)
{
	memcpy(at, bytes, len);
	return at + len;
}

static inline char *
json_put_hex(char *at, const uint8 *bytes, size_t len)
{
	for (size_t i = 0; i < len; i++)
	{
		uint8		byte = bytes[i];

		*at++ = "0123456789abcdef"[byte >> 4];
		*at++ = "0123456789abcdef"[byte & 15];
	}
	return at;
}

static char *
json_put_uuid(char *at, const uint8 *id)
{
	at = json_put_hex(at, id, 4);
	at = json_put_hex(PUT_LITERAL(at, "-"), id + 4, 2);
	at = json_put_hex(PUT_LITERAL(at, "-"), id + 6, 2);
	at = json_put_hex(PUT_LITERAL(at, "-"), id + 8, 2);
	return json_put_hex(PUT_LITERAL(at, "-"), id + 10, 6);
}

/* Write a quoted string. PostgreSQL's escape_json() would need a terminated copy of it. */
static char *
json_put_string(char *at, const void *string, size_t len)
{
	const uint8 *bytes = string;

	*at++ = '"';
	for (size_t i = 0; i < len; i++)
	{
		if (bytes[i] == '"' || bytes[i] == '\\')
			*at++ = '\\';
		if (bytes[i] < ' ')
			at = json_put_hex(PUT_LITERAL(at, "\\u00"), &bytes[i], 1);
		else
			*at++ = (char) bytes[i];
	}
	*at++ = '"';
	return at;
}

/* Write a time in UTC, reusing the text of the previous one if they are equal. */
static char *
json_put_time(char *at, QlogJsonArray *array, int64 pushed_at)
{
	const int	utc = 0;

	if (array->time_len == 0 || pushed_at != array->pushed_at)
	{
		JsonEncodeDateTime(array->time, TimestampTzGetDatum(qlog_timestamptz(pushed_at)), TIMESTAMPTZOID, &utc);
		array->time_len = strlen(array->time);
		array->pushed_at = pushed_at;
	}
	return json_put_bytes(at, array->time, array->time_len);
}

/* Make room for an element of at most `size` bytes, and return its place. */
static char *
json_make_room(StringInfo value, uint64 size)
{
	if (value->len + size > ARRAY_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("batch is too large for one JSON array"),
				 errdetail("A value can have at most 1 GB."),
				 errhint("Limit the batch with the argument max_bytes.")));
	if (value->len + size >= (uint64) value->maxlen)
		enlargeStringInfo(value, (int) size);
	return value->data + value->len;
}

void
qlog_json_array_begin(QlogJsonArray *array)
{
	initStringInfo(&array->value);
	appendStringInfoSpaces(&array->value, VARHDRSZ);
	appendStringInfoChar(&array->value, '[');
	array->time_len = 0;
}

void
qlog_json_array_add(QlogJsonArray *array, const QlogLocation *loc, const QcMessage *message,
					int64 created_at, QlogName partition, const QlogName *queue)
{
	bool		binary = (message->flags & QC_FRAME_BINARY) != 0;
	uint64		strings = partition.len + message->dedup_len + (queue == NULL ? 0 : queue->len);
	uint64		size = ELEMENT_FIXED + strings * ESCAPED_MAX + message->headers_len +
		(uint64) message->data_len * (binary ? 2 : 1);
	char	   *at = json_make_room(&array->value, size);

	if (at[-1] != '[')
		*at++ = ',';
	at = json_put_uuid(PUT_LITERAL(at, "{\"message_id\":\""), message->id);
	at = json_put_string(PUT_LITERAL(at, "\",\"partition\":"), partition.text, partition.len);
	at = PUT_LITERAL(at, ",\"position\":");
	at += pg_ulltoa_n(loc->position, at);
	at = PUT_LITERAL(at, ",\"attempt\":");
	at += pg_ultoa_n((uint32) qc_message_attempts(message, loc->attempt), at);
	if (binary)
	{
		at = json_put_hex(PUT_LITERAL(at, ",\"payload_bytes\":\"\\\\x"), message->data, message->data_len);
		*at++ = '"';
	}
	else
		at = json_put_bytes(PUT_LITERAL(at, ",\"payload\":"), message->data, message->data_len);
	if ((message->flags & QC_FRAME_HEADERS) != 0)
		at = json_put_bytes(PUT_LITERAL(at, ",\"headers\":"), message->headers, message->headers_len);
	if (message->dedup_len > 0)
		at = json_put_string(PUT_LITERAL(at, ",\"dedup_id\":"), message->dedup_id, message->dedup_len);
	if (queue != NULL)
		at = json_put_string(PUT_LITERAL(at, ",\"queue\":"), queue->text, queue->len);
	at = json_put_time(PUT_LITERAL(at, ",\"pushed_at\":\""), array, qc_message_pushed_at(message, created_at));
	at = PUT_LITERAL(at, "\"}");
	Assert(at <= array->value.data + array->value.len + size);
	array->value.len = (int) (at - array->value.data);
}

Datum
qlog_json_array_end(QlogJsonArray *array)
{
	appendStringInfoChar(&array->value, ']');
	SET_VARSIZE(array->value.data, array->value.len);
	return PointerGetDatum(array->value.data);
}
