/*
 * test_trace.c
 *		Trace context in headers; events and blocks: their bytes, their filter, and every flipped byte.
 */
#include "core/format/trace.h"
#include "unit.h"

#include <stdlib.h>

#define IDS		"4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"
#define PARENT	"\"00-" IDS "-01\""

static uint8_t raw[2 * QC_TRACE_RAW_MAX];
static uint8_t packed[QC_TRACE_BLOCK_MAX];
static uint8_t unpacked[QC_TRACE_RAW_MAX];

/* Parse a copy of exactly this length, so that a sanitizer sees any read beyond it. */
static bool
has_context(const char *headers, size_t len)
{
	uint8_t    *copy = memcpy(malloc(len), headers, len);
	QcTraceContext context = qc_trace_context(copy, len);
	bool		found = !qc_trace_id_empty(context.trace_id, QC_ID_SIZE);

	free(copy);
	CHECK_U64(context.trace_id[15], found ? 0x36 : 0);
	CHECK_U64(context.span_id[1], found ? 0xf0 : 0);
	return found;
}

static void
test_context(void)
{
	static const char *const good[] = {
		"{\"a\":\"}\\\"\\\\\", \"b\":[{}], \"traceparent\" :\n" PARENT "}",
		"{\"traceparent\":\"01-" IDS "-00-future\"}"
	};
	static const char *const bad[] = {
		"{}", PARENT, "[\"traceparent\"," PARENT "]", "{\"a\":{\"traceparent\":" PARENT "}}",
		"{\"a\":\"traceparent\"," PARENT ":1}", "{\"traceparent\":[" PARENT "]}", "{\"traceparents\":" PARENT "}",
		"{\"traceparent\":\"ff-" IDS "-01\"}", "{\"traceparent\":\"00-" IDS "-01-x\"}",
		"{\"traceparent\":\"00-" IDS "-0G\"}", "{\"traceparent\":\"00-" IDS "\"}",
		"{\"traceparent\":\"00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01\"}"
	};

	for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++)
	{
		for (size_t len = 1; len <= strlen(good[i]); len++)
			CHECK(has_context(good[i], len) == (len >= strlen(good[i]) - 1));
	}
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		unit_check(!has_context(bad[i], strlen(bad[i])), __FILE__, __LINE__, bad[i]);
}

static void
test_event_bytes(void)
{
	static const uint8_t expected[108] = {8, 1,[9] = 2,[17] = 3,[25] = 4,[33] = 5,[41] = 6,[45] = 7,[49] = 8,
		[53] = 9,[57] = 10,[73] = 11,[89] = 12,[97] = 1,[99] = 'g'};
	QcTraceEvent event;
	QcReader	r;
	QcWriter	w;

	for (size_t len = 0; len <= sizeof(expected); len++)
	{
		qc_reader_init(&r, expected, len);
		CHECK(qc_trace_get(&r, &event) == (len == sizeof(expected)));
	}
	CHECK(event.kind == QC_TRACE_DELIVERED && event.at == 1 && event.queue == 2 && event.lease == 3);
	CHECK(event.partition == 4 && event.position == 5 && event.count == 6 && event.attempt == 7);
	CHECK(event.role == 8 && event.pid == 9 && event.message_id[0] == 10 && event.group_name.len == 1);
	qc_writer_init(&w, raw, sizeof(raw));
	qc_trace_put(&w, &event);
	CHECK_BYTES(raw, w.len, expected, sizeof(expected));
}

static QcTraceEvent
numbered_event(uint32_t i)
{
	QcTraceEvent event = {.kind = QC_TRACE_PUSHED, .at = 1000 - (int64_t) i, .queue = 1};

	qc_store_u32(event.message_id, i);
	qc_store_u32(event.context.trace_id + 4, i);
	return event;
}

/* The smallest events make the largest filter. The last one is cut by the end of the block. */
static void
test_block(void)
{
	const uint8_t *filter = packed + QC_TRACE_HEADER_SIZE;
	size_t		len = QC_TRACE_RAW_MAX;
	uint32_t	matches[2] = {0};
	QcTraceBlock block;
	QcWriter	w;
	size_t		size;
	uint32_t	n;

	qc_writer_init(&w, raw, sizeof(raw));
	for (uint32_t i = 0; w.len < len; i++)
	{
		QcTraceEvent event = numbered_event(i);

		qc_trace_put(&w, &event);
	}
	size = qc_trace_block_put(packed, raw, &len, &n);
	CHECK(n == 612 && len == 612 * 107 && size < len / 4);
	CHECK_U64(qc_trace_block_get(packed, &block, NULL), QC_OK);
	CHECK(block.oldest == 1000 - 611 && block.newest == 1000);
	CHECK_U64(qc_trace_block_unpack(&block, filter + block.filter_len, unpacked, NULL), QC_OK);
	CHECK_BYTES(unpacked, block.raw_len, raw, len);
	for (uint32_t i = 0; i < 100000; i++)
	{
		QcTraceEvent event = numbered_event(i);

		matches[i < n] += qc_trace_filter_has(filter, block.filter_len, qc_trace_key(event.message_id));
	}
	CHECK(matches[true] == n && matches[false] < 200);
	for (size_t at = 0; at < size; at++)
	{
		QcTraceBlock other;

		packed[at] ^= 4;
		if (at < QC_TRACE_HEADER_SIZE)
			CHECK_U64(qc_trace_block_get(packed, &other, NULL), QC_DAMAGED);
		else if (at >= size - block.body_len)
			CHECK_U64(qc_trace_block_unpack(&block, filter + block.filter_len, unpacked, NULL), QC_DAMAGED);
		packed[at] ^= 4;
	}
}

int
main(void)
{
	UNIT_RUN(test_context);
	UNIT_RUN(test_event_bytes);
	UNIT_RUN(test_block);
	return unit_end();
}
