/*
 * jsonb_text.c
 *		Printing jsonb quickly.
 *
 * Messages are stored as text. jsonb_out would cost more than the rest of a batched push, because
 * it goes through an iterator and escapes strings byte by byte. This file reads the stored form
 * of jsonb, which pg_upgrade keeps the same in all versions, and copies strings whole.
 */
#include "pg/base/jsonb_text.h"

#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/jsonb.h"

#include "pg/base/compat.h"
#include "pg/base/settings.h"

#include "core/base/json.h"

#define WIDE_NUMBER 400			/* digits; no double has so many */

/* A place among the children of a container. */
typedef struct JsonbCursor
{
	const JEntry *entry;		/* of the next child */
	const char *data;			/* of all children */
	uint32		offset;			/* of the next child's data */
} JsonbCursor;

static void jsonb_put_container(StringInfo out, const JsonbContainer *container);

/* Append bytes, without a terminator. */
static inline void
jsonb_put(StringInfo out, const char *bytes, int len)
{
	if (unlikely(len >= out->maxlen - out->len))
		enlargeStringInfo(out, len);
	memcpy(out->data + out->len, bytes, len);
	out->len += len;
}

/* Append a quoted string. If it needs escapes, PostgreSQL writes it. */
static void
jsonb_put_string(StringInfo out, const char *string, int len)
{
	const uint8 *end = (const uint8 *) string + len;

	if (qc_json_special((const uint8 *) string, end) == end)
	{
		jsonb_put(out, "\"", 1);
		jsonb_put(out, string, len);
		jsonb_put(out, "\"", 1);
	}
	else
	{
		char	   *terminated = pnstrdup(string, len);

		escape_json(out, terminated);
		pfree(terminated);
	}
}

/*
 * Append a number. One like 1e131071 is stored in a few bytes and prints with all its zeros, so a small
 * value could grow to 1 GB before its size is judged. out->cursor sums the lengths of such numbers.
 */
static void
jsonb_put_number(StringInfo out, const void *numeric)
{
	char	   *number = DatumGetCString(DirectFunctionCall1(numeric_out, PointerGetDatum(numeric)));
	int			len = (int) strlen(number);

	if (unlikely(len > WIDE_NUMBER) && len > 4 * (int) VARSIZE_ANY(numeric))
		out->cursor += len;
	if (out->cursor > (int64) qlog_max_message_size * 1024)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("message is too large"),
				 errdetail("The numbers of the jsonb value print as more than %d kB.", qlog_max_message_size),
				 errhint("Pass it as json or text, which keeps the exponents of numbers.")));
	jsonb_put(out, number, len);
	pfree(number);
}

/* Append the child at the cursor, and advance. Numbers and containers begin after padding. */
static void
jsonb_put_child(StringInfo out, JsonbCursor *cursor)
{
	JEntry		entry = *cursor->entry++;
	uint32		offset = cursor->offset;
	const void *aligned = cursor->data + INTALIGN(offset);

	JBE_ADVANCE_OFFSET(cursor->offset, entry);
	if (JBE_ISSTRING(entry))
		jsonb_put_string(out, cursor->data + offset, (int) (cursor->offset - offset));
	else if (JBE_ISCONTAINER(entry))
		jsonb_put_container(out, aligned);
	else if (JBE_ISNUMERIC(entry))
		jsonb_put_number(out, aligned);
	else if (JBE_ISBOOL_FALSE(entry))
		jsonb_put(out, "false", 5);
	else
		jsonb_put(out, JBE_ISNULL(entry) ? "null" : "true", 4);
}

/* Append an array, an object or a lone scalar. An object stores all its keys before its values. */
static void
jsonb_put_container(StringInfo out, const JsonbContainer *container)
{
	bool		object = JsonContainerIsObject(container);
	uint32		n = JsonContainerSize(container);
	uint32		nkeys = object ? n : 0;
	const char *data = (const char *) &container->children[nkeys + n];
	JsonbCursor keys = {container->children, data, 0};
	JsonbCursor values = {container->children + nkeys, data, getJsonbOffset(container, (int) nkeys)};

	check_stack_depth();
	if (JsonContainerIsScalar(container))
	{
		jsonb_put_child(out, &values);
		return;
	}
	jsonb_put(out, object ? "{" : "[", 1);
	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		if (i > 0)
			jsonb_put(out, ", ", 2);
		if (object)
		{
			jsonb_put_child(out, &keys);
			jsonb_put(out, ": ", 2);
		}
		jsonb_put_child(out, &values);
	}
	jsonb_put(out, object ? "}" : "]", 1);
}

text *
qlog_jsonb_text(Datum jsonb)
{
	Jsonb	   *value = DatumGetJsonbP(jsonb);

	/* The text is rarely longer. initStringInfo would take 1 kB for each element of a jsonb[]. */
	StringInfoData out = {.len = VARHDRSZ, .maxlen = (int) VARSIZE(value)};

	out.data = palloc(out.maxlen);
	jsonb_put_container(&out, &value->root);
	SET_VARSIZE(out.data, out.len);
	return (text *) out.data;
}
