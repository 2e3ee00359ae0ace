/*
 * json.c
 *		Validation and splitting of JSON text, in one pass that builds nothing.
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

#if defined(__SSE2__)
#include <emmintrin.h>
#define JSON_VECTOR_BITS 1		/* bits for each byte in the result of json_vector_bits */
#elif defined(__ARM_NEON) && !defined(__ARM_BIG_ENDIAN)
#include <arm_neon.h>
#define JSON_VECTOR_BITS 4
#endif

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
#define FLATTEN __attribute__((flatten))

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

#ifdef JSON_VECTOR_BITS
/* Likewise for sixteen bytes. Each such byte sets JSON_VECTOR_BITS bits, the first byte lowest. */
static inline uint64_t
json_vector_bits(const uint8_t *at)
{
#ifdef __SSE2__
	__m128i		bytes = _mm_loadu_si128((const void *) at);
	__m128i		quotes = _mm_cmpeq_epi8(bytes, _mm_set1_epi8('"'));
	__m128i		backslashes = _mm_cmpeq_epi8(bytes, _mm_set1_epi8('\\'));
	__m128i		controls = _mm_cmpeq_epi8(bytes, _mm_min_epu8(bytes, _mm_set1_epi8(0x1f)));

	return (uint32_t) _mm_movemask_epi8(_mm_or_si128(_mm_or_si128(quotes, backslashes), controls));
#else
	uint8x16_t	bytes = vld1q_u8(at);
	uint8x16_t	quotes = vceqq_u8(bytes, vdupq_n_u8('"'));
	uint8x16_t	backslashes = vceqq_u8(bytes, vdupq_n_u8('\\'));
	uint8x16_t	found = vorrq_u8(vorrq_u8(quotes, backslashes), vcltq_u8(bytes, vdupq_n_u8(0x20)));

	/* NEON has no movemask. A narrowing shift keeps half of each byte instead. */
	return vreinterpret_u64_u8(vshrn_n_u16(vreinterpretq_u16_u8(found), 4))[0];
#endif
}
#endif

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
	while (s->at < s->end)
	{
		uint8_t		c = *s->at++;

		if (c > ' ' || (c != ' ' && c != '\n' && c != '\t' && c != '\r'))
			return c;
	}
	return END;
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

/* Eight bytes are tested at a time. */
const uint8_t *
qc_json_special_portable(const uint8_t *at, const uint8_t *end)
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

/* The inline form of qc_json_special. It reads nothing beyond `end`. */
static inline const uint8_t *
json_find_special(const uint8_t *at, const uint8_t *end)
{
#ifdef JSON_VECTOR_BITS
	for (; end - at >= 16; at += 16)
	{
		uint64_t	found = json_vector_bits(at);

		if (found != 0)
			return at + __builtin_ctzll(found) / JSON_VECTOR_BITS;
	}
#endif
	return qc_json_special_portable(at, end);
}

const uint8_t *
qc_json_special(const uint8_t *at, const uint8_t *end)
{
	return json_find_special(at, end);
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
 * outermost value is complete, 0 if another must follow, or -1 if the text is malformed.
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
	return 1;
}

/*
 * Return the end of the value that begins at `at`, perhaps after white space. Return NULL if it is
 * malformed or nested too deeply. All calls are inlined, so that the scan stays in registers.
 */
static FLATTEN const uint8_t *
json_value_end(const uint8_t *at, const uint8_t *end)
{
	JsonScan	s = {at, end, 0, 0};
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
			return NULL;
		done = json_finish_value(&s);
	}
	return done > 0 ? s.at : NULL;
}

/* Return the end of a container of any depth, by counting brackets. It is known to be valid. */
static const uint8_t *
json_deep_end(const uint8_t *at, const uint8_t *end)
{
	JsonScan	s = {at, end, 0, 0};

	do
	{
		int			token = json_next_token(&s);

		if (token == END || (token == '"' && !json_skip_string(&s)))
			return NULL;
		s.depth += (token == '[' || token == '{') - (token == ']' || token == '}');
	} while (s.depth > 0);
	return s.at;
}

bool
qc_json_valid(const void *text, size_t len)
{
	JsonScan	s = {text, (const uint8_t *) text + len, 0, 0};

	s.at = json_value_end(s.at, s.end);
	return s.at != NULL && json_next_token(&s) == END;
}

bool
qc_json_split(const void *text, size_t len, bool known_valid, QcJsonVisit visit, void *arg)
{
	JsonScan	s = {text, (const uint8_t *) text + len, 0, 0};
	int			token;

	if (json_next_token(&s) != '[')
		return false;
	token = json_next_token(&s);
	if (token == ']')
		return json_next_token(&s) == END;
	for (; token != END; token = json_next_token(&s))
	{
		const uint8_t *element = s.at - 1;

		s.at = json_value_end(element, s.end);
		if (s.at == NULL && known_valid)
			s.at = json_deep_end(element, s.end);
		if (s.at == NULL)
			return false;
		visit(arg, (size_t) (element - (const uint8_t *) text), (size_t) (s.at - element));
		token = json_next_token(&s);
		if (token != ',')
			return token == ']' && json_next_token(&s) == END;
	}
	return false;
}

/* In valid JSON the keys and values simply take turns, with a colon or a comma after each. */
bool
qc_json_split_object(const void *text, size_t len, QcJsonVisit visit, void *arg)
{
	JsonScan	s = {text, (const uint8_t *) text + len, 0, 0};
	int			token = json_next_token(&s);

	if (token != '{')
		return false;
	while (token != '}' && (token = json_next_token(&s)) != '}' && token != END)
	{
		const uint8_t *part = s.at - 1;

		s.at = json_value_end(part, s.end);
		if (s.at == NULL)
			s.at = json_deep_end(part, s.end);
		if (s.at == NULL)
			return false;
		visit(arg, (size_t) (part - (const uint8_t *) text), (size_t) (s.at - part));
		token = json_next_token(&s);
	}
	return token == '}';
}
