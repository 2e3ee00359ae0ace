/*
 * json.c
 *		Validation of JSON text, in one pass that builds nothing.
 *
 * Every payload that arrives as text is checked here. There is no recursion: the enclosing
 * containers are kept as one bit per level. pg/base passes a refused text on to PostgreSQL's
 * parser, which has the last word and supplies the error message.
 *
 * Each json_skip function consumes one element of the grammar, and returns false if it is
 * malformed.
 */
#include "core/base/json.h"

#include <string.h>

#include "core/base/assertion.h"
#include "core/base/bytes.h"

/* The unread text [at, end), and the containers that enclose it. */
typedef struct JsonScan
{
	const uint8_t *at;
	const uint8_t *end;
	uint64_t	objects;		/* per level, innermost in bit 0: is it an object? */
	int			depth;
} JsonScan;

#define END (-1)

#define BYTES(b) (UINT64_C(0x0101010101010101) * (b))

/*
 * Find the first of eight bytes that is a quote, a backslash or below 0x20. The lowest set bit of
 * the result is the top bit of that byte; higher bits mean nothing. Return 0 if there is no such
 * byte.
 */
static inline uint64_t
json_special_bits(uint64_t word)
{
	uint64_t	quote = word ^ BYTES('"');
	uint64_t	backslash = word ^ BYTES('\\');

	/* Such a byte borrows from its top bit, which bytes below 0x80 do not have set otherwise. */
	return ((word - BYTES(0x20)) | (quote - BYTES(1)) | (backslash - BYTES(1))) & ~word & BYTES(0x80);
}

static bool
json_is_digit(uint8_t c)
{
	return c >= '0' && c <= '9';
}

/* Skip white space, then consume and return one byte. Return END if the text has ended. */
static inline int
json_next_token(JsonScan *s)
{
	qc_assert(s->at <= s->end);
	while (s->at < s->end && (*s->at == ' ' || *s->at == '\n' || *s->at == '\t' || *s->at == '\r'))
		s->at++;
	return s->at < s->end ? *s->at++ : END;
}

/* Skip the rest of an escape sequence whose backslash has been consumed. */
static bool
json_skip_escape(JsonScan *s)
{
	uint8_t		c;

	qc_assert(s->at[-1] == '\\');
	c = s->at < s->end ? *s->at++ : 0;
	if (c != 'u')
		return c != 0 && strchr("\"\\/bfnrt", c) != NULL;
	if (s->end - s->at < 4)
		return false;
	for (int i = 0; i < 4; i++)
	{
		qc_assert(s->at < s->end);
		c = *s->at++;
		if (!json_is_digit(c) && ((c | 0x20) < 'a' || (c | 0x20) > 'f'))
			return false;
	}
	return true;
}

/*
 * Return the address of the next quote, backslash or byte below 0x20, or `end` if there is none.
 * Eight bytes are tested at a time.
 */
static inline const uint8_t *
json_find_special(const uint8_t *at, const uint8_t *end)
{
	qc_assert(at <= end);
	for (; end - at >= 8; at += 8)
	{
		uint64_t	found = json_special_bits(qc_load_u64(at));

		if (found != 0)
			return at + __builtin_ctzll(found) / 8;
	}
	while (at < end && *at >= 0x20 && *at != '"' && *at != '\\')
		at++;
	return at;
}

/* Skip the rest of a string whose opening quote has been consumed. */
static bool
json_skip_string(JsonScan *s)
{
	qc_assert(s->at[-1] == '"');
	for (;;)
	{
		const uint8_t *special = json_find_special(s->at, s->end);

		if (special == s->end)
			return false;
		s->at = special + 1;
		qc_assert(*special == '"' || *special == '\\' || *special < 0x20);
		if (*special == '"')
			return true;
		if (*special != '\\' || !json_skip_escape(s))
			return false;
	}
}

/* Skip one or more digits. */
static bool
json_skip_digits(JsonScan *s)
{
	const uint8_t *first = s->at;

	qc_assert(s->at <= s->end);
	while (s->at < s->end && json_is_digit(*s->at))
		s->at++;
	return s->at > first;
}

