/*
 * jsonb_parse.c
 *		A parser for JSON in the form that jsonb prints (jsonb_parse.h).
 *
 * Most of jsonb_in's time goes into copying strings, sorting keys and growing its result. Here a first pass
 * notes the tokens and only checks the order of the keys. A second one writes the stored forms of jsonb
 * and numeric, which pg_upgrade keeps the same in all versions.
 */
#include "pg/base/jsonb_parse.h"

#include "core/base/json.h"

#define DEPTH_MAX		32
#define TEXT_MAX		(1024 * 1024)
#define FIRST_ROOM		64		/* tokens */

/* The short form of a numeric: a header of 16 bits, and then its digits in base 10000. */
#define NUMBER_MAX		64		/* characters, so that scale and weight fit into the header */
#define NUMBER_SHORT	0x8000
#define NUMBER_NEGATIVE 0x2000
#define SCALE_SHIFT		7
#define WEIGHT_MASK		0x007F
#define DECIMALS		4		/* in one digit */

/* At most so many bytes beyond its text are stored for a token: its entry, padding, headers and partial digits. */
#define TOKEN_BYTES		16

/* A key or a value. The members of a container follow it. */
typedef struct Token
{
	const char *text;			/* of a number, or of a string without its escapes */
	uint32		len;			/* of that text; for a container, its header */
	JEntry		type;
	uint32		span;			/* 1 + the number of tokens within it */
} Token;

/* The rest of the text, and the tokens before it. Each parse function returns false to give up. */
typedef struct Parser
{
	const char *at;
	const char *end;
	Token	   *tokens;
	uint32		n;
	uint32		room;
} Parser;

/* ---- reading ---- */

static bool parse_value(Parser *p, int depth);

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

static inline bool
parse_note(Parser *p, JEntry type, const char *text, size_t len)
{
	if (unlikely(p->n == p->room))
	{
		Token	   *full = p->tokens;

		p->room *= 2;
		p->tokens = p->n > FIRST_ROOM ? repalloc(full, p->room * sizeof(Token)) :
			memcpy(palloc(p->room * sizeof(Token)), full, p->n * sizeof(Token));
	}
	p->tokens[p->n++] = (Token) {text, (uint32) len, type, 1};
	return true;
}

/* Copy the rest of a string, undoing its escapes. */
static bool
parse_escaped(Parser *p)
{
	static const char escapes[] = "\"\\/bfnrt";
	const char *stop = p->at;
	char	   *copy;
	char	   *out;

	while (stop < p->end && *stop != '"')
		stop += *stop == '\\' && stop + 1 < p->end ? 2 : 1;
	copy = out = palloc(stop - p->at);
	while (p->at < stop)
	{
		const char *escape;

		if ((*out++ = *p->at++) != '\\')
			continue;
		if (p->at == stop || (escape = memchr(escapes, *p->at++, sizeof(escapes) - 1)) == NULL)
			return false;
		out[-1] = "\"\\/\b\f\n\r\t"[escape - escapes];
	}
	return parse_word(p, "\"") && parse_note(p, JENTRY_ISSTRING, copy, out - copy);
}

static inline bool
parse_string(Parser *p)
{
	const char *start;
	const char *stop;

	if (!parse_word(p, "\""))
		return false;
	start = p->at;
	stop = (const char *) qc_json_special((const uint8 *) start, (const uint8 *) p->end);
	if (stop == p->end || *stop != '"')
		return parse_escaped(p);
	p->at = stop + 1;
	return parse_note(p, JENTRY_ISSTRING, start, stop - start);
}

static inline bool
parse_digits(Parser *p)
{
	const char *start = p->at;
	const char *at = start;

	while (at < p->end && *at >= '0' && *at <= '9')
		at++;
	p->at = at;
	return at > start;
}

static bool
parse_number(Parser *p)
{
	const char *start = p->at;

	(void) parse_word(p, "-");
	return parse_digits(p) && (!parse_word(p, ".") || parse_digits(p)) && p->at - start <= NUMBER_MAX &&
		parse_note(p, JENTRY_ISNUMERIC, start, p->at - start);
}

/* jsonb sorts its keys by length, and then by their bytes. */
static bool
parse_key_follows(const Token *before, const Token *key)
{
	return before->len != key->len ? before->len < key->len : memcmp(before->text, key->text, key->len) < 0;
}

static bool
parse_container(Parser *p, int depth)
{
	bool		object = *p->at++ == '{';
	uint32		self = p->n;
	uint32		before = 0;
	uint32		n = 0;

	(void) parse_note(p, JENTRY_ISCONTAINER, NULL, 0);
	for (; object ? !parse_word(p, "}") : !parse_word(p, "]"); n++)
	{
		uint32		key = p->n;

		if (n > 0 && !parse_word(p, ", "))
			return false;
		if (object && (!parse_string(p) || (n > 0 && !parse_key_follows(&p->tokens[before], &p->tokens[key])) || !parse_word(p, ": ")))
			return false;
		if (!parse_value(p, depth))
			return false;
		before = key;
	}
	p->tokens[self].len = n | (object ? JB_FOBJECT : JB_FARRAY);
	p->tokens[self].span = p->n - self;
	return true;
}

