/*
 * priority.c
 *		Writing a priority into the headers of a message (priority.h).
 */
#include "pg/push/priority.h"

#include "utils/builtins.h"

#include "core/format/priority.h"

#define KEY "\"" QC_PRIORITY_KEY "\": "

/* The JSON is edited as text, because jsonb would change numbers and refuse some strings. Of equal keys, the last counts. */
void
qlog_priority_put(QlogPayload *payload, int64 priority)
{
	const char *own = payload->headers != NULL ? payload->headers : "{}";
	Size		len = payload->headers != NULL ? payload->headers_len : strlen(own);
	char	   *headers = palloc(len + sizeof(", " KEY "-100}"));
	char	   *end;

	if (priority < -QC_PRIORITY_MAX || priority > QC_PRIORITY_MAX)
		qlog_arg_invalid("priority", "It must be a whole number from -100 to 100.");

	/* The JSON is valid, so only an object ends with a brace, and only an empty one has no quote. */
	while (own[len - 1] == ' ' || own[len - 1] == '\t' || own[len - 1] == '\n' || own[len - 1] == '\r')
		len--;
	if (own[len - 1] != '}')
		qlog_arg_invalid("headers", "The headers of a message with a priority must be a JSON object.");
	memcpy(headers, own, len - 1);
	end = stpcpy(headers + len - 1, memchr(own, '"', len) != NULL ? ", " KEY : KEY);
	end += pg_ltoa((int32) priority, end);
	*end++ = '}';
	payload->headers = headers;
	payload->headers_len = (uint32) (end - headers);
}
