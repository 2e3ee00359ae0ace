/*
 * sieve.c
 *		Searching a payload's bytes for the keys and values that a condition needs (sieve.h).
 */
#include "pg/scan/sieve.h"

#include "common/string.h"
#include "utils/builtins.h"

#define NEEDLES_MAX 8			/* more would cost about as much as the parser */

/* A key or a string in quotes. A wanted payload has this text, unless it spells it with \u. */
typedef struct Needle
{
	const char *text;
	size_t		len;
	bool		is_ascii;
	QlogChoice	values;			/* given if the text is a key that must have one of these */
	bool		integers;		/* the value is cast, so a string such as " +17" may be equal to 17 */
} Needle;

/* Note a key or a string, unless one of its characters has an escape of its own. */
static void
sieve_add(QlogSieve *sieve, const char *string, QlogChoice values, bool integers)
{
	Needle	   *needle;

	if (list_length(sieve->needles) == NEEDLES_MAX || strpbrk(string, "\"\\/\b\f\n\r\t") != nullptr)
		return;
	needle = palloc(sizeof(Needle));
	*needle = (Needle) {psprintf("\"%s\"", string), strlen(string) + 2, pg_is_ascii(string), values, integers};
	sieve->needles = lappend(sieve->needles, needle);
}

void
qlog_sieve_want_field(QlogSieve *sieve, const char *name, QlogChoice values, bool integers)
{
	sieve_add(sieve, name, values, integers);
}

/* Return the text of a scalar. That of a number has no zeros at the end of its fraction. */
static char *
sieve_text_of(const JsonbValue *scalar)
{
	if (scalar->type == jbvString)
		return pnstrdup(scalar->val.string.val, scalar->val.string.len);
	if (scalar->type == jbvNumeric)
		return DatumGetCString(DirectFunctionCall1(numeric_out, DirectFunctionCall1(numeric_trim_scale, NumericGetDatum(scalar->val.numeric))));
	return pstrdup(scalar->type == jbvNull ? "null" : scalar->val.boolean ? "true" : "false");
}

/* Return the choice of one text. A text that is too long for a name is left out, because such a value always passes. */
static QlogChoice
sieve_only(const char *text)
{
	QlogChoice	choice = {.given = true, .n = strlen(text) <= PG_UINT16_MAX, .values = palloc(sizeof(QlogName))};

	choice.values[0] = (QlogName) {text, (uint16) strlen(text)};
	return choice;
}

void
qlog_sieve_want_contained(QlogSieve *sieve, Jsonb *contained)
{
	JsonbIterator *iterator = JsonbIteratorInit(&contained->root);
	JsonbIteratorToken token;
	JsonbValue	value;

	/*
	 * In pgmq, a payload that jsonb cannot hold counts as a string, whose quotes are not stored.
	 * Only a scalar can match that.
	 */
	if (JB_ROOT_IS_SCALAR(contained))
		return;
	while (list_length(sieve->needles) < NEEDLES_MAX && (token = JsonbIteratorNext(&iterator, &value, false)) != WJB_DONE)
	{
		if (token == WJB_KEY)
		{
			const char *key = sieve_text_of(&value);
			bool		has_scalar = JsonbIteratorNext(&iterator, &value, false) == WJB_VALUE;

			sieve_add(sieve, key, has_scalar ? sieve_only(sieve_text_of(&value)) : (QlogChoice) {}, false);
		}
		else if (token == WJB_ELEM && value.type == jbvString)
			sieve_add(sieve, sieve_text_of(&value), (QlogChoice) {}, false);
	}
}

static const char *
sieve_skip_blanks(const char *at, const char *end)
{
	while (at < end && (unsigned char) *at <= ' ')
		at++;
	return at;
}

/* Could the bytes [first, end) be one of the values? */
static bool
sieve_has_value(const Needle *needle, const char *first, const char *end)
{
	return end - first > PG_UINT16_MAX || qlog_choice_has(&needle->values, (QlogName) {first, (uint16) (end - first)});
}

/* Could the number, true, false or null that begins here be one of the values? */
static bool
sieve_may_be_word(const Needle *needle, const char *first, const char *end)
{
	const char *at = first;
	bool		has_point = false;

	for (; at < end && (unsigned char) *at > ' ' && *at != ',' && *at != '}'; at++)
	{
		/* jsonb writes a number with an exponent in another way. */
		if ((*at == 'e' || *at == 'E') && *first <= '9')
			return true;
		has_point |= *at == '.';
	}

	/* 1.50 is equal to 1.5, and -0 to 0. */
	if (at[-1] == '0' && (has_point || (*first == '-' && at - first == 2)))
		return true;
	return sieve_has_value(needle, first, at);
}

/* Could the text that ends here be a key with one of the values? */
static bool
sieve_may_have_value(const Needle *needle, const char *at, const char *end)
{
	const char *quote;

	at = sieve_skip_blanks(at, end);
	if (at == end || *at != ':')
		return false;
	at = sieve_skip_blanks(at + 1, end);
	if (at == end || *at == '{' || *at == '[')
		return true;
	if (*at != '"')
		return sieve_may_be_word(needle, at, end);
	at++;
	quote = memchr(at, '"', (size_t) (end - at));
	if (quote == nullptr || needle->integers || memchr(at, '\\', (size_t) (quote - at)) != nullptr)
		return true;
	return sieve_has_value(needle, at, quote);
}

/* Could an escape \uXXXX stand for a character of the needle? Many libraries write all but ASCII so. */
static bool
sieve_may_hide(const Needle *needle, const char *at, const char *end)
{
	for (; (at = memchr(at, '\\', (size_t) (end - at))) != nullptr && end - at >= 6; at += 2)
	{
		if (at[1] == 'u' && (!needle->is_ascii || (at[2] == '0' && at[3] == '0' && at[4] < '8')))
			return true;
	}
	return false;
}

static bool
sieve_may_find(const Needle *needle, const char *first, const char *end)
{
	for (const char *at = first; (at = memmem(at, (size_t) (end - at), needle->text, needle->len)) != nullptr; at++)
	{
		if (!needle->values.given || sieve_may_have_value(needle, at + needle->len, end))
			return true;
	}
	return sieve_may_hide(needle, first, end);
}

bool
qlog_sieve_rules_out(const QlogSieve *sieve, const QcMessage *message)
{
	const char *first = (const char *) message->data;
	ListCell   *cell;

	if ((message->flags & QC_FRAME_BINARY) != 0 || message->data_len == 0)
		return false;
	foreach(cell, sieve->needles)
	{
		Needle	   *needle = lfirst(cell);

		if (sieve_may_find(needle, first, first + message->data_len))
			continue;

		/* The needle that has ruled a message out comes first for the next one. */
		lfirst(cell) = linitial(sieve->needles);
		linitial(sieve->needles) = needle;
		return true;
	}
	return false;
}