/* Skip a number, with its optional sign, fraction and exponent. */
static bool
json_skip_number(JsonScan *s)
{
	qc_assert(s->at < s->end && (*s->at == '-' || json_is_digit(*s->at)));
	if (*s->at == '-')
		s->at++;
	if (s->at < s->end && *s->at == '0')
		s->at++;
	else if (!json_skip_digits(s))
		return false;
	if (s->at < s->end && *s->at == '.')
	{
		s->at++;
		if (!json_skip_digits(s))
			return false;
	}
	if (s->at < s->end && (*s->at == 'e' || *s->at == 'E'))
	{
		s->at++;
		if (s->at < s->end && (*s->at == '+' || *s->at == '-'))
			s->at++;
		return json_skip_digits(s);
	}
	return true;
}

/* Skip the given literal. */
static bool
json_skip_word(JsonScan *s, const char *word, size_t len)
{
	qc_assert(strlen(word) == len);
	if ((size_t) (s->end - s->at) < len || memcmp(s->at, word, len) != 0)
		return false;
	s->at += len;
	return true;
}

/* Skip a string, literal or number whose first byte has just been consumed. */
static bool
json_skip_scalar(JsonScan *s, int first)
{
	qc_assert(first == s->at[-1]);
	if (first == '"')
		return json_skip_string(s);
	s->at--;
	switch (first)
	{
		case 't':
			return json_skip_word(s, "true", 4);
		case 'f':
			return json_skip_word(s, "false", 5);
		case 'n':
			return json_skip_word(s, "null", 4);
		default:
			return (first == '-' || json_is_digit((uint8_t) first)) && json_skip_number(s);
	}
}

/* Skip an object key and its colon. `first` is the token just consumed, which must be a quote. */
static bool
json_skip_key(JsonScan *s, int first)
{
	qc_assert(s->depth > 0 && (s->objects & 1) != 0);
	return first == '"' && json_skip_string(s) && json_next_token(s) == ':';
}

/*
 * Enter an object or array whose opening bracket has been consumed. Return 1 if it is empty and so
 * already complete, 0 if a value must follow, or -1 if it is malformed or nested too deeply.
 */
static int
json_enter_container(JsonScan *s, bool object)
{
	int			token = json_next_token(s);

	qc_assert(s->depth >= 0 && s->depth <= QC_JSON_DEPTH);
	if (token == (object ? '}' : ']'))
		return 1;
	if (s->depth == QC_JSON_DEPTH)
		return -1;
	s->depth++;
	qc_assert(s->objects >> (s->depth - 1) == 0);
	s->objects = s->objects << 1 | (object ? 1 : 0);
	if (object)
		return json_skip_key(s, token) ? 0 : -1;
	s->at -= token != END;
	return 0;
}

/*
 * After a complete value, consume closing brackets up to the next comma and key. Return 1 if the
 * whole text is complete, 0 if another value must follow, or -1 if the text is malformed.
 */
static int
json_finish_value(JsonScan *s)
{
	while (s->depth > 0)
	{
		bool		object = (s->objects & 1) != 0;
		int			token = json_next_token(s);

		if (token == ',')
			return !object || json_skip_key(s, json_next_token(s)) ? 0 : -1;
		if (token != (object ? '}' : ']'))
			return -1;
		s->objects >>= 1;
		s->depth--;
	}
	qc_assert(s->objects == 0);
	return json_next_token(s) == END ? 1 : -1;
}

bool
qc_json_valid(const void *text, size_t len)
{
	JsonScan	s = {text, (const uint8_t *) text + len, 0, 0};
	int			done = 0;

	while (done == 0)
	{
		int			token = json_next_token(&s);

		if (token == '{' || token == '[')
		{
			done = json_enter_container(&s, token == '{');
			if (done <= 0)
				continue;
		}
		else if (token == END || !json_skip_scalar(&s, token))
			return false;
		done = json_finish_value(&s);
	}
	qc_assert(done < 0 || (s.depth == 0 && s.at == s.end));
	return done > 0;
}
