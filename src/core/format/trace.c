/*
 * trace.c
 *		Decoding the trace files of older releases, and finding the context in headers.
 */
#include "core/format/trace.h"

#include <xxhash.h>

#include "core/base/assertion.h"
#include "core/base/compress.h"

#define MAGIC			0x5451	/* "QT" */
#define VERSION			1
#define CHECKED_BYTES	(QC_TRACE_HEADER_SIZE - 8)

/* The places in "00-<trace id>-<span id>-01". */
#define PARENT_TRACE	3
#define PARENT_SPAN		36
#define PARENT_FLAGS	53
#define PARENT_LEN		55

bool
qc_trace_id_empty(const uint8_t *id, size_t len)
{
	qc_assert(len > 0);
	return id[0] == 0 && memcmp(id, id + 1, len - 1) == 0;
}

bool
qc_trace_hex(const uint8_t *digits, uint8_t *bytes, size_t len)
{
	static const char hex[] = "0123456789abcdef";

	for (size_t i = 0; i < len; i++)
	{
		const char *high = memchr(hex, digits[2 * i], 16);
		const char *low = memchr(hex, digits[2 * i + 1], 16);

		if (high == NULL || low == NULL)
			return false;
		bytes[i] = (uint8_t) ((high - hex) * 16 + (low - hex));
	}
	return true;
}

/* Parse the value of "traceparent". Versions after 00 may add fields, and ff is forbidden. */
static bool
trace_parse_parent(const uint8_t *value, size_t len, QcTraceContext *context)
{
	uint8_t		version;
	uint8_t		flags;

	return len >= PARENT_LEN && qc_trace_hex(value, &version, 1) && version != 0xff &&
		(len == PARENT_LEN || (version > 0 && value[PARENT_LEN] == '-')) &&
		value[PARENT_TRACE - 1] == '-' && value[PARENT_SPAN - 1] == '-' && value[PARENT_FLAGS - 1] == '-' &&
		qc_trace_hex(value + PARENT_TRACE, context->trace_id, QC_ID_SIZE) &&
		qc_trace_hex(value + PARENT_SPAN, context->span_id, QC_SPAN_ID_SIZE) &&
		qc_trace_hex(value + PARENT_FLAGS, &flags, 1) &&
		!qc_trace_id_empty(context->trace_id, QC_ID_SIZE) &&
		!qc_trace_id_empty(context->span_id, QC_SPAN_ID_SIZE);
}

QcTraceContext
qc_trace_context(const uint8_t *headers, size_t len)
{
	static const char name[] = "traceparent";
	QcTraceContext context;
	int64_t		depth = 0;
	bool		named = false;	/* the last string was the name, and no comma has followed */

	qc_assert(headers != NULL || len == 0);
	for (size_t at = 0; at < len; at++)
	{
		uint8_t		c = headers[at];
		size_t		start = at + 1;

		depth += (c == '{' || c == '[') - (c == '}' || c == ']');
		named = named && c != ',' && depth == 1;
		if (c != '"')
			continue;
		for (at++; at < len && headers[at] != '"'; at++)
			at += headers[at] == '\\';
		if (at >= len)
			break;
		if (named && trace_parse_parent(headers + start, at - start, &context))
			return context;
		named = at - start == strlen(name) && memcmp(headers + start, name, strlen(name)) == 0;
	}
	memset(&context, 0, sizeof(context));
	return context;
}

bool
qc_trace_get(QcReader *r, QcTraceEvent *event)
{
	QcStr	   *strings[] = {&event->group_name, &event->partition_name, &event->application,
		&event->client, &event->detail};
	const uint8_t *ids;

	event->kind = (QcTraceKind) qc_get_u8(r);
	event->at = (int64_t) qc_get_u64(r);
	event->queue = qc_get_u64(r);
	event->lease = qc_get_u64(r);
	event->partition = qc_get_u64(r);
	event->position = qc_get_u64(r);
	event->count = qc_get_u32(r);
	event->attempt = qc_get_u32(r);
	event->role = qc_get_u32(r);
	event->pid = qc_get_u32(r);
	ids = qc_get_bytes(r, 2 * QC_ID_SIZE + QC_SPAN_ID_SIZE);
	for (size_t i = 0; i < sizeof(strings) / sizeof(strings[0]); i++)
		strings[i]->bytes = qc_get_str16(r, &strings[i]->len);
	if (r->bad || event->kind >= QC_TRACE_KINDS)
		return false;
	memcpy(event->message_id, ids, QC_ID_SIZE);
	memcpy(event->context.trace_id, ids + QC_ID_SIZE, QC_ID_SIZE);
	memcpy(event->context.span_id, ids + 2 * QC_ID_SIZE, QC_SPAN_ID_SIZE);
	return true;
}

uint64_t
qc_trace_key(const uint8_t id[QC_ID_SIZE])
{
	return XXH3_64bits(id, QC_ID_SIZE);
}

QcStatus
qc_trace_block_get(const uint8_t header[QC_TRACE_HEADER_SIZE], QcTraceBlock *block, QcError *err)
{
	QcReader	r;
	uint16_t	version;

	if (qc_trace_id_empty(header, QC_TRACE_HEADER_SIZE))
		return QC_END;
	qc_reader_init(&r, header, CHECKED_BYTES);
	if (qc_get_u16(&r) != MAGIC || qc_load_u64(header + CHECKED_BYTES) != XXH3_64bits(header, CHECKED_BYTES))
		return qc_error_set(err, QC_DAMAGED, "the header of a trace block has a wrong checksum");
	version = qc_get_u16(&r);
	if (version != VERSION)
		return qc_error_set(err, QC_VERSION, "a trace block has version %u instead of %d", version, VERSION);
	block->filter_len = qc_get_u32(&r);
	block->body_len = qc_get_u32(&r);
	block->raw_len = qc_get_u32(&r);
	block->oldest = (int64_t) qc_get_u64(&r);
	block->newest = (int64_t) qc_get_u64(&r);
	block->checksum = qc_get_u64(&r);
	if (block->filter_len == 0 || block->filter_len > QC_TRACE_FILTER_MAX || block->body_len == 0 ||
		block->body_len > block->raw_len || block->raw_len > QC_TRACE_RAW_MAX)
		return qc_error_set(err, QC_DAMAGED, "a trace block has an impossible size");
	return QC_OK;
}

QcStatus
qc_trace_block_unpack(const QcTraceBlock *block, const uint8_t *body, uint8_t *raw, QcError *err)
{
	qc_assert(block->body_len <= block->raw_len && block->raw_len <= QC_TRACE_RAW_MAX);
	if (XXH3_64bits(body, block->body_len) != block->checksum)
		return qc_error_set(err, QC_DAMAGED, "a trace block has a wrong checksum");
	if (block->body_len < block->raw_len)
		return qc_decompress(raw, block->raw_len, body, block->body_len, err);
	memcpy(raw, body, block->raw_len);
	return QC_OK;
}
