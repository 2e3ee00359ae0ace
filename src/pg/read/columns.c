/*
 * columns.c
 *		Turning a fetched message into the columns of a row.
 */
#include "pg/read/columns.h"

#include "pg/base/times.h"

static Size
columns_flat_size(ExpandedObjectHeader *header)
{
	return VARHDRSZ + ((QlogLent *) header)->len;
}

static void
columns_flatten(ExpandedObjectHeader *header, void *result, Size size)
{
	SET_VARSIZE(result, size);
	memcpy(VARDATA(result), ((QlogLent *) header)->bytes, size - VARHDRSZ);
}

/* Only read-only pointers are handed out, so PostgreSQL never touches the memory context. */
void
qlog_strings_init(QlogStrings *strings)
{
	static const ExpandedObjectMethods methods = {columns_flat_size, columns_flatten};

	EOH_init_header(&strings->partition.header, &methods, CurrentMemoryContext);
	EOH_init_header(&strings->payload.header, &methods, CurrentMemoryContext);
	EOH_init_header(&strings->headers.header, &methods, CurrentMemoryContext);
	EOH_init_header(&strings->dedup_id.header, &methods, CurrentMemoryContext);
}

static Datum
columns_lend(QlogLent *lent, const void *bytes, uint32 len)
{
	lent->bytes = bytes;
	lent->len = len;
	return EOHPGetRODatum(&lent->header);
}

void
qlog_message_row(const QlogLocation *loc, const QcMessage *message, int64 created_at,
				 QlogName partition, QlogStrings *strings, Datum *values, bool *nulls)
{
	bool		binary = (message->flags & QC_FRAME_BINARY) != 0;

	memset(nulls, 0, QLOG_COLUMN_COUNT * sizeof(bool));
	nulls[QLOG_COLUMN_PAYLOAD] = binary;
	nulls[QLOG_COLUMN_PAYLOAD_BYTES] = !binary;
	nulls[QLOG_COLUMN_HEADERS] = (message->flags & QC_FRAME_HEADERS) == 0;
	nulls[QLOG_COLUMN_DEDUP_ID] = message->dedup_len == 0;
	values[QLOG_COLUMN_MESSAGE_ID] = PointerGetDatum(message->id);
	values[QLOG_COLUMN_PARTITION] = columns_lend(&strings->partition, partition.text, partition.len);
	values[QLOG_COLUMN_POSITION] = Int64GetDatum((int64) loc->position);
	values[QLOG_COLUMN_ATTEMPT] = Int32GetDatum(qc_message_attempts(message, loc->attempt));
	values[QLOG_COLUMN_PAYLOAD] = columns_lend(&strings->payload, message->data, message->data_len);
	values[QLOG_COLUMN_PAYLOAD_BYTES] = values[QLOG_COLUMN_PAYLOAD];
	values[QLOG_COLUMN_HEADERS] = columns_lend(&strings->headers, message->headers, message->headers_len);
	values[QLOG_COLUMN_DEDUP_ID] = columns_lend(&strings->dedup_id, message->dedup_id, message->dedup_len);
	values[QLOG_COLUMN_PUSHED_AT] = TimestampTzGetDatum(qlog_timestamptz(qc_message_pushed_at(message, created_at)));
}
