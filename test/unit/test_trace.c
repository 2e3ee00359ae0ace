/*
 * test_trace.c
 *		Trace context in headers; the bytes of a stored event.
 */
#include "core/format/trace.h"
#include "unit.h"

#include <stdlib.h>

#define IDS		"4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"
#define PARENT	"\"00-" IDS "-01\""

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

	for (size_t len = 0; len <= sizeof(expected); len++)
	{
		qc_reader_init(&r, expected, len);
		CHECK(qc_trace_get(&r, &event) == (len == sizeof(expected)));
	}
	CHECK(event.kind == QC_TRACE_DELIVERED && event.at == 1 && event.queue == 2 && event.lease == 3);
	CHECK(event.partition == 4 && event.position == 5 && event.count == 6 && event.attempt == 7);
	CHECK(event.role == 8 && event.pid == 9 && event.message_id[0] == 10 && event.group_name.len == 1);
}

int
main(void)
{
	UNIT_RUN(test_context);
	UNIT_RUN(test_event_bytes);
	return unit_end();
}
