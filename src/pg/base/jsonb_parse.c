/*
 * jsonb_parse.c
 *		A parser for JSON in the form that jsonb prints (jsonb_parse.h).
 *
 * Most of jsonb_in's time goes into copying strings and sorting keys. Here the values point into the text,
 * and the order of the keys is only checked. Each function returns false to give up.
 */
#include "pg/base/jsonb_parse.h"

#include "utils/builtins.h"
#include "utils/numeric.h"

#define DEPTH_MAX		32
#define DIGITS_MAX		100
#define INT64_DIGITS	18
#define FIRST_ROOM		8		/* members of an array or object */
#define TEXT_MAX		(1024 * 1024)

/* The rest of the text. */
typedef struct Parser
{
	const char *at;
	const char *end;
} Parser;

static bool parse_value(Parser *p, JsonbValue *value, int depth);

/* Pass over this word if it comes next. */
static inline bool
parse_word(Parser *p, const char *word)
{
	size_t		len = strlen(word);

	if ((size_t) (p->end - p->at) < len || memcmp(p->at, word, len) != 0)
		return false;
	p->at += len;
	return true;
}

/* Copy the rest of a string, undoing its escapes. */
static bool
parse_escaped(Parser *p, JsonbValue *value)
{
	static const char escapes[] = "\"\\/bfnrt";
	const char *stop = p->at;
	char	   *out;

	while (stop < p->end && *stop != '"')
		stop += *stop == '\\' && stop + 1 < p->end ? 2 : 1;
	value->val.string.val = out = palloc(stop - p->at);
	while (p->at < stop)
	{
		const char *escape;

		if ((*out++ = *p->at++) != '\\')
			continue;
		if (p->at == stop || (escape = memchr(escapes, *p->at++, sizeof(escapes) - 1)) == NULL)
			return false;
		out[-1] = "\"\\/\b\f\n\r\t"[escape - escapes];
	}
	value->val.string.len = (int) (out - value->val.string.val);
	return parse_word(p, "\"");
}

static bool
parse_string(Parser *p, JsonbValue *value)
{
	const char *quote;

	if (!parse_word(p, "\"") || (quote = memchr(p->at, '"', p->end - p->at)) == NULL)
		return false;
	value->type = jbvString;
	if (memchr(p->at, '\\', quote - p->at) != NULL)
		return parse_escaped(p, value);
	value->val.string.val = unconstify(char *, p->at);
	value->val.string.len = (int) (quote - p->at);
	p->at = quote + 1;
	return true;
}

static bool
parse_number(Parser *p, JsonbValue *value)
{
	const char *start = p->at;
	bool		negative = parse_word(p, "-");
	bool		whole = true;
	uint64		digits = 0;

	for (; p->at < p->end && ((*p->at >= '0' && *p->at <= '9') || *p->at == '.'); p->at++)
	{
		whole &= *p->at != '.';
		digits = digits * 10 + (uint64) (*p->at - '0');
	}
	if (p->at == start + negative || p->at - start > DIGITS_MAX)
		return false;
	value->type = jbvNumeric;
	if (whole && p->at - start <= INT64_DIGITS)
		value->val.numeric = int64_to_numeric(negative ? -(int64) digits : (int64) digits);
	else
		value->val.numeric = DatumGetNumeric(DirectFunctionCall3(numeric_in, CStringGetDatum(pnstrdup(start, p->at - start)),
																 ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1)));
	return true;
}

/* Return an array of n members with room for one more. */
static void *
parse_grow(void *members, int n, size_t size)
{
	if (n == 0)
		return palloc(FIRST_ROOM * size);
	return n >= FIRST_ROOM && (n & (n - 1)) == 0 ? repalloc(members, 2 * (size_t) n * size) : members;
}

static bool
parse_array(Parser *p, JsonbValue *value, int depth)
{
	JsonbValue *elements = NULL;
	int			n = 0;

	for (; !parse_word(p, "]"); n++)
	{
		elements = parse_grow(elements, n, sizeof(JsonbValue));
		if ((n > 0 && !parse_word(p, ", ")) || !parse_value(p, &elements[n], depth))
			return false;
	}
	value->type = jbvArray;
	value->val.array.nElems = n;
	value->val.array.elems = elements;
	value->val.array.rawScalar = false;
	return true;
}

/* jsonb sorts its keys by length, and then by their bytes. */
static bool
parse_key_follows(const JsonbValue *before, const JsonbValue *key)
{
	return before->val.string.len != key->val.string.len ? before->val.string.len < key->val.string.len :
		memcmp(before->val.string.val, key->val.string.val, key->val.string.len) < 0;
}

static bool
parse_object(Parser *p, JsonbValue *value, int depth)
{
	JsonbPair  *pairs = NULL;
	int			n = 0;

	for (; !parse_word(p, "}"); n++)
	{
		pairs = parse_grow(pairs, n, sizeof(JsonbPair));
		if ((n > 0 && !parse_word(p, ", ")) || !parse_string(p, &pairs[n].key) || (n > 0 && !parse_key_follows(&pairs[n - 1].key, &pairs[n].key)) ||
			!parse_word(p, ": ") || !parse_value(p, &pairs[n].value, depth))
			return false;
	}
	value->type = jbvObject;
	value->val.object.nPairs = n;
	value->val.object.pairs = pairs;
	return true;
}

static bool
parse_value(Parser *p, JsonbValue *value, int depth)
{
	if (p->at == p->end || depth == DEPTH_MAX)
		return false;
	switch (*p->at)
	{
		case '"':
			return parse_string(p, value);
		case '{':
			p->at++;
			return parse_object(p, value, depth + 1);
		case '[':
			p->at++;
			return parse_array(p, value, depth + 1);
		case 'n':
			value->type = jbvNull;
			return parse_word(p, "null");
		case 't':
		case 'f':
			value->type = jbvBool;
			value->val.boolean = *p->at == 't';
			return parse_word(p, value->val.boolean ? "true" : "false");
		default:
			return parse_number(p, value);
	}
}

Jsonb *
qlog_jsonb_parse(const char *json, size_t len)
{
	Parser		p = {json, json + len};
	JsonbValue	value;

	return len <= TEXT_MAX && parse_value(&p, &value, 0) && p.at == p.end ? JsonbValueToJsonb(&value) : NULL;
}