static bool
parse_value(Parser *p, int depth)
{
	if (p->at == p->end || depth == DEPTH_MAX)
		return false;
	switch (*p->at)
	{
		case '"':
			return parse_string(p);
		case '{':
		case '[':
			return parse_container(p, depth + 1);
		case 'n':
			return parse_word(p, "null") && parse_note(p, JENTRY_ISNULL, NULL, 0);
		case 't':
			return parse_word(p, "true") && parse_note(p, JENTRY_ISBOOL_TRUE, NULL, 0);
		case 'f':
			return parse_word(p, "false") && parse_note(p, JENTRY_ISBOOL_FALSE, NULL, 0);
		default:
			return parse_number(p);
	}
}

/* ---- writing: each function takes the place to write at, and returns the end ---- */

static char *jsonb_write_container(char *out, const Token *token);

static inline char *
jsonb_write_padding(char *out)
{
	memset(out, 0, sizeof(int32));
	return out + (INTALIGN(out) - (uintptr_t) out);
}

/* The decimals are grouped outwards from the point. Digits that are 0 are left out at both ends. */
static char *
jsonb_write_number(char *out, const Token *token)
{
	bool		negative = token->text[0] == '-';
	const char *first = token->text +negative;
	const char *end = token->text +token->len;
	const char *point = first;
	uint16	   *header = (uint16 *) (out + VARHDRSZ);
	uint16	   *digits = header + 1;
	int			n = 0;
	int			weight;
	int			missing;
	unsigned	digit = 0;

	while (point < end && *point != '.')
		point++;
	weight = (int) (point - first - 1) / DECIMALS;
	missing = (int) (point - first) - weight * DECIMALS;
	for (const char *at = first; at < end || missing < DECIMALS; at += at < end)
	{
		if (at == point && at < end)
			continue;
		digit = digit * 10 + (at < end ? (unsigned) (*at - '0') : 0);
		if (--missing > 0)
			continue;
		if (digit == 0 && n == 0)
			weight--;
		else
			digits[n++] = (uint16) digit;
		digit = 0;
		missing = DECIMALS;
	}
	while (n > 0 && digits[n - 1] == 0)
		n--;
	*header = (uint16) (NUMBER_SHORT | (point < end ? end - point - 1 : 0) << SCALE_SHIFT);
	if (n > 0)
		*header |= (uint16) ((negative ? NUMBER_NEGATIVE : 0) | (weight & WEIGHT_MASK));
	SET_VARSIZE(out, (char *) (digits + n) - out);
	return (char *) (digits + n);
}

/* Write child i of a container whose data begins at `data`. Its entry holds its length, or now and then its end. */
static inline char *
jsonb_write_child(char *out, const Token *token, JsonbContainer *container, uint32 i, const char *data)
{
	char	   *end = out;

	if (token->type == JENTRY_ISSTRING)
		end = (char *) memcpy(out, token->text, token->len) + token->len;
	else if (token->type == JENTRY_ISNUMERIC)
		end = jsonb_write_number(jsonb_write_padding(out), token);
	else if (token->type == JENTRY_ISCONTAINER)
		end = jsonb_write_container(jsonb_write_padding(out), token);
	container->children[i] = token->type | (i % JB_OFFSET_STRIDE == 0 ? JENTRY_HAS_OFF | (JEntry) (end - data) : (JEntry) (end - out));
	return end;
}

/* An object stores all its keys before its values. */
static char *
jsonb_write_container(char *out, const Token *token)
{
	JsonbContainer *container = (JsonbContainer *) out;
	bool		object = (token->len & JB_FOBJECT) != 0;
	uint32		n = token->len & JB_CMASK;
	uint32		nkeys = object ? n : 0;
	char	   *data = (char *) &container->children[nkeys + n];
	const Token *member = token + 1;

	container->header = token->len;
	out = data;
	for (uint32 i = 0; i < nkeys; i++, member += 1 + member[1].span)
		out = jsonb_write_child(out, member, container, i, data);
	member = token + 1;
	for (uint32 i = 0; i < n; i++, member += object + member[object].span)
		out = jsonb_write_child(out, member + object, container, nkeys + i, data);
	return out;
}

/* A scalar is stored as an array of one element, which the first token stands for. */
Jsonb *
qlog_jsonb_parse(const char *json, size_t len)
{
	Token		first[FIRST_ROOM];
	Parser		p = {json, json + len, first, 0, FIRST_ROOM};
	Jsonb	   *result = NULL;

	(void) parse_note(&p, JENTRY_ISCONTAINER, NULL, 1 | JB_FARRAY | JB_FSCALAR);
	if (len <= TEXT_MAX && parse_value(&p, 0) && p.at == p.end)
	{
		char	   *end;

		result = palloc(len + (Size) p.n * TOKEN_BYTES);
		end = jsonb_write_container((char *) &result->root, p.tokens + (p.tokens[1].type == JENTRY_ISCONTAINER));
		SET_VARSIZE(result, end - (char *) result);
	}
	if (p.tokens != first)
		pfree(p.tokens);
	return result;
}
